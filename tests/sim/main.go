// Command sim runs whole clusters in virtual time, each from a seed. Package world says what
// happens in a run.
//
//	make sim SIM=2m            random seeds for two minutes, on all processors
//	RAFTCASK_SEED=7 make sim   one run, the same every time; keeps the nodes' log
//
// A failed run prints the command that repeats it, the broken promise, and a time line. A search
// also fails if a checker skips most cases, or rarely runs in six simulated hours (in twelve, if
// the checker applies to few runs).
//
// Ctrl-C ends a search with its totals. RAFTCASK_SKIP_CHECKERS lists checkers that are off, with
// commas. They still run, so the trace stays the same.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/signal"
	"runtime"
	"strconv"
	"sync"
	"time"

	"github.com/raftcask/raftcask/tests/sim/report"
)

// search is a series of runs.
type search struct {
	length   time.Duration
	first    uint64
	runs     int
	workers  int
	failFast bool
	cover    bool
}

func main() {
	var s search
	flag.DurationVar(&s.length, "time", 10*time.Minute, "begin no run after this time")
	flag.Uint64Var(&s.first, "first", rand.Uint64N(1e12), "the first seed; the others follow it")
	flag.IntVar(&s.runs, "runs", 0, "the highest number of runs; 0 for any")
	flag.IntVar(&s.workers, "workers", runtime.GOMAXPROCS(0), "how many runs at a time")
	flag.BoolVar(&s.failFast, "failfast", false, "begin no run after a failure")
	flag.BoolVar(&s.cover, "cover", false, "print the statements that the runs have reached, and keep their profile")
	changes := flag.String("overlay", "", "changes of the product, as for go build -overlay")
	flag.Parse()
	if err := simulate(s, *changes); err != nil {
		fmt.Fprintln(os.Stderr, "sim:", err)
		os.Exit(1)
	}
}

func simulate(s search, changes string) (err error) {
	replay := os.Getenv(report.SeedVariable)
	if replay != "" {
		if s.first, err = strconv.ParseUint(replay, 10, 64); err != nil {
			return fmt.Errorf("%s: %w", report.SeedVariable, err)
		}
		s.runs, s.length = 1, runLimit
	}
	dir, err := os.MkdirTemp("", "raftcask-sim-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	p, err := build(dir, changes, s.cover)
	if err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	all := newTotals()
	err = s.each(ctx, p, replay != "", func(o outcome) {
		if all.add(o); len(o.Violations) > 0 {
			fmt.Print(o.failure())
		} else if replay != "" {
			fmt.Printf("plan: %s\nlog:  %s\n", o.Plan, o.log)
		}
		if replay != "" {
			fmt.Println("trace", o.Trace)
		}
	})
	err = errors.Join(err, p.printCoverage())
	if replay == "" {
		fmt.Printf("%sseeds from %d; %d operations checked for linearizability\n", all.table(), s.first, all.operations)
	}
	fmt.Println(all.summary())
	if replay != "" && all.failures == 0 && all.time > 0 { // one run need not occupy each checker
		return err
	}
	return errors.Join(err, all.verdict())
}

// each calls done after each run, one call at a time. When ctx ends, the runs under way are dropped.
func (s search) each(ctx context.Context, p program, keepLog bool, done func(outcome)) (failure error) {
	var mu sync.Mutex // guards done, failure and the next two variables
	begun, stop, end := 0, false, time.Now().Add(s.length)
	var workers sync.WaitGroup
	for range s.workers {
		workers.Go(func() {
			mu.Lock()
			defer mu.Unlock()
			for !stop && time.Now().Before(end) && (s.runs == 0 || begun < s.runs) {
				seed := s.first + uint64(begun)
				begun++
				mu.Unlock()
				o, err := p.run(ctx, seed, keepLog)
				mu.Lock()
				if errors.Is(err, errInterrupted) {
					stop = true
					return
				}
				if err != nil {
					failure, stop = err, true
					return
				}
				done(o)
				stop = stop || s.failFast && len(o.Violations) > 0
			}
		})
	}
	workers.Wait()
	return failure
}
