package program

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/node/cli"
)

// maxStdinBytes is 64 MiB: no cluster can be configured to accept a longer value.
const maxStdinBytes = 64 * mib

func newSet() *cobra.Command {
	var c cli.Connection
	var ttl time.Duration
	var ifAbsent, ifPresent bool
	cmd := c.Command(false, "set KEY VALUE", "Set the value of a key",
		`Set the value of a key. A VALUE of - is read from stdin, to its end. When the
condition --nx or --xx does not hold, nothing is written and the exit code is 1.`,
		func(cmd *cobra.Command, sdk *client.Client, args []string) error {
			var options []client.SetOption
			if ttl != 0 {
				options = append(options, client.WithTTL(ttl))
			}
			switch {
			case ifAbsent && ifPresent:
				return cli.Usagef("set: --nx and --xx exclude each other: give one")
			case ifAbsent:
				options = append(options, client.IfAbsent())
			case ifPresent:
				options = append(options, client.IfPresent())
			}
			value := []byte(args[1])
			if args[1] == "-" {
				var err error
				if value, err = io.ReadAll(io.LimitReader(cmd.InOrStdin(), maxStdinBytes+1)); err != nil {
					return fmt.Errorf("read the value from stdin: %w", err)
				}
				if len(value) > maxStdinBytes {
					return fmt.Errorf("the value on stdin is longer than %s, the most that a cluster can take", cli.FormatSize(maxStdinBytes))
				}
			}
			err := sdk.Set(cmd.Context(), args[0], value, options...)
			switch {
			case errors.Is(err, client.ErrConditionFailed) && ifAbsent:
				return fmt.Errorf("%q exists: not set (--nx)", args[0])
			case errors.Is(err, client.ErrConditionFailed):
				return fmt.Errorf("%q does not exist: not set (--xx)", args[0])
			case err != nil:
				return err
			}
			_, err = fmt.Fprintln(cmd.OutOrStdout(), "OK")
			return err
		})
	f := cmd.Flags()
	f.Var(cli.Duration(&ttl), "ttl", "let the key expire after this time")
	f.BoolVar(&ifAbsent, "nx", false, "only if the key does not exist")
	f.BoolVar(&ifPresent, "xx", false, "only if the key exists")
	return cmd
}
