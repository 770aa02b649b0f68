// Command embedded compares the engine (package bitcask) with other embedded key-value stores in
// Go.
//
//	make bench-embedded                              # from the root of the repository
//	cd bench && go run ./embedded -rounds 1 -seconds 1 -out /tmp/embedded.md   # a quick look
//
// Every phase of every store runs in a process of its own, so that its memory can be measured. The
// process that loads the keys is killed, so that the next one opens the store after an unclean
// stop. The stores take turns, round by round. The report has the median of each figure. If there
// are only two rounds, it has the higher figure. Keys have 16 bytes, and values have 256 random
// bytes. All stores run with their defaults, except where bench/embedded/stores.go says otherwise.
//
// The result is printed and written to bench/results/embedded.md.
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/raftcask/raftcask/bench/internal/machine"
	"github.com/raftcask/raftcask/bench/internal/program"
	"github.com/raftcask/raftcask/bench/internal/rounds"
)

type options struct {
	dir    string // parent of the data directories; decides which disk is measured
	out    string // result file
	keys   int    // in each store, when stores are compared
	rounds int
	length time.Duration // of a phase that the README quotes; see briefly
}

func main() {
	if len(os.Args) > 1 && os.Args[1] == "child" {
		os.Exit(child(os.Args[2:], os.Stdout, os.Stderr))
	}
	os.Exit(run(os.Args[1:], os.Stdout, os.Stderr))
}

func run(args []string, stdout, stderr io.Writer) int {
	return program.Run(args, stdout, stderr, parse, measure)
}

func parse(args []string, stderr io.Writer) (options, error) {
	var o options
	fs := flag.NewFlagSet("embedded", flag.ContinueOnError)
	fs.SetOutput(stderr)
	fs.StringVar(&o.dir, "dir", ".", "where the data directories are made: the disk to measure")
	fs.StringVar(&o.out, "out", "results/embedded.md", "result file")
	fs.IntVar(&o.keys, "keys", 1_000_000, "keys in each store")
	fs.IntVar(&o.rounds, "rounds", rounds.Headline.Rounds, "rounds; the median counts, or the higher figure of two rounds")
	seconds := fs.Float64("seconds", rounds.Headline.Length.Seconds(), "length of a timed phase; those that the README does not quote take a fifth of it")
	if err := fs.Parse(args); err != nil {
		return o, err
	}
	if fs.NArg() > 0 || o.rounds < 1 || *seconds <= 0 || o.keys < 100 {
		fmt.Fprintln(stderr, "bench: no arguments are taken; -rounds, -seconds and -keys (at least 100) must be positive")
		return o, errors.New("bad arguments")
	}
	o.length = time.Duration(*seconds * float64(time.Second))
	return o, nil
}

// measure is the whole benchmark, top to bottom.
func measure(ctx context.Context, o options, stdout io.Writer) (err error) {
	work, err := os.MkdirTemp(o.dir, "tmp-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(work)) }()
	r := report{options: o, machine: machine.Describe(ctx, work), rounds: map[string][]figures{}}
	for n := range o.rounds {
		for i := range engines {
			e := engines[(i+n)%len(engines)] // each round begins with another store
			f, err := round(ctx, e, work, o.keys, o.length)
			if err != nil {
				return err
			}
			r.rounds[e.name] = append(r.rounds[e.name], f)
			fmt.Fprintf(stdout, "round %d %-9s put %9.0f/s  get %9.0f/s  2: %9.0f/s  synced %7.0f/s (raw %.0f/s)  64: %7.0f/s  %5.0f B/key  open %.2f s\n",
				n+1, e.name, f.PutPerSecond, f.GetPerSecond, f.Get2PerSecond, f.SyncedPerSecond, f.RawPerSecond, f.Synced64PerSecond, f.MemoryPerKey, f.OpenSeconds)
		}
	}
	if r.more, err = compareUpdates(work, o); err != nil {
		return err
	}
	fmt.Fprint(stdout, "\n", r.markdown())
	return machine.Save(o.out, r.markdown())
}

// phases returns what a store does in each round.
func (e engine) phases() []string {
	if e.name == engines[0].name {
		return []string{phaseMap, phaseLoad, phaseRead, phaseSync1, phaseSync, phaseFloor}
	}
	return []string{phaseLoad, phaseRead, phaseSync1, phaseSync}
}

// round runs the phases of one store. Each but phaseRead begins with an empty directory.
func round(ctx context.Context, e engine, work string, keys int, length time.Duration) (all figures, err error) {
	dir := filepath.Join(work, e.name)
	for _, phase := range e.phases() {
		if phase != phaseRead {
			if err := os.RemoveAll(dir); err != nil {
				return all, err
			}
		}
		f, err := inChild(ctx, e.name, phase, dir, keys, length)
		if err != nil {
			return all, fmt.Errorf("%s, %s: %w", e.name, phase, err)
		}
		all.merge(f)
	}
	return all, os.RemoveAll(dir)
}

// inChild runs one phase in a child process, and returns the figures that the child printed.
func inChild(ctx context.Context, engine, phase, dir string, keys int, length time.Duration) (figures, error) {
	self, err := os.Executable()
	if err != nil {
		return figures{}, err
	}
	syscall.Sync() // so that no phase waits for the writes of an earlier one
	var out, errs bytes.Buffer
	cmd := exec.CommandContext(ctx, self, "child", engine, phase, dir, strconv.Itoa(keys), length.String())
	cmd.Stdout, cmd.Stderr = &out, &errs
	err = cmd.Run()
	var f figures
	if jsonErr := json.Unmarshal(out.Bytes(), &f); jsonErr != nil { // if the child has printed its result, its exit code does not matter
		return f, fmt.Errorf("%w: %s", errors.Join(err, jsonErr), strings.TrimSpace(errs.String()))
	}
	return f, nil
}

// child runs in the process that inChild starts.
func child(args []string, stdout, stderr io.Writer) int {
	if len(args) != 5 {
		fmt.Fprintln(stderr, "bench: child: five arguments are needed")
		return 2
	}
	e, err := engineOf(args[0])
	keys, err2 := strconv.Atoi(args[3])
	length, err3 := time.ParseDuration(args[4])
	if err := errors.Join(err, err2, err3); err != nil {
		fmt.Fprintln(stderr, "bench: child:", err)
		return 2
	}
	f, err := runPhase(e, args[1], args[2], keys, length)
	if err == nil {
		err = json.NewEncoder(stdout).Encode(f)
	}
	if err != nil {
		fmt.Fprintln(stderr, err)
		return 1
	}
	if args[1] == phaseLoad || args[1] == phaseMap {
		_ = syscall.Kill(os.Getpid(), syscall.SIGKILL) // an unclean stop
	}
	return 0
}
