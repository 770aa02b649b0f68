// Command backup measures "raftcask backup" beside a local "raftcask cask backup": speed, memory,
// and what it costs writers. It runs three nodes on this machine, and backs up through a follower.
//
//	go run ./backup -raftcask ../bin/raftcask -mib 2048
//
// With -heal it measures the other two ways to copy all data: a damaged node heals, and a new node
// joins. With -bucket it measures an encrypted bucket beside a directory, on one node. With
// -disaster it times a restore and a search in a long log, in a distant bucket.
package main

import (
	"bytes"
	"context"
	"errors"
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
	program.Subject
	mib, port, rounds      int
	heal, bucket, disaster bool
	single                 bool // one node instead of three
	before                 string
}

func main() { os.Exit(program.Run(os.Args[1:], os.Stdout, os.Stderr, parse, measure)) }

func parse(args []string, stderr io.Writer) (o options, err error) {
	f := o.Flags("backup", "room for five times the data", stderr)
	f.IntVar(&o.mib, "mib", 1024, "size of the data")
	f.IntVar(&o.port, "port", 18379, "RESP port of the first node")
	f.IntVar(&o.rounds, "rounds", 1, "how often each backup runs")
	f.BoolVar(&o.heal, "heal", false, "measure a node that heals, beside a new node that joins")
	f.StringVar(&o.before, "before", "", "with -heal: the program of an earlier release, to compare what a new node gets")
	f.BoolVar(&o.bucket, "bucket", false, "measure an encrypted bucket, beside a directory")
	f.BoolVar(&o.disaster, "disaster", false, "time a restore and a search in a long log, in a distant bucket")
	if err = f.Parse(args); err == nil && (o.mib < 1 || o.rounds < 1 || f.NArg() > 0) {
		err = errors.New("-mib and -rounds must be positive, and there are no other arguments")
		fmt.Fprintln(stderr, err)
	}
	o.single = o.bucket || o.disaster
	return o, err
}

func measure(ctx context.Context, o options, stdout io.Writer) (err error) {
	dir, err := os.MkdirTemp(o.Dir, "raftcask-bench-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	host := machine.Describe(ctx, dir)
	c, err := startCluster(ctx, o, dir)
	if err != nil {
		return err
	}
	defer c.Close()
	defer func() { err = errors.Join(err, c.sdk.Close()) }()
	if err := c.fill(ctx, 0, o.mib<<20/valueBytes); err != nil {
		return err
	}
	compare := compareBackups
	if o.heal {
		compare = compareHealing
	}
	if o.bucket {
		compare = compareBucket
	}
	if o.disaster {
		compare = timeDisaster
	}
	text, err := compare(ctx, c, o, host.String())
	if err != nil {
		return err
	}
	if o.heal && o.before != "" {
		c.Close()
		more, err := compareSnapshots(ctx, o, dir)
		if err != nil {
			return err
		}
		text += more
	}
	return o.Report(stdout, text)
}

// compareBackups returns the page of results. conditions is its text about the command and the
// machine.
func compareBackups(ctx context.Context, c *cluster, o options, conditions string) (string, error) {
	dest := filepath.Join(c.dir, "backup")
	idle := &run{name: "no backup"}
	local := &run{name: "local `cask backup`", args: []string{"cask", "backup", c.source.Dir, dest}}
	remote := &run{name: "`backup DIR`", args: []string{"backup", dest, "--addr", c.source.RespAddr}}
	full := &run{name: "`backup DIR --full-speed`", args: append(slices.Clone(remote.args), "--full-speed")}
	alone := &run{name: "`backup DIR` without writers", args: remote.args, alone: true}
	again := &run{name: "`backup DIR` again", args: remote.args, keepDest: true}
	archive := &run{name: "`backup -` into a pipe", args: []string{"backup", "-", "--addr", c.source.RespAddr}}
	runs := []*run{idle, local, full, alone, remote, again, archive}
	for range o.rounds {
		for _, r := range runs {
			if err := c.measure(ctx, r, dest); err != nil {
				return "", fmt.Errorf("%s: %w", r.name, err)
			}
		}
	}

	var b strings.Builder
	fmt.Fprintf(&b, "# Backups\n\n%d MiB in values of %d KiB. Three nodes, the backup and %d writers share one machine and one disk; every write is synced. "+
		"The backup goes through a follower, over loopback without TLS, and the page cache is not dropped. Each writer sets 100 bytes through the Go SDK, and pauses for %v. Rounds: %d; their mean counts.\n\n",
		o.mib, valueBytes>>10, writers, writerPause, o.rounds)
	b.WriteString(conditions + "\n\n")
	b.WriteString("| | seconds | MiB/s | writes | p50, ms | p99, ms | client's peak, MiB | node's peak, MiB |\n|---|--:|--:|--:|--:|--:|--:|--:|\n")
	for _, r := range runs {
		seconds := r.took.Seconds() / float64(o.rounds)
		speed, memory := fmt.Sprintf("%.0f", float64(o.mib)/seconds), fmt.Sprint(r.clientBytes>>20)
		if r == idle {
			speed, memory = "", ""
		}
		latencies := " | "
		if !r.alone {
			latencies = fmt.Sprintf("%.1f | %.1f", r.quantile(0.5), r.quantile(0.99))
		}
		fmt.Fprintf(&b, "| %s | %.2f | %s | %d | %s | %s | %d |\n", r.name, seconds, speed, len(r.writes), latencies, memory, r.nodeBytes>>20)
	}
	speed, delay := local.took.Seconds()/full.took.Seconds(), remote.quantile(0.99)/idle.quantile(0.99)
	fmt.Fprintf(&b, "\nMemory is resident and anonymous, read every %v. The second run into a directory verifies all data, and copies only what is new.\n\n", sampleEvery)
	fmt.Fprintf(&b, "- `backup DIR --full-speed` has **%.2f** times the speed of the local backup (target 0.5 or more: %s).\n", speed, program.Verdict(speed >= 0.5))
	fmt.Fprintf(&b, "- `backup DIR` makes the writers' p99 **%.2f** times as long (target 2 or less: %s).\n", delay, program.Verdict(delay <= 2))
	return b.String(), nil
}

// run is one row of the result.
type run struct {
	name     string
	args     []string // of raftcask; nil for a pause
	keepDest bool     // the backup of the run before stays
	alone    bool     // nobody writes meanwhile

	took, cpu              time.Duration // of all rounds
	stdout                 bytes.Buffer  // of the last round, if it is JSON
	writes                 []time.Duration
	clientBytes, nodeBytes int64
}

// quantile returns milliseconds. The writes must be sorted.
func (r *run) quantile(q float64) float64 {
	return r.writes[int(q*float64(len(r.writes)))].Seconds() * 1000
}
