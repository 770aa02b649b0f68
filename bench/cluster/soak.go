package main

// This file looks for a collapse of the rate, or steady growth, that short rounds would miss.

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/plotter"

	"github.com/raftcask/raftcask/bench/internal/chart"
	"github.com/raftcask/raftcask/bench/internal/machine"
	"github.com/raftcask/raftcask/bench/internal/rounds"
	"github.com/raftcask/raftcask/bench/internal/testbed"
)

const (
	soakClients = 64
	soakWindows = 120
	soakParts   = 5 // columns of the table
)

// window is one point of the plots. Memory and disk space are those of the node that has the most.
type window struct {
	sample
	memoryMiB, diskMiB float64
	// length is more than planned after a stall, because a window waits for its last request.
	length time.Duration
}

// soakFigures are the plots, and the rows of the table.
var soakFigures = []struct {
	name string
	of   func(window) float64
}{
	{"writes a second", func(w window) float64 { return w.opsPerSecond }},
	{"p99, ms", func(w window) float64 { return w.p99Ms }},
	{"memory, MiB", func(w window) float64 { return w.memoryMiB }},
	{"disk space, MiB", func(w window) float64 { return w.diskMiB }},
}

// soaked is the whole run of one system.
type soaked struct {
	name    string
	windows []window
	upkeep  string // what the leader has done in the background
}

// measureSoak runs one system after the other. If they took turns, each would do its background
// work in the other's turn.
func measureSoak(ctx context.Context, o options, w io.Writer) error {
	fmt.Fprintf(w, "# A long run beside etcd\n\n")
	if o.out != "" {
		fmt.Fprintf(w, "![rate, p99, memory and disk space over time](%s)\n\n", filepath.Base(o.plotFile()))
	}
	fmt.Fprintf(w, "%v\n- %d clients overwrite random ones of %d keys with values of %d bytes, at the leader, for %v. One system runs after the other. "+
		"raftcask's clients use the Redis protocol, and etcd's use its library.\n"+
		"- A point is a window of %v. Memory is resident and anonymous, so it leaves out the page cache. Memory and disk space are those of the node that has the most.\n",
		machine.Describe(ctx, o.dir), soakClients, o.large, valueBytes, o.soak, o.soak/soakWindows)
	var runs []soaked
	err := inDirectory(o, func(dir string) error {
		peer := etcdSystem(ctx, o.etcd, dir)
		peer.setup.Flags = []string{"--auto-compaction-retention", "1m"}
		peer.about += ", and `--auto-compaction-retention 1m`"
		list := secured(raftcaskSystem(ctx, "raftcask", o.raftcask, dir, 0), peer)
		describeSystems(w, list)
		for _, s := range list {
			s.setup.Port = o.port
			run, err := soak(ctx, o, s)
			if err != nil {
				return fmt.Errorf("%s: %w", s.name, err)
			}
			runs = append(runs, run)
			fmt.Fprint(w, run.upkeep)
		}
		return nil
	})
	if err != nil {
		return err
	}
	soakTable(w, o.soak, runs)
	*o.plots, err = soakPlots(runs)
	return err
}

func soak(ctx context.Context, o options, s system) (run soaked, err error) {
	syscall.Sync() // the previous system's writes must not slow this one down
	c, err := s.start(ctx)
	if err != nil {
		return run, err
	}
	defer c.Close()
	leader := c.Leader
	if err := s.load(ctx, leader.Endpoint(), o.large); err != nil {
		return run, err
	}
	g, err := newGenerator(ctx, s, c, plain("set", soakClients)[0])
	if err != nil {
		return run, err
	}
	defer g.close()
	run.name, g.keys = s.name, o.large
	const merges, snapshots = "raftcask_merges_total", "raftcask_snapshots_total"
	mergesBefore, snapshotsBefore := leader.Metric(merges), leader.Metric(snapshots)
	for range soakWindows {
		next, err := takeWindow(g, c, o.soak/soakWindows)
		if err != nil {
			return run, err
		}
		if err := ctx.Err(); err != nil {
			return run, err
		}
		run.windows = append(run.windows, next)
	}
	if s.setup.System == testbed.Raftcask {
		run.upkeep = fmt.Sprintf("- During the run, raftcask's leader made %.0f merges and %.0f snapshots.\n",
			leader.Metric(merges)-mergesBefore, leader.Metric(snapshots)-snapshotsBefore)
	}
	if err := c.AwaitReady(ctx); err != nil {
		return run, err
	}
	if c.Leader != leader {
		return run, fmt.Errorf("the leader moved from %s to %s", leader.ID, c.Leader.ID)
	}
	return run, s.verify(ctx, leader.Endpoint(), o.large)
}

func takeWindow(g *generator, c *testbed.Cluster, length time.Duration) (w window, err error) {
	began := time.Now()
	w.sample, err = g.run(length)
	if err != nil {
		return w, err
	}
	w.length = time.Since(began)
	for _, n := range c.Nodes {
		diskBytes, err := n.DiskBytes()
		if err != nil {
			return w, err
		}
		w.memoryMiB = max(w.memoryMiB, float64(machine.MemoryBytes(n.PID())>>20))
		w.diskMiB = max(w.diskMiB, float64(diskBytes>>20))
	}
	return w, nil
}

func soakTable(w io.Writer, length time.Duration, runs []soaked) {
	fmt.Fprint(w, "\nThe median window of each part of the run, and the extremes of all windows:\n\n| | |")
	for part := range soakParts {
		fmt.Fprintf(w, " until %v |", length*time.Duration(part+1)/soakParts)
	}
	fmt.Fprintf(w, " lowest | highest |\n|---|---|%s\n", strings.Repeat("---:|", soakParts+2))
	for _, figure := range soakFigures {
		for _, run := range runs {
			all := rounds.Of(run.windows, figure.of)
			fmt.Fprintf(w, "| %s | %s |", figure.name, run.name)
			for part := range slices.Chunk(all, len(all)/soakParts) {
				fmt.Fprintf(w, " %s |", number(part.Median()))
			}
			fmt.Fprintf(w, " %s | %s |\n", number(slices.Min(all)), number(slices.Max(all)))
		}
	}
	mean := func(run soaked) float64 {
		var writes, seconds float64
		for _, w := range run.windows {
			writes, seconds = writes+w.opsPerSecond*w.length.Seconds(), seconds+w.length.Seconds()
		}
		return writes / seconds
	}
	fmt.Fprintf(w, "\nOver the whole run, %s makes %.0f writes a second, **%.2f** times %s's rate.\n", runs[0].name, mean(runs[0]), mean(runs[0])/mean(runs[1]), runs[1].name)
}

func soakPlots(runs []soaked) (plots []*plot.Plot, err error) {
	for _, figure := range soakFigures {
		var lines []chart.Line
		for _, run := range runs {
			line, minutes := chart.Line{Name: run.name}, 0.0
			for _, w := range run.windows {
				minutes += w.length.Minutes()
				line.Points = append(line.Points, plotter.XY{X: minutes, Y: figure.of(w)})
			}
			lines = append(lines, line)
		}
		one, err := chart.OverTime(figure.name, lines)
		if err != nil {
			return nil, err
		}
		plots = append(plots, one)
	}
	return plots, nil
}
