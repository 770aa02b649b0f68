package program

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/internal/cli"
)

func newGet() *cobra.Command {
	var c cli.Connection
	withRevision := false
	cmd := c.Command(false, "get KEY", "Print the value of a key",
		`Print the value of a key to stdout, exactly as it is; only a
terminal gets a newline after it. A key that does not exist is an error (exit code 1).`,
		func(cmd *cobra.Command, sdk *client.Client, args []string) error {
			get := sdk.Get
			if withRevision {
				get = func(ctx context.Context, key string) ([]byte, error) {
					value, revision, err := sdk.GetRevision(ctx, key)
					return fmt.Appendf(nil, "%d\n%s", revision, value), err
				}
			}
			value, err := get(cmd.Context(), args[0])
			if errors.Is(err, client.ErrNotFound) {
				return fmt.Errorf("%q: not found", args[0])
			}
			if err != nil {
				return err
			}
			out := cmd.OutOrStdout()
			if cli.IsTerminal(out) && !bytes.HasSuffix(value, []byte("\n")) {
				value = append(value, '\n') // or the shell prompt would be on the same line
			}
			_, err = out.Write(value)
			return err
		})
	cmd.Flags().BoolVar(&withRevision, "with-revision", false, "print a line with the key's revision first, for --if-revision of set and del")
	return cmd
}
