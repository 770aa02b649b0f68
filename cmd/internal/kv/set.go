package kv

import (
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/sys/flagset"
)

// maxStdinBytes is 64 MiB: no cluster can be configured to accept a longer value.
const maxStdinBytes = 64 << 20

// NewSet returns the command "set".
func NewSet() *cobra.Command {
	c := cli.Connection{OnKeys: true}
	var ttl time.Duration
	var ifAbsent, ifPresent bool
	var revision ifRevision
	cmd := c.Command(false, "set KEY VALUE", "Set the value of a key",
		`Set the value of a key. A VALUE of - is read from stdin, to its end. When the
condition --nx, --xx or --if-revision does not hold, nothing is written and the
exit code is 1.`,
		func(cmd *cobra.Command, sdk *client.Client, args []string) error {
			var options []client.SetOption
			if ttl != 0 {
				options = append(options, client.WithTTL(ttl))
			}
			switch {
			case ttl != 0 && ttl < time.Millisecond:
				return cli.Usagef("set: --ttl must be at least 1ms")
			case ifAbsent && ifPresent:
				return cli.Usagef("set: --nx and --xx exclude each other: give one")
			case revision.given && (ifAbsent || ifPresent):
				return cli.Usagef("set: --if-revision excludes --nx and --xx: revision 0 means that the key does not exist")
			case revision.given:
				options = append(options, client.IfRevision(revision.number))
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
					return fmt.Errorf("the value on stdin is longer than %s, the most that a cluster can take", flagset.FormatSize(maxStdinBytes))
				}
			}
			err := sdk.Set(cmd.Context(), args[0], value, options...)
			switch {
			case errors.Is(err, client.ErrConditionFailed) && revision.given:
				return fmt.Errorf("%q does not have revision %d: not set", args[0], revision.number)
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
	f.Var(flagset.Duration(&ttl), "ttl", "let the key expire after this time")
	f.BoolVar(&ifAbsent, "nx", false, "only if the key does not exist")
	f.BoolVar(&ifPresent, "xx", false, "only if the key exists")
	f.Var(&revision, "if-revision", "only if nobody has written the key since it had this revision; 0: it does not exist")
	return cmd
}

// ifRevision is the value of --if-revision.
type ifRevision struct {
	number int64
	given  bool
}

func (*ifRevision) Type() string   { return "revision" }
func (*ifRevision) String() string { return "" }

func (r *ifRevision) Set(text string) error {
	n, err := strconv.ParseUint(strings.TrimSpace(text), 10, 63)
	if err != nil {
		return errors.New(`is not a revision: "raftcask get --with-revision" prints one`)
	}
	*r = ifRevision{int64(n), true}
	return nil
}
