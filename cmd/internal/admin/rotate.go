package admin

import (
	"context"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/server"
	"github.com/raftcask/raftcask/internal/sys/flagset"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// rotateResult is the progress of a change of the secret.
type rotateResult struct{ server.Rotation }

func (r rotateResult) WriteText(w io.Writer) error {
	t := table(0, "NODE", "STATE")
	for _, n := range r.Nodes {
		t.row(n.ID, n.State)
	}
	notes := []string{r.Message + "\n"}
	if r.Done {
		notes = append(notes, "Nodes keep the new secret in their data directories. New nodes need it too.\n"+
			"To print it, run this on the machine of an existing node:\n  raftcask secret --data DIR\nThen replace the old secret in the configuration.\n")
	}
	return t.print(w, notes)
}

func newClusterRotate() *cobra.Command {
	c := cli.Connection{SingleAttempt: true}
	limit := time.Minute
	cmd := c.Command(true, "rotate-secret", "Give the nodes a new secret while they run",
		`Give the nodes a new secret while they run. The leader makes it, and every node keeps it in its
data directory, so the file or variable with the old one may be read-only. Every node accepts the
new secret before any node uses it, and uses it before any node refuses the old one. All members
must answer. While one is down, the old secret stays valid, and the command says which node it waits
for. You can stop and repeat the command.`,
		func(cmd *cobra.Command, sdk *client.Client, _ []string) error {
			ctx, cancel := context.WithTimeout(cmd.Context(), limit)
			defer cancel()
			var r rotateResult
			for {
				request := []any{"ROTATE-SECRET"}
				if r.Begun {
					request = append(request, "AGAIN")
				}
				r = rotateResult{}
				if err := askJSON(cmd.Context(), sdk, &r, request...); err != nil {
					return err
				}
				if r.Done {
					break
				}
				if !wait.For(ctx, replacePause) {
					break
				}
			}
			if err := c.Print(cmd.OutOrStdout(), r); err != nil {
				return err
			}
			if !r.Done {
				return cli.ErrReported
			}
			return nil
		})
	cmd.Flags().Var(flagset.Duration(&limit), "wait", "how long to wait for nodes that do not answer")
	return cmd
}
