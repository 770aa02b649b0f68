// Command queues counts the jobs that Sidekiq, Celery and RQ lose, record wrongly, delay and repeat
// when the master fails or their workers are deployed, and the callers that hang. It also measures
// what a job costs. All clusters follow the production checklist.
//
//	make bench-queues             # from the root of the repository
//	make bench-queues ONLY=cost
//	make bench-queues ONLY=haproxy/kill QUEUES='-failures 25'
//
// The parts are:
//
//	cost                  processor time of jobs and of other scripts (cost.go)
//	return                how many jobs return after a kill, and when (plain.go)
//	SYSTEM/ROUTE/FAULT    the real libraries (drill.go); these parts need root
//
// SYSTEM is raftcask or redis. ROUTE is sentinels, or for raftcask also haproxy. FAULT is kill,
// timeout, freeze, cut, restart or deploy. cost runs alone. The other parts mostly wait, and run
// side by side. No node has a setting about jobs.
//
// The result is written to bench/results/queues.md, also after Ctrl-C. That page has one half for
// cost and one for the other parts, and a run replaces only a half that it measures. A part that
// breaks is named there and keeps its logs. So does a part in which a failure of raftcask loses a
// job, gives it a wrong outcome or hangs a caller.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9/logging"
	"golang.org/x/sync/errgroup"

	"github.com/raftcask/raftcask/bench/internal/program"
)

// stepTimeout is how long a part waits for anything before it counts as broken.
const stepTimeout = 2 * time.Minute

type system struct{ name, title string }

var (
	raftcask = system{"raftcask", "raftcask"}
	before   = system{"before", "earlier release"}
	sentinel = system{"redis", "Redis"}

	drillSystems = []system{raftcask, sentinel}
)

type options struct {
	program.Subject
	before                           string
	only                             regexp.Regexp
	failures, otherFailures, deploys int
	rounds, parallel, port           int
}

func main() {
	logging.Disable() // go-redis would log each connection to a killed server
	os.Exit(program.Run(os.Args[1:], os.Stdout, os.Stderr, parse, measure))
}

func parse(args []string, stderr io.Writer) (*options, error) {
	o := new(options)
	f := o.Flags("queues", "5 GiB", stderr)
	f.StringVar(&o.before, "before", "../bin/raftcask-0.12", "the earlier release, for the part cost")
	f.TextVar(&o.only, "only", regexp.MustCompile(""), "a `regexp` for the parts: cost, return, or such as raftcask/haproxy/kill")
	f.IntVar(&o.failures, "failures", 5, "failures in each part with raftcask")
	f.IntVar(&o.otherFailures, "other-failures", 2, "failures in each part with Redis")
	f.IntVar(&o.deploys, "deploys", 6, "deploys in each part that has them")
	f.IntVar(&o.rounds, "rounds", 14, "rounds of the part cost on each set of clusters")
	f.IntVar(&o.parallel, "parallel", 3, "how many parts run side by side")
	f.IntVar(&o.port, "port", 19379, "the first of the ports that cost and return take")
	err := f.Parse(args)
	if err != nil {
		return nil, err
	}
	if f.NArg() > 0 || min(o.failures, o.otherFailures, o.deploys, o.rounds, o.parallel) < 1 {
		err = errors.New("no arguments are taken, and all counts must be positive")
	} else if !o.measuresFailures() && !o.only.MatchString("cost") {
		err = errors.New("-only matches no part")
	}
	if err != nil {
		fmt.Fprintln(stderr, "queues:", err)
	}
	return o, err
}

// cells returns the chosen cells. The systems alternate, so that they meet the same conditions.
func (o *options) cells() (cells []*cell) {
	for _, f := range slices.Concat(storeFaults, []fault{deploy}) {
		cells = append(cells,
			&cell{system: raftcask, route: viaSentinels, fault: f},
			&cell{system: raftcask, route: viaHAProxy, fault: f},
			&cell{system: sentinel, route: viaSentinels, fault: f})
	}
	return slices.DeleteFunc(cells, func(c *cell) bool { return !o.only.MatchString(c.name()) })
}

func (o *options) measuresFailures() bool { return len(o.cells()) > 0 || o.only.MatchString("return") }

// strikes returns how often a cell meets its fault.
func (o *options) strikes(c *cell) int {
	switch {
	case c.fault == deploy:
		return o.deploys
	case c.system == raftcask:
		return o.failures
	}
	return o.otherFailures
}

// measure is the whole benchmark, top to bottom.
func measure(ctx context.Context, o *options, stdout io.Writer) (err error) {
	if o.Dir, err = filepath.Abs(o.Dir); err != nil {
		return err
	}
	earlier, _ := os.ReadFile(o.Out) // a first run has none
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
	return errors.Join(parts.Wait(), o.Report(stdout, r.markdown(string(earlier))), errors.Join(r.failed...), ctx.Err())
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

// brokenPromise names the lost jobs, wrong outcomes and hung callers in failures of raftcask.
func (c *cell) brokenPromise() (err error) {
	if c.system != raftcask || c.fault == deploy {
		return nil
	}
	for i, count := range c.counts {
		if len(count.lost)+len(count.wrong)+len(count.hung) > 0 {
			err = errors.Join(err, fmt.Errorf("%s: lost %q, wrong %q, hung %q", libraries[i].name, count.lost, count.wrong, count.hung))
		}
	}
	return err
}
