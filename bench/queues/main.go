// Command queues counts the jobs that Sidekiq, Celery and RQ lose, delay and repeat when the master
// fails, and measures what --redeliver costs.
//
//	make bench-queues                                               # from the root of the repository
//	make bench-queues ONLY='redeliver/kill' QUEUES='-failures 25'   # some parts, for longer
//
// The parts are:
//
//	cost                  rate and processor time of a push and a pop (plain.go)
//	return                how many jobs return after a kill, and when (plain.go)
//	SYSTEM/FAULT/TRIP     the real libraries (drill.go); these parts need root
//
// SYSTEM is redeliver, plain or redis. FAULT is kill, freeze, cut or restart. TRIP is 0ms or 2ms.
// cost runs alone. The other parts mostly wait, and run side by side.
//
// The result is written to bench/results/queues.md, also after Ctrl-C. A part that breaks is named
// there and keeps its logs. So does a part that loses a job despite --redeliver.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9/logging"
	"golang.org/x/sync/errgroup"

	"github.com/raftcask/raftcask/bench/internal/program"
)

const (
	patterns = "queue:*,celery*,rq:queue:*"
	// stepTimeout is how long a part waits for anything before it counts as broken.
	stepTimeout = 90 * time.Second
)

type system struct{ name, title string }

var (
	redeliver = system{"redeliver", "with `--redeliver`"}
	plain     = system{"plain", "without it"}
	before    = system{"before", "earlier release"}
	sentinel  = system{"redis", "Redis"}

	drillSystems = []system{redeliver, plain, sentinel}
	faults       = []fault{kill, freeze, cut, restart}
)

func (s system) flags() []string {
	if s == redeliver {
		return []string{"--redeliver", patterns}
	}
	return nil
}

type options struct {
	program.Subject
	before                  string
	only                    regexp.Regexp
	failures, otherFailures int
	rounds, parallel, port  int
}

func main() {
	logging.Disable() // go-redis would log each connection to a killed server
	os.Exit(program.Run(os.Args[1:], os.Stdout, os.Stderr, parse, measure))
}

func parse(args []string, stderr io.Writer) (*options, error) {
	o := new(options)
	f := o.Flags("queues", "5 GiB", stderr)
	f.StringVar(&o.before, "before", "../bin/raftcask-0.9", "the earlier release, for the part cost")
	f.TextVar(&o.only, "only", regexp.MustCompile(""), "a `regexp` for the parts: cost, return, or such as redeliver/kill/2ms")
	f.IntVar(&o.failures, "failures", 7, "failures in each part with --redeliver")
	f.IntVar(&o.otherFailures, "other-failures", 3, "failures in each part without --redeliver, or with Redis")
	f.IntVar(&o.rounds, "rounds", 25, "rounds of the part cost")
	f.IntVar(&o.parallel, "parallel", 3, "how many parts run side by side")
	f.IntVar(&o.port, "port", 19379, "the first of the ports that cost and return take")
	err := f.Parse(args)
	if err != nil {
		return nil, err
	}
	if f.NArg() > 0 || min(o.failures, o.otherFailures, o.rounds, o.parallel) < 1 {
		err = errors.New("no arguments are taken, and all counts must be positive")
	} else if len(o.cells()) == 0 && !o.only.MatchString("cost") && !o.only.MatchString("return") {
		err = errors.New("-only matches no part")
	}
	if err != nil {
		fmt.Fprintln(stderr, "queues:", err)
	}
	return o, err
}

// cells returns the chosen cells. The systems alternate, so that they meet the same conditions.
func (o *options) cells() (cells []*cell) {
	for _, f := range faults {
		for _, trip := range []time.Duration{0, 2 * time.Millisecond} {
			for _, s := range drillSystems {
				if c := (&cell{system: s, fault: f, trip: trip}); o.only.MatchString(c.name()) {
					cells = append(cells, c)
				}
			}
		}
	}
	return cells
}

// measure is the whole benchmark, top to bottom.
func measure(ctx context.Context, o *options, stdout io.Writer) (err error) {
	if o.Dir, err = filepath.Abs(o.Dir); err != nil {
		return err
	}
	r := newReport(ctx, o)
	r.runPart(ctx, "cost", stdout, func(dir string) (err error) {
		r.costs, err = measureCosts(ctx, o, dir)
		return err
	})
	var parts errgroup.Group
	parts.SetLimit(o.parallel)
	start := func(name string, work func(dir string) error) {
		parts.Go(func() error {
			r.runPart(ctx, name, stdout, work)
			return nil
		})
	}
	start("return", func(dir string) (err error) {
		r.returns, err = measureReturns(ctx, o, dir)
		return err
	})
	var rushing sync.Mutex
	for _, c := range r.cells {
		start(c.name(), func(dir string) error { return errors.Join(c.measure(ctx, o, dir, &rushing), c.brokenPromise()) })
	}
	return errors.Join(parts.Wait(), o.Report(stdout, r.markdown()), errors.Join(r.failed...), ctx.Err())
}

// runPart gives a chosen part a directory. If the part fails, runPart notes the error, and keeps the
// directory.
func (r *report) runPart(ctx context.Context, name string, stdout io.Writer, work func(dir string) error) {
	if !r.only.MatchString(name) || ctx.Err() != nil {
		return
	}
	began := time.Now()
	dir, err := os.MkdirTemp(r.Dir, "tmp-"+strings.ReplaceAll(name, "/", "-")+"-")
	if err == nil {
		err = work(dir)
	}
	outcome := "done"
	if err != nil && ctx.Err() == nil {
		outcome = fmt.Sprintf("%v; the logs are in %s", err, dir)
	} else if err = errors.Join(err, os.RemoveAll(dir)); err != nil {
		outcome = err.Error()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	fmt.Fprintf(stdout, "%s, after %v: %s\n", name, time.Since(began).Round(time.Second), outcome)
	if err != nil {
		r.failed = append(r.failed, fmt.Errorf("%s: %w", name, err))
	}
}

// brokenPromise names the jobs that were lost despite --redeliver.
func (c *cell) brokenPromise() (err error) {
	for i, count := range c.counts {
		if c.system == redeliver && len(count.lost) > 0 {
			err = errors.Join(err, fmt.Errorf("%s has lost %v", libraries[i].name, count.lost))
		}
	}
	return err
}
