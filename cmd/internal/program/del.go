package program

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/node/cli"
)

func newDel() *cobra.Command {
	var c cli.Connection
	return c.Command(false, "del KEY...", "Delete keys", "Delete keys and print how many of them existed. If none did, the exit code is 1.",
		func(cmd *cobra.Command, sdk *client.Client, args []string) error {
			n, err := sdk.Delete(cmd.Context(), args...)
			if err != nil {
				return err
			}
			if _, err := fmt.Fprintln(cmd.OutOrStdout(), n); err != nil {
				return err
			}
			if n == 0 {
				return fmt.Errorf("not found")
			}
			return nil
		})
}
