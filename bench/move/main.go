// Command move measures "raftcask import --follow" and "export" beside a program that keeps
// writing: the lag, the pause at the cut-over, and the command's memory. It also compares the
// import of an RDB file with that of a running Redis. It needs redis-server.
//
//	go run ./move -raftcask ../bin/raftcask -keys 1000000 -queue 100000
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
	f.IntVar(&o.keys, "keys", 100_000, "keys of all types")
	f.IntVar(&o.queue, "queue", 100_000, "jobs in the queue")
	f.IntVar(&o.port, "port", 18379, "RESP port of the first node; Redis gets those 50 and 51 higher")
	f.DurationVar(&o.follow, "follow", 5*time.Second, "how long the lag is measured")
	if err = f.Parse(args); err == nil && (o.keys < 1000 || o.queue < 1 || o.follow < time.Second || f.NArg() > 0) {
		err = errors.New("-keys must be 1000 or more, -queue positive and -follow 1s or more, and there are no other arguments")
		fmt.Fprintln(stderr, err)
	}
	return o, err
}

// size is the data of one run.
type size struct {
	keys, queue int
}

func measure(ctx context.Context, o options, stdout io.Writer) error {
	host := machine.Describe(ctx, o.Dir)
	rows, err := run(ctx, o, size{o.keys, o.queue})
	if err != nil {
		return err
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
	peakBytes                   int64
}

func (r row) String() string {
	return fmt.Sprintf("| `%s` | %d | %d | %.0f | %.0f | %.2f | %.2f | %.2f | %d |\n",
		r.verb, r.keys, r.queue, r.rate, r.ready.Seconds(), r.lag.Seconds(), r.queueLag.Seconds(), r.pause.Seconds(), r.peakBytes>>20)
}

func page(o options, host machine.Machine, rows []row) string {
	var b strings.Builder
	fmt.Fprintf(&b, "# A move from Redis, and back\n\nHalf of the keys are strings, one in a hundred is a stream with a group, and the others are small hashes, "+
		"lists, sets and sorted sets. A job has %d bytes. A program writes throughout, and half of its writes push or pop jobs. "+
		"A lag is the median age of the newest write that the target shows, over %v. The pause lasts from the program's last write until the command has exited. "+
		"Redis, three nodes, the command and the program share one machine.\n\n", jobBytes, o.follow)
	fmt.Fprintf(&b, "%v\n\n", host)
	b.WriteString("| | keys | jobs | writes/s | until ready, s | lag of a key, s | lag of the queue, s | pause, s | command's peak, MiB |\n|---|--:|--:|--:|--:|--:|--:|--:|--:|\n")
	for _, r := range rows {
		b.WriteString(r.String())
	}
	imported := rows[0]
	fmt.Fprintf(&b, "\n- With %d keys, a key lags by **%.2f** s (target %v or less: %s), and the queue by **%.2f** s (%s).\n",
		imported.keys, imported.lag.Seconds(), targetLag, program.Verdict(imported.lag <= targetLag), imported.queueLag.Seconds(), program.Verdict(imported.queueLag <= targetLag))
	fmt.Fprintf(&b, "- The pause is **%.2f** s (target %v or less: %s).\n", imported.pause.Seconds(), targetPause, program.Verdict(imported.pause <= targetPause))
	return b.String()
}
