// Command merge measures how much merges slow down reads and writes, and how much disk space a
// store needs with them.
//
//	make bench-merge                           # from the root of the repository
//	cd bench && go run ./merge -only latency   # one of the two parts below
//
// Latency: one goroutine gets random keys, and another one puts random keys. Phases with and
// without a merge take turns, in the same store. A "busy" load is as fast as possible. A "steady"
// load has a fixed rate, and the latency of an operation counts from the moment at which it should
// have begun. Background merges are off, so that merges run only in the phases that measure them.
// The merge is Store.Merge, which works like background merges at their default speed.
//
// Space: all keys are overwritten at random, several times over, with the default background
// merges. Amplification is the size of all segments and hints, divided by the size of the live
// records.
//
// The result is printed and written to bench/results/merge.md.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/raftcask/raftcask/bench/internal/machine"
	"github.com/raftcask/raftcask/bench/internal/program"
)

type options struct {
	dir     string // parent of the data directories; decides which disk is measured
	out     string // result file
	keys    int
	rounds  int           // of each load; a round has one phase without a merge and one with a merge
	length  time.Duration // of a phase
	only    string        // "", "latency" or "space"
	load    string        // only loads whose names contain this
	segment int64         // bytes
	turns   int           // how often all keys are overwritten to measure space
}

func main() { os.Exit(run(os.Args[1:], os.Stdout, os.Stderr)) }

func run(args []string, stdout, stderr io.Writer) int {
	return program.Run(args, stdout, stderr, parse, measure)
}

func parse(args []string, stderr io.Writer) (options, error) {
	var o options
	fs := flag.NewFlagSet("merge", flag.ContinueOnError)
	fs.SetOutput(stderr)
	fs.StringVar(&o.dir, "dir", ".", "where the data directories are made: the disk to measure")
	fs.StringVar(&o.out, "out", "", "result file (default results/merge.md, or merge-PART.md with -only)")
	fs.IntVar(&o.keys, "keys", 1_000_000, "keys in the store, values of 256 bytes")
	fs.IntVar(&o.rounds, "rounds", 2, "rounds of each load")
	fs.StringVar(&o.only, "only", "", `run only this part: "latency" or "space"`)
	fs.StringVar(&o.load, "load", "", "only loads whose names contain this")
	fs.Int64Var(&o.segment, "segment", 256<<20, "bytes of a segment")
	fs.IntVar(&o.turns, "turns", 8, "how often all keys are overwritten to measure space")
	seconds := fs.Float64("seconds", 8, "length of a phase")
	if err := fs.Parse(args); err != nil {
		return o, err
	}
	parts := []string{"", "latency", "space"}
	if fs.NArg() > 0 || o.keys < 100 || o.rounds < 1 || o.turns < 2 || *seconds <= 0 || !slices.Contains(parts, o.only) {
		fmt.Fprintln(stderr, "bench: no arguments are taken; -keys (at least 100), -rounds, -turns (at least 2) and -seconds must be positive, -only latency or space")
		return o, errors.New("bad arguments")
	}
	o.length = time.Duration(*seconds * float64(time.Second))
	if o.out == "" {
		o.out = filepath.Join("results", strings.TrimSuffix("merge-"+o.only, "-")+".md") // a part does not replace the whole
	}
	return o, nil
}

// measure is the whole benchmark, top to bottom.
func measure(ctx context.Context, o options, stdout io.Writer) (err error) {
	work, err := os.MkdirTemp(o.dir, "tmp-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(work)) }()
	r := report{options: o, machine: machine.Describe(ctx, work)}
	if o.only == "" || o.only == "latency" {
		for _, l := range loads {
			if !strings.Contains(l.name, o.load) {
				continue
			}
			f, err := latency(ctx, filepath.Join(work, "latency"), l, o)
			if err != nil {
				return fmt.Errorf("%s: %w", l.name, err)
			}
			r.latencies = append(r.latencies, f)
			fmt.Fprint(stdout, f.rows())
		}
	}
	if o.only == "" || o.only == "space" {
		for _, l := range spaceLoads {
			if !strings.Contains(l.name, o.load) {
				continue
			}
			f, err := space(ctx, filepath.Join(work, "space"), l, o)
			if err != nil {
				return fmt.Errorf("%s: %w", l.name, err)
			}
			r.spaces = append(r.spaces, f)
			fmt.Fprint(stdout, f.row())
		}
	}
	fmt.Fprint(stdout, "\n", r.markdown())
	return machine.Save(o.out, r.markdown())
}
