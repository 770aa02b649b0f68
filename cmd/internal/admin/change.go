package admin

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/sys/flagset"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// replacePause is the time between two checks whether a new node has caught up.
const replacePause = 500 * time.Millisecond

// changeResult is the outcome of a change of the membership.
type changeResult struct{ cluster.AdminResult }

func (r changeResult) WriteText(w io.Writer) error {
	_, err := fmt.Fprintln(w, r.Message)
	return err
}

func newClusterRemove() *cobra.Command {
	return newChange(cli.Connection{}, "remove ID", "Remove a node from the cluster, whether or not it is running", `Remove a node from the cluster, whether or not it is running. If it leads, it hands
leadership over first. The command is refused if the remaining voters could not accept
writes. A standby replaces a removed voter, and the output says how many nodes the
cluster can lose now. A removed node serves nothing any more, and its directory is
refused: it comes back only as a new node, with --join and an empty directory. If such
a node runs already under the name ID, it takes the place of the removed one by
itself. Don't repeat the command then: it would remove the new node.`, func(args []string) []any { return []any{"REMOVE", args[0]} })
}

func newClusterTransfer() *cobra.Command {
	return newChange(cli.Connection{}, "transfer [ID]", "Transfer the leadership to another node", `Transfer the leadership to another node: the named one, or the one that is most up to
date. The command is refused if that node does not answer, has no vote, or is not
caught up.`, func(args []string) []any {
		return append([]any{"TRANSFER"}, anys(args)...)
	})
}

func anys(args []string) []any {
	var out []any
	for _, arg := range args {
		out = append(out, arg)
	}
	return out
}

// newChange returns a command that sends one request and prints the outcome.
func newChange(c cli.Connection, use, short, long string, request func(args []string) []any) *cobra.Command {
	c.SingleAttempt = true
	cmd := c.Command(true, use, short, long, func(cmd *cobra.Command, sdk *client.Client, args []string) error {
		var r changeResult
		if err := askJSON(cmd.Context(), sdk, &r, request(args)...); err != nil {
			return err
		}
		return c.Print(cmd.OutOrStdout(), r)
	})
	cmd.ValidArgsFunction = completeNodes(&c)
	return cmd
}

func newClusterLeave() *cobra.Command {
	return newChange(cli.Connection{OneNode: true}, "leave", "Let the node at --addr leave its cluster and stop", `Let the node at --addr leave its cluster: it hands leadership over, is removed, and its
process ends. The command is refused if the remaining voters could not accept writes. The
node comes back only as a new one, with --join and an empty directory.`, func([]string) []any { return []any{"LEAVE"} })
}

func newClusterFinalize() *cobra.Command {
	return newChange(cli.Connection{}, "finalize", "Finish an upgrade; no downgrade is possible afterwards", `Raise the feature level now. After that, the earlier version can open neither the data nor
new backups. Without this command, the level rises when a command needs it, or seven days
after the last node was upgraded. The command is refused while a member is down, runs an
earlier version, or has a lower --max-level.`, func([]string) []any { return []any{"FINALIZE"} })
}

func newClusterReplace() *cobra.Command {
	c := cli.Connection{SingleAttempt: true}
	limit := 10 * time.Minute
	cmd := c.Command(true, "replace OLD NEW", "Replace a node with a new one",
		`Make the node NEW a voter in place of the node OLD, and remove OLD from the cluster.
Start NEW with --join; the command waits until NEW has caught up. You can stop and
repeat the command. It is refused if NEW is a voter already and the cluster would
survive fewer failures without OLD.`,
		func(cmd *cobra.Command, sdk *client.Client, args []string) error {
			r, err := replaceNode(cmd.Context(), sdk, args[0], args[1], limit, cmd.ErrOrStderr())
			if err != nil {
				return err
			}
			return c.Print(cmd.OutOrStdout(), r)
		})
	cmd.ValidArgsFunction = completeNodes(&c)
	cmd.Flags().Var(flagset.Duration(&limit), "wait", "how long to wait for the new node")
	return cmd
}

// replaceNode repeats the request until the new node has replaced the old one. Meanwhile it prints
// what the cluster is waiting for.
func replaceNode(ctx context.Context, sdk *client.Client, old, next string, limit time.Duration, progress io.Writer) (changeResult, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	said := ""
	request := []any{"REPLACE", old, next}
	for {
		var r changeResult
		if err := askJSON(ctx, sdk, &r, request...); err != nil {
			return r, err
		}
		if r.Done {
			return r, nil
		}
		if r.Message != said {
			said = r.Message
			_, _ = fmt.Fprintln(progress, said) // only for a person who is watching
		}
		request = []any{"REPLACE", old, next, "AGAIN"}
		if !wait.For(ctx, replacePause) {
			return r, fmt.Errorf("%s has not replaced %s yet: %s; repeat the command to continue", next, old, said)
		}
	}
}

// completeNodes lets a shell complete the names of nodes.
func completeNodes(c *cli.Connection) cobra.CompletionFunc {
	return c.Complete(func(ctx context.Context, sdk *client.Client, _ string) (names []string) {
		answer, _ := askMembers(ctx, sdk) // after an error, nothing is offered
		for _, m := range answer.Members.Members {
			names = append(names, m.ID)
		}
		return names
	})
}
