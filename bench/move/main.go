// Command move measures "raftcask import --follow" and the way back beside a program that keeps
// writing: the lag, the pause at the cut-over, and the command's memory. It also compares the import
// of an RDB file with that of a running Redis. It needs redis-server.
//
//	go run ./move -raftcask ../bin/raftcask -keys 1000000 -queue 100000
//
// It prints each row when it has measured it, and then the result.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/raftcask/raftcask/bench/internal/machine"
	"github.com/raftcask/raftcask/bench/internal/program"
)

const targetLag, targetPause = 500 * time.Millisecond, 2 * time.Second

type options struct {
	program.Subject
	keys, queue, port int
	follow            time.Duration
}

func main() { os.Exit(program.Run(os.Args[1:], os.Stdout, os.Stderr, parse, measure)) }

func parse(args []string, stderr io.Writer) (o options, err error) {
	f := o.Flags("move", "room for three nodes and two Redis servers", stderr)
	f.IntVar(&o.keys, "keys", 1_000_000, "keys of all types")
	f.IntVar(&o.queue, "queue", 100_000, "jobs in the queue")
	f.IntVar(&o.port, "port", 18379, "RESP port of the first node; Redis gets those 50 and 51 higher")
	f.DurationVar(&o.follow, "follow", 20*time.Second, "how long the lag is measured")
	if err = f.Parse(args); err == nil && (o.keys < 1000 || o.queue < 1 || o.follow < time.Second || f.NArg() > 0) {
		err = errors.New("-keys must be 1000 or more, -queue positive and -follow 1s or more, and there are no other arguments")
		fmt.Fprintln(stderr, err)
	}
	return o, err
}

// size is the data of one run.
type size struct {
	keys, queue int
	back        bool // the data also moves from the cluster to another Redis
}

func measure(ctx context.Context, o options, stdout io.Writer) error {
	host := machine.Describe(ctx, o.Dir)
	var rows []row
	for _, s := range []size{{o.keys / 10, o.queue, true}, {o.keys / 10, 10 * o.queue, false}, {o.keys, o.queue, false}} {
		some, err := run(ctx, o, s)
		if err != nil {
			return fmt.Errorf("%d keys and %d jobs: %w", s.keys, s.queue, err)
		}
		for _, r := range some {
			fmt.Fprint(stdout, r)
		}
		rows = append(rows, some...)
	}
	copies, err := compareFile(ctx, o)
	if err != nil {
		return fmt.Errorf("the RDB file: %w", err)
	}
	text := page(o, host, rows) + fileSection(o, copies)
	return o.Report(stdout, text)
}

// row is one move.
type row struct {
	size
	verb                        string
	ready, lag, queueLag, pause time.Duration
	rate                        float64 // writes a second while the lag was measured
	peakKiB                     int
	load                        string // of the machine, after the cut-over
}

func (r row) String() string {
	return fmt.Sprintf("| `%s` | %d | %d | %.0f | %.0f | %.2f | %.2f | %.2f | %d | %s |\n",
		r.verb, r.keys, r.queue, r.rate, r.ready.Seconds(), r.lag.Seconds(), r.queueLag.Seconds(), r.pause.Seconds(), r.peakKiB>>10, r.load)
}

func page(o options, host machine.Machine, rows []row) string {
	var b strings.Builder
	fmt.Fprintf(&b, "# A move from Redis, and back\n\nHalf of the keys are strings, one in a hundred is a stream with a group, and the others are small hashes, "+
		"lists, sets and sorted sets. A job has %d bytes. A program writes throughout, and half of its writes push or pop jobs. "+
		"A lag is the median age of the newest write that the target shows, over %v. The pause lasts from the program's last write until the command has exited. "+
		"Redis, three nodes, the command and the program share one machine.\n\n", jobBytes, o.follow)
	fmt.Fprintf(&b, "`make bench-move` (`-keys %d -queue %d`), commit %s; %s; %s; disk %s; load before the run %s.\n\n",
		o.keys, o.queue, host.Commit, host.CPU, host.Kernel, host.Disk, host.Load)
	b.WriteString("| | keys | jobs | writes/s | until ready, s | lag of a key, s | lag of the queue, s | pause, s | command's peak, MiB | load |\n|---|--:|--:|--:|--:|--:|--:|--:|--:|--:|\n")
	for _, r := range rows {
		b.WriteString(r.String())
	}
	small, long, full := rows[0], rows[2], rows[3]
	fmt.Fprintf(&b, "\n- With %d keys, a key lags by **%.2f** s (target %v or less: %s), and the queue by **%.2f** s (%s).\n",
		full.keys, full.lag.Seconds(), targetLag, program.Verdict(full.lag <= targetLag), full.queueLag.Seconds(), program.Verdict(full.queueLag <= targetLag))
	fmt.Fprintf(&b, "- The pause is **%.2f** s (target %v or less: %s).\n", full.pause.Seconds(), targetPause, program.Verdict(full.pause <= targetPause))
	fmt.Fprintf(&b, "- Ten times the queue makes the pause **%.1f** times as long.\n", long.pause.Seconds()/small.pause.Seconds())
	fmt.Fprintf(&b, "- The command takes **%.1f** times the memory for ten times the keys, and **%.1f** times for ten times the queue.\n",
		float64(full.peakKiB)/float64(small.peakKiB), float64(long.peakKiB)/float64(small.peakKiB))
	return b.String()
}
