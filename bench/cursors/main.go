// Command cursors compares the engine's loops over ordered keys with bbolt's cursor. It also shows
// what the order costs a program that never iterates, beside an earlier release.
//
//	make bench-cursors                                     # from the root of the repository
//	cd bench && go run ./cursors -out /tmp/cursors.md      # without the earlier release
//
// The result is printed and written to bench/results/cursors.md.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"strings"
	"time"

	"github.com/raftcask/raftcask/bench/internal/earlier"
	"github.com/raftcask/raftcask/bench/internal/machine"
	"github.com/raftcask/raftcask/bench/internal/program"
	"github.com/raftcask/raftcask/bench/internal/rounds"
)

type options struct {
	dir, out string
	keys     int
	release  string
	plan     rounds.Plan
}

const (
	pageKeys = 10
	// targetRatio is how many times bbolt's time a page may take.
	targetRatio = 3
)

func main() { os.Exit(run(os.Args[1:], os.Stdout, os.Stderr)) }

func run(args []string, stdout, stderr io.Writer) int {
	return program.Run(args, stdout, stderr, parse, measure)
}

func parse(args []string, stderr io.Writer) (options, error) {
	var o options
	fs := flag.NewFlagSet("cursors", flag.ContinueOnError)
	fs.SetOutput(stderr)
	fs.StringVar(&o.dir, "dir", ".", "where the data directories are made")
	fs.StringVar(&o.out, "out", "results/cursors.md", "result file")
	fs.IntVar(&o.keys, "keys", 1_000_000, "keys in the large stores; the small ones have a hundredth")
	fs.StringVar(&o.release, "release", "", "an earlier release whose puts, gets and memory are compared, such as 0.12")
	fs.IntVar(&o.plan.Rounds, "rounds", 5, "rounds; the median counts")
	fs.DurationVar(&o.plan.Length, "length", 300*time.Millisecond, "length of a round")
	if err := fs.Parse(args); err != nil {
		return o, err
	}
	if fs.NArg() > 0 || o.plan.Rounds < 1 || o.plan.Length <= 0 || o.keys < 10_000 {
		fmt.Fprintln(stderr, "bench: no arguments are taken; -rounds, -length and -keys (at least 10000) must be positive")
		return o, errors.New("bad arguments")
	}
	o.plan.WarmUp = o.plan.Length
	return o, nil
}

func measure(ctx context.Context, o options, stdout io.Writer) (err error) {
	work, err := os.MkdirTemp(o.dir, "tmp-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(work)) }()
	var b strings.Builder
	fmt.Fprintf(&b, "# Keys in order, beside bbolt\n\n%v\n", machine.Describe(ctx, work))
	fmt.Fprintf(&b, "- Both stores have their default options, and their files are in the page cache. Values have %d bytes. Numbered keys were written in their order, and random ones (32 hexadecimal digits) in no order.\n", valueBytes)
	fmt.Fprintf(&b, "- One goroutine reads each page in a transaction of its own, from a random key on. raftcask copies each key and value, and checks its CRC. bbolt returns its mapped memory, of which the loop reads the last byte of each value.\n")
	fmt.Fprintf(&b, "- The stores take turns in %d rounds of %v. A ratio is the median of the rounds, with the lowest and the highest one.\n\n", o.plan.Rounds, o.plan.Length)
	b.WriteString("| keys | read | raftcask | bbolt | raftcask's time, × bbolt's |\n|---|---|---:|---:|---:|\n")
	var orders strings.Builder
	for _, keys := range []int{o.keys, o.keys / 100} {
		for _, random := range []bool{false, true} {
			if err := compare(&b, &orders, work, dataset{keys, random}, o); err != nil {
				return err
			}
		}
	}
	fmt.Fprintf(&b, "\nThe first loop sorts the keys.\n\n| keys | first loop | memory for a key |\n|---|---:|---:|\n%s", &orders)
	if err := compareRelease(ctx, &b, work, o.release); err != nil {
		return err
	}
	fmt.Fprint(stdout, &b)
	return machine.Save(o.out, b.String())
}

// compare writes the rows of one dataset.
func compare(reads, orders io.Writer, work string, d dataset, o options) (err error) {
	both, err := load(work, d)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, both.close()) }()
	began := time.Now()
	if _, err := both.readOurs(nil, false, 1); err != nil {
		return err
	}
	fmt.Fprintf(orders, "| %v | %v | %.1f B |\n", d, time.Since(began).Round(time.Millisecond), float64(both.ours.Stats().OrderBytes)/float64(d.keys))
	for _, read := range []struct {
		name string
		back bool
		keys int
	}{
		{"ten keys forwards", false, pageKeys}, {"ten keys backwards", true, pageKeys}, {"fifty keys forwards", false, 50},
		{"all keys forwards", false, d.keys}, {"all keys backwards", true, d.keys},
	} {
		readers := []reader{both.readOurs, both.readBolt}
		times, err := rounds.Take(o.plan, len(readers), func(i int, length time.Duration) (float64, error) {
			return readers[i].seconds(both.sorted, read.back, read.keys, length)
		})
		if err != nil {
			return fmt.Errorf("%v, %s: %w", d, read.name, err)
		}
		ratio, verdict := rounds.Figures(times[0]).Over(times[1]), ""
		if read.keys == pageKeys && d.keys == o.keys {
			verdict = fmt.Sprintf("; target %d: %s", targetRatio, program.Verdict(ratio.Median() <= targetRatio))
		}
		fmt.Fprintf(reads, "| %v | %s | %s | %s | %v%s |\n", d, read.name, timeOf(times[0]), timeOf(times[1]), ratio, verdict)
	}
	return nil
}

// seconds returns the mean time of a read of n keys. Each read must end at the right key.
func (read reader) seconds(sorted [][]byte, back bool, n int, length time.Duration) (float64, error) {
	began, reads := time.Now(), 0
	for ; reads == 0 || time.Since(began) < length; reads++ {
		first := rand.IntN(len(sorted) - n + 1)
		bound, last := sorted[first], first+n-1
		if back {
			bound, last = nil, first
			if first+n < len(sorted) {
				bound = sorted[first+n]
			}
		}
		mark, err := read(bound, back, n)
		if err != nil {
			return 0, err
		}
		if mark != byte(last) {
			return 0, fmt.Errorf("the read from %q has ended at another value", bound)
		}
	}
	return time.Since(began).Seconds() / float64(reads), nil
}

func timeOf(seconds rounds.Figures) string {
	if s := seconds.Median(); s >= 1e-3 {
		return fmt.Sprintf("%.1f ms", s*1e3)
	}
	return fmt.Sprintf("%.1f µs", seconds.Median()*1e6)
}

// compareRelease writes the section on a program that never iterates.
func compareRelease(ctx context.Context, w io.Writer, work, release string) error {
	if release == "" {
		return nil
	}
	const turns = 9
	now, before, err := earlier.Compare(ctx, release, work, turns)
	if err != nil {
		return err
	}
	fmt.Fprintf(w, "\nA program that never iterates, beside release %s: calls of one goroutine in a second of processor time, without syncs, as the median of %d rounds in turns. The target is at most 3 %% worse.\n\n", release, turns)
	fmt.Fprint(w, "| | now | before | ratio |\n|---|---:|---:|---:|\n")
	row := func(what string, now, before float64, met bool) {
		fmt.Fprintf(w, "| %s | %.0f | %.0f | **%.2f**: %s |\n", what, now, before, now/before, program.Verdict(met))
	}
	row("puts", now.Puts, before.Puts, now.Puts >= 0.97*before.Puts)
	row("puts, `MapWrites`", now.MappedPuts, before.MappedPuts, now.MappedPuts >= 0.97*before.MappedPuts)
	row("gets", now.Gets, before.Gets, now.Gets >= 0.97*before.Gets)
	row("the process's own memory, KiB", now.MemoryKiB, before.MemoryKiB, now.MemoryKiB <= 1.03*before.MemoryKiB)
	return nil
}
