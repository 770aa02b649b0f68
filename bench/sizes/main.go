// Command sizes measures one node that grows to one and to ten million small keys: its memory, its
// disk, its writes, and the time that a restart takes.
//
//	go run ./sizes -raftcask ../bin/raftcask -keys 1000000,10000000,100000000
//
// With -random, the keys have nothing in common, as the ids of sessions.
//
// It prints a line when it begins to load or to measure a size, and then the result.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/raftcask/raftcask/bench/internal/machine"
	"github.com/raftcask/raftcask/bench/internal/program"
	"github.com/raftcask/raftcask/bench/internal/testbed"
)

type options struct {
	program.Subject
	before    string // an earlier build, or empty
	sizes     []int  // numbers of keys, ascending
	random    int    // the length of random keys, or 0
	port      int
	writeTime time.Duration // of each load of writes
}

// result describes the node at one size.
type result struct {
	keys                   int
	loadMicros             float64 // the node's processor time for each key since the last size
	memoryBytes, diskBytes int64
	replacing, creating    writes
	stopped, killed        restart
	starts                 startRatios // to the earlier build
}

func main() { os.Exit(program.Run(os.Args[1:], os.Stdout, os.Stderr, parse, measure)) }

func parse(args []string, stderr io.Writer) (o options, err error) {
	f := o.Flags("sizes", "about 100 bytes for each key", stderr)
	f.IntVar(&o.port, "port", 18379, "the first of the ports that the node takes")
	f.DurationVar(&o.writeTime, "time", 3*time.Second, "length of each load of writes")
	f.IntVar(&o.random, "random", 0, "use random keys of this many bytes, at least 16, instead of counted ones")
	f.StringVar(&o.before, "before", "", "an earlier build, whose time to start is compared")
	sizes := f.String("keys", "1000000,10000000", "numbers of keys, ascending")
	if err := f.Parse(args); err != nil {
		return o, err
	}
	valid, before := f.NArg() == 0 && o.writeTime > 0, 0
	valid = valid && (o.random == 0 || o.random >= minRandomBytes)
	for text := range strings.SplitSeq(*sizes, ",") {
		n, err := strconv.Atoi(text)
		valid = valid && err == nil && n > before
		o.sizes, before = append(o.sizes, n), n
	}
	if !valid {
		err = errors.New("-keys must be ascending numbers, -time must be positive, -random must be at least 16, and there are no other arguments")
		fmt.Fprintln(stderr, err)
	}
	return o, err
}

func measure(ctx context.Context, o options, stdout io.Writer) (err error) {
	dir, err := os.MkdirTemp(o.Dir, "raftcask-bench-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	host := machine.Describe(ctx, dir)
	results, err := grow(ctx, o, dir, stdout)
	if len(results) == 0 {
		return err
	}
	// After an error, the smaller sizes still count: the next may be too large for this machine.
	return errors.Join(err, o.Report(stdout, report(o, host, results)))
}

// grow returns a result for each size that it has reached.
func grow(ctx context.Context, o options, dir string, stdout io.Writer) (results []result, err error) {
	// With --leader-wait 0, the node refuses what it cannot answer yet, so await can sample its
	// memory meanwhile.
	flags := []string{"--leader-wait", "0", "--max-memory", "0"}
	c, err := testbed.Start(ctx, testbed.Options{Bin: o.Bin, Dir: dir, Port: o.port, Single: true, Flags: flags})
	if err != nil {
		return nil, err
	}
	defer c.Close()
	n := &node{c.Leader, keyForm(o.random)}
	loaded := 0
	for _, keys := range o.sizes {
		r := result{keys: keys}
		fmt.Fprintf(stdout, "loading %d keys\n", keys)
		before := machine.ProcessorTime(n.PID())
		if err := load(ctx, n.RespAddr, n.form, loaded, keys); err != nil {
			return results, fmt.Errorf("load %d keys: %w", keys, err)
		}
		r.loadMicros, loaded = (machine.ProcessorTime(n.PID())-before).Seconds()*1e6/float64(keys-loaded), keys
		syscall.Sync() // the load must not slow the writes down
		fmt.Fprintf(stdout, "measuring %d keys\n", keys)
		if err := r.measure(ctx, n, o.writeTime); err != nil {
			return results, fmt.Errorf("measure %d keys: %w", keys, err)
		}
		if o.before != "" {
			r.starts, err = n.compareStarts(ctx, o.Bin, o.before)
			if err != nil {
				return results, fmt.Errorf("start with %d keys: %w", keys, err)
			}
		}
		results = append(results, r)
	}
	return results, nil
}

// measure leaves the node running, with the keys that it had.
func (r *result) measure(ctx context.Context, n *node, writeTime time.Duration) (err error) {
	r.memoryBytes = machine.MemoryBytes(n.PID())
	if r.diskBytes, err = n.DiskBytes(); err != nil {
		return err
	}
	if r.replacing, err = write(ctx, n, r.keys, "", writeTime); err != nil {
		return err
	}
	if r.stopped, err = n.restart(ctx, syscall.SIGTERM); err != nil {
		return err
	}
	if r.creating, err = write(ctx, n, r.keys, "+", writeTime); err != nil {
		return err
	}
	if r.killed, err = n.restart(ctx, syscall.SIGKILL); err != nil {
		return err
	}
	return removeCreated(ctx, n.RespAddr, r.creating.keys, r.keys)
}

func report(o options, host machine.Machine, results []result) string {
	var b strings.Builder
	keys := "`" + keyForm(0).key(0) + "` and the following ones"
	if o.random > 0 {
		keys = fmt.Sprintf("%d random hex digits", o.random)
	}
	fmt.Fprintf(&b, "# Sizes\n\nOne node grows through these sizes. Its keys are %s, and its values have %d bytes. "+
		"Then %d clients write to random places for %v, and every write is synced. The clients share the machine with the node. The page cache is not dropped.\n\n",
		keys, len(value), writers, o.writeTime)
	fmt.Fprintf(&b, "%v\n\n", host)
	row := func(name string, cell func(r result) string) {
		b.WriteString("| " + name)
		for _, r := range results {
			b.WriteString(" | " + cell(r))
		}
		b.WriteString(" |\n")
	}
	size := func(bytes int64, keys int) string { return fmt.Sprintf("%d (%d)", bytes>>20, bytes/int64(keys)) }
	row("keys", func(r result) string { return strconv.Itoa(r.keys) })
	b.WriteString("|---|" + strings.Repeat("--:|", len(results)) + "\n")
	row("memory after the load, MiB (bytes for a key)", func(r result) string { return size(r.memoryBytes, r.keys) })
	row("most memory during a restart", func(r result) string { return size(max(r.stopped.peakBytes, r.killed.peakBytes), r.keys) })
	row("disk", func(r result) string { return size(r.diskBytes, r.keys) })
	row("SETs a second, of existing keys", func(r result) string { return fmt.Sprintf("%.0f", r.replacing.perSecond) })
	row("their p50 / p99 / longest, ms", func(r result) string { return r.replacing.latencies() })
	row("SETs a second, of new keys", func(r result) string { return fmt.Sprintf("%.0f", r.creating.perSecond) })
	row("their p50 / p99 / longest, ms", func(r result) string { return r.creating.latencies() })
	row("a stop, s", func(r result) string { return fmt.Sprintf("%.2f", r.stopped.ending.Seconds()) })
	row("start after a stop: until GET / until RANGE, s", func(r result) string { return r.stopped.times() })
	row("start after `kill -9`: until GET / until RANGE, s", func(r result) string { return r.killed.times() })
	if o.before != "" {
		row(fmt.Sprintf("time until GET, × %s: median, lowest and highest of %d rounds", filepath.Base(o.before), startRounds), func(r result) string { return r.starts.time.String() })
		row("processor time until then, likewise", func(r result) string { return r.starts.work.String() })
	}
	row("**the node's processor time, µs**", func(result) string { return "" })
	row("for a key that MSET loads", func(r result) string { return fmt.Sprintf("%.1f", r.loadMicros) })
	row("for a SET of an existing / a new key", func(r result) string { return fmt.Sprintf("%.0f / %.0f", r.replacing.micros, r.creating.micros) })
	row("for each key at a start after a stop: until GET / until RANGE", func(r result) string { return r.stopped.micros(r.keys) })
	row("the same after `kill -9`", func(r result) string { return r.killed.micros(r.keys) })
	b.WriteString("\nMemory is resident and anonymous. The disk is what the data directory takes, with its reserves. " +
		"RANGE waits until the node has sorted its keys. After the restarts, the benchmark checks that no key is missing.\n")
	return b.String()
}
