package admin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"time"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/sys/flagset"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// initPause is the mean time between two requests. The pauses are random, because two inits that
// arrive at the same moment stop each other.
const initPause = 500 * time.Millisecond

func newClusterInit() *cobra.Command {
	c := cli.Connection{SingleAttempt: true}
	limit, nodes := 30*time.Second, 0
	cmd := c.Command(true, "init", "Create a cluster, unless it exists",
		`Create a cluster from the nodes that were started with --join and wait for one. All
new nodes that have found each other become voters, except read replicas. If a cluster
exists, nothing changes, and the exit code is 0. You can stop and repeat the command.

The command waits until every address in the --join of each node answers, because a
node that is down may have a cluster's data. If --join does not list all nodes, give
their number with --nodes.`,
		func(cmd *cobra.Command, sdk *client.Client, _ []string) error {
			r, err := initCluster(cmd.Context(), sdk, nodes, limit, cmd.ErrOrStderr())
			if err != nil {
				return err
			}
			return c.Print(cmd.OutOrStdout(), r)
		})
	cmd.Flags().Var(flagset.Count(&nodes, 1, 99), "nodes", "wait until this many new nodes have found each other (default: those of --join, and at least two)")
	cmd.Flags().Var(flagset.Duration(&limit), "wait", "how long to wait for the nodes")
	return cmd
}

// initCluster repeats the request until there is a cluster. Meanwhile it prints what is missing.
func initCluster(ctx context.Context, sdk *client.Client, nodes int, limit time.Duration, progress io.Writer) (changeResult, error) {
	request := []any{"INIT"}
	if nodes > 0 {
		request = append(request, nodes)
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	missing := ""
	for again := append(request, "AGAIN"); ; request = again { // the audit log gets only the first request
		var r changeResult
		err := askJSON(ctx, sdk, &r, request...)
		switch {
		case err == nil && r.Done:
			return r, nil
		case err == nil:
		case !errors.Is(err, client.ErrNotApplied) && !errors.Is(err, client.ErrOutcomeUnknown):
			return r, err
		case ctx.Err() != nil && missing != "":
			r.Message = missing // it says more than the time-out does
		default:
			r.Message = "no node answers: " + causeOf(err).Error()
		}
		if r.Message != missing && ctx.Err() == nil {
			cli.Say(progress, "waiting: %s", r.Message)
		}
		missing = r.Message
		if !wait.For(ctx, initPause/2+rand.N(initPause)) {
			return r, fmt.Errorf("no cluster yet: %s; it is safe to repeat the command", missing)
		}
	}
}

// causeOf returns why the SDK gave up, without its advice, which is about clusters that exist.
func causeOf(err error) error {
	if gaveUp, ok := errors.AsType[*client.NotAppliedError](err); ok {
		return gaveUp.Cause
	}
	if unknown, ok := errors.AsType[*client.UnknownError](err); ok {
		return unknown.Cause
	}
	return err
}
