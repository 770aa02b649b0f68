// Package top is the command "top", which shows the load of all nodes of a cluster live.
//
//	w := newWatcher(ctx, options, overview) // a connection to each node
//	defer w.close()
//	for r := range w.reports(ctx, time.Second) {
//		lines := r.layOut(80, 24)
//	}
//
// Each node is asked for its own counters, and a rate is the difference between two of its answers.
// The list of members, their lag and their resources come from RAFTCASK OVERVIEW of one node,
// usually the leader. So a node that cannot be reached from here, as behind a tunnel, still has a
// row.
//
// Files: sample.go asks one node, watcher.go asks all of them, report.go and rates.go turn their
// answers into a report, layout.go and text.go turn that into lines, and screen.go shows those in a
// terminal. Each request to a node has a goroutine, so that a frozen node delays no other.
package top

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/sys/flagset"
)

const (
	minInterval = 100 * time.Millisecond
	maxInterval = time.Hour
)

const help = `Show the load of all nodes live, with the busiest commands and clients, and the newest
slow commands. It goes on while nodes fail, restart, join and leave. The key q ends it.

  LAG      log entries that the node is behind the leader
  CMDS/S   commands a second from the node's own clients
  MEAN     their mean time, for commands on data; a pipeline's commands share its time
  WRITE99  the 99th percentile of the time for a write, or for a pipeline with writes
  CONNS    connections to the Redis port
  MEMORY   of the process
  DISK     the node's data; FULL is how full its file system is

A client is all connections with the same host, user and name.

With --count, with --output json, or without a terminal, it prints reports one after
another; one, unless --count says otherwise. JSON has a report on each line. The exit
code is 1 if no node has answered for the last report.

The user needs +raftcask|overview. Without +info, +client|list or +slowlog|get, a part
is left out.`

// New returns the command "top".
func New() *cobra.Command {
	var c cli.Connection
	count, interval := 0, time.Second
	cmd := c.Command(true, "top", "Show the load of all nodes live", help, func(cmd *cobra.Command, sdk *client.Client, _ []string) error {
		if interval < minInterval || interval > maxInterval {
			return cli.Usagef("top: --interval must be from %v to 1h", minInterval)
		}
		w, err := connect(cmd.Context(), &c, sdk)
		if err != nil {
			return err
		}
		defer w.close()
		if !cmd.Flags().Changed("count") {
			if s := screenOf(cmd.InOrStdin(), cmd.OutOrStdout()); s != nil && c.Output == cli.Text {
				return s.show(cmd.Context(), w, interval)
			}
			count = 1
		}
		return printReports(cmd.Context(), cmd.OutOrStdout(), w, interval, count, c.Output)
	})
	f := cmd.Flags()
	f.Var(flagset.Count(&count, 0, math.MaxInt32), "count", "print this `number` of reports, and end; 0 prints them until it is stopped")
	f.Var(flagset.Duration(&interval), "interval", "time between two reports, from 100ms to 1h")
	cmd.ValidArgsFunction = cobra.NoFileCompletions
	for _, name := range []string{"count", "interval"} {
		_ = cmd.RegisterFlagCompletionFunc(name, cobra.NoFileCompletions) // the flags exist
	}
	return cmd
}

// connect makes the first request through the SDK, so that a wrong address, login or certificate
// fails as in every other command.
func connect(ctx context.Context, c *cli.Connection, sdk *client.Client) (*watcher, error) {
	reply, err := sdk.Do(ctx, "RAFTCASK", "OVERVIEW", noHistory)
	if isForbidden(err) {
		return nil, fmt.Errorf("%w: top needs the right +raftcask|overview, and for all its parts +info +client|list +slowlog|get", err)
	}
	if err != nil {
		return nil, err
	}
	_ = sdk.Close() // its connections would count as clients; it has only read
	first, err := parseOverview(fmt.Sprint(reply))
	if err != nil {
		return nil, err
	}
	options, err := c.Options()
	if err != nil {
		return nil, err
	}
	return newWatcher(ctx, options, first), nil
}

// printReports prints count reports, or with 0 until ctx ends.
func printReports(ctx context.Context, to io.Writer, w *watcher, interval time.Duration, count int, form cli.Output) error {
	printed, answered := 0, false
	for r := range w.reports(ctx, interval) {
		if r.first {
			continue
		}
		if err := printReport(to, r, form, printed > 0); err != nil {
			return err
		}
		printed, answered = printed+1, r.answered
		if printed == count {
			break
		}
	}
	switch {
	case printed < count:
		return fmt.Errorf("stopped after %d of %d reports", printed, count)
	case printed > 0 && !answered:
		return errors.New("no node answers")
	}
	return nil
}

func printReport(to io.Writer, r *report, form cli.Output, follows bool) error {
	if form == cli.JSON {
		return json.NewEncoder(to).Encode(r)
	}
	columns, rows := sizeOf(to)
	const otherRows = 15 // no node is left out, because this output can scroll
	text := strings.Join(r.layOut(columns, max(rows, len(r.Nodes)+otherRows)), "\n") + "\n"
	if follows {
		text = "\n" + text
	}
	_, err := io.WriteString(to, text)
	return err
}
