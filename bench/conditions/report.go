package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/raftcask/raftcask/bench/internal/machine"
)

// column is one figure of each result.
type column struct {
	title        string
	of           func(r result) float64
	moreIsBetter bool
	resolution   float64 // a smaller difference cannot be measured
	most         float64 // the measurement ends there; 0 if it has no end
}

var columns = []column{
	{title: "useful MB/s", of: func(r result) float64 { return r.bytesPerSecond / 1e6 }, moreIsBetter: true},
	{title: "small write, p99 in ms", of: func(r result) float64 { return millis(r.write) }},
	{title: "read, p99 in ms", of: func(r result) float64 { return millis(r.read) }},
	{title: "lost locks", of: func(r result) float64 { return float64(r.lostLocks) }},
	{title: "errors", of: func(r result) float64 { return float64(r.errors) }},
	{title: "pause in ms", of: func(r result) float64 { return millis(r.pause) }, resolution: millis(probeInterval), most: millis(longestPause)},
}

func millis(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// summary has the median of each rate and time. Errors and lost locks add up, and a round that
// failed fails all, so that a median hides none of them.
func summary(rounds []result) (s result) {
	for _, r := range rounds {
		s.failure = errors.Join(s.failure, r.failure)
		s.errors += r.errors
		s.firstError = cmp.Or(s.firstError, r.firstError)
		s.lostLocks += r.lostLocks
	}
	s.bytesPerSecond = median(rounds, func(r result) float64 { return r.bytesPerSecond })
	s.write = median(rounds, func(r result) time.Duration { return r.write })
	s.read = median(rounds, func(r result) time.Duration { return r.read })
	s.pause = median(rounds, func(r result) time.Duration { return r.pause })
	return s
}

func median[T float64 | time.Duration](rounds []result, of func(result) T) T {
	figures := make([]T, len(rounds))
	for i, r := range rounds {
		figures[i] = of(r)
	}
	slices.Sort(figures)
	return (figures[(len(figures)-1)/2] + figures[len(figures)/2]) / 2
}

// heading returns the page up to the first row.
func heading(ctx context.Context, o options) string {
	about := machine.Describe(ctx, o.Dir)
	var b strings.Builder
	fmt.Fprintf(&b, "# Slow disks, slow links and heavy loads\n\n%v\n- Rounds: %d, with a load of %v. Each round has a new cluster of three nodes. Rates and times are medians of the rounds; errors and lost locks are sums.\n", about, o.rounds, o.length)
	fmt.Fprintf(&b, "- Before: `%s`. %s, with a quota of 8 GiB. All nodes and the load share the machine.\n", machine.Output(ctx, o.before, "version"), machine.Output(ctx, o.etcd, "--version"))
	fmt.Fprintf(&b, `- Each load has 64 writers: of 256 bytes, of 128 KiB (bulk), or of 100 values of 256 bytes (pipelines; transactions in etcd). raftcask's client is go-redis, and etcd's is its own. Only acknowledged values are useful.
- Each direction between two nodes has the link's bandwidth. Its connections take turns. Clients are beside their node.
- A small write and a linearizable read leave every %v, at the leader, or at a follower if the writers are at all nodes. A lock of %v is renewed there too. It is lost if no renewal succeeds in time.
- The pause lasts from a kill under load until a small write succeeds. The leader is killed, or the fast follower if the other one is slow.
- The figures are **raftcask / etcd / before**. ⚠ marks where raftcask is more than a fifth behind one of them. Compare a latency together with its rate.

| disks | link | load |`, probeInterval, lockTime)
	for _, c := range columns {
		fmt.Fprintf(&b, " %s |", c.title)
	}
	fmt.Fprintf(&b, "\n|---|---|---|%s\n", strings.Repeat("---:|", len(columns)))
	return b.String()
}

func row(c cell, all results) string {
	texts := []string{c.disk.name, c.link.name, c.load.name}
	for _, col := range columns {
		texts = append(texts, col.text(all))
	}
	return "| " + strings.Join(texts, " | ") + " |\n"
}

func (c column) text(all results) string {
	var figures []string
	mark := ""
	for i, r := range all {
		if r.failure != nil {
			figures = append(figures, "failed")
			continue
		}
		figures = append(figures, c.format(c.of(r)))
		if i > 0 && (all[0].failure != nil || c.behind(c.of(all[0]), c.of(r))) {
			mark = "⚠ "
		}
	}
	return mark + strings.Join(figures, " / ")
}

func (c column) behind(ours, theirs float64) bool {
	if c.moreIsBetter {
		return ours < 0.8*theirs
	}
	return ours > 1.2*theirs && ours-theirs > c.resolution
}

func (c column) format(figure float64) string {
	switch {
	case c.most > 0 && figure >= c.most:
		return fmt.Sprintf(">%.0f", figure)
	case figure >= 100:
		return fmt.Sprintf("%.0f", figure)
	}
	return fmt.Sprintf("%.3g", figure)
}
