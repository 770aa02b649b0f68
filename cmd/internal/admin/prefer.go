package admin

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/cmd/internal/cli"
)

func newClusterPrefer() *cobra.Command {
	var none bool
	cmd := newChange(cli.Connection{}, "prefer [ZONE]", "Keep the leader in one zone", `Keep the leader in a zone (serve --zone) while a voter there is healthy and up to
date. After a failure any voter may be elected, and later transfers the leadership to
that zone. The cluster stores the preference. The command is refused if no member that
may vote is in the zone.`, func(args []string) []any {
		return []any{"PREFER", strings.Join(args, "")}
	})
	cmd.ValidArgsFunction = cobra.NoFileCompletions
	cmd.Flags().BoolVar(&none, "none", false, "remove the preference")
	cmd.PreRunE = func(_ *cobra.Command, args []string) error {
		switch {
		case none == (len(args) > 0), !none && args[0] == "":
			return cli.Usagef("cluster prefer: name a zone, or use --none to end the preference")
		case none:
			return nil
		}
		if err := cluster.CheckZone(args[0]); err != nil {
			return cli.Usagef("cluster prefer: %v", err)
		}
		return nil
	}
	return cmd
}
