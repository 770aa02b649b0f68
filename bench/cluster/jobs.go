package main

import (
	"context"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/raftcask/raftcask/bench/internal/testbed"
)

// contender is a system that runs beside the others.
type contender struct {
	name, addr string
	pid        int  // of the leader
	waits      bool // its clients send WAITAOF after each write
}

// trial is one measurement of the benchmark of jobs. It has a row in the report for each unit.
type trial struct {
	name  string
	units []string
	// prepare, if set, runs once before the rounds.
	prepare func(all []contender) error
	// run takes one round, and returns a figure for each unit.
	run func(c contender) ([]float64, error)
}

// measureJobs measures job queues beside one Redis that syncs every write, and beside an earlier
// build if there is one.
func measureJobs(ctx context.Context, o options, w io.Writer) error {
	heading(ctx, o, w, "Jobs beside Redis")
	if err := besideValkey(ctx, o, scriptTrials(ctx, o, 64), w); err != nil {
		return err
	}
	return inDirectory(o, func(dir string) error {
		list := []system{raftcaskSystem(ctx, "raftcask", o.raftcask, dir, o.port)}
		if o.before != "" {
			list = append(list, raftcaskSystem(ctx, "before", o.before, dir, o.port+testbed.Ports))
		}
		if _, err := exec.LookPath("redis-server"); err != nil {
			return fmt.Errorf("%w (make bench-jobs installs it)", err)
		}
		list = append(list, redisSystem(ctx, dir, o.port+2*testbed.Ports))
		describeJobs(w, list)

		trials := func() []trial { return slices.Concat(scriptTrials(ctx, o, 1, 16, 64), independentTrials(ctx, o)) }
		if err := runTrials(ctx, o, list, trials(), "", w); err != nil || o.syncDelay == 0 {
			return err
		}
		if err := testbed.SlowSyncs(testbed.Always(o.syncDelay)); err != nil {
			return err
		}
		return runTrials(ctx, o, list, trials(), fmt.Sprintf(", each sync %v longer", o.syncDelay), w)
	})
}

func describeJobs(w io.Writer, list []system) {
	describeSystems(w, list)
	fmt.Fprint(w, "- A job is added, taken and finished by three scripts with 13 commands in all. After each round, every job must be finished once, or still wait.\n"+
		"- Independent requests arrive at random, whether or not earlier ones have been answered, at half the rate that the slowest system reaches with 64 clients. "+
		"A latency counts from the planned arrival.\n"+
		"- A ratio is the median of the ratios of the rounds.\n\n")
	beginTable(w, list)
}

func describeSystems(w io.Writer, list []system) {
	for _, s := range list {
		fmt.Fprintf(w, "- %s: %s.\n", s.name, s.about)
	}
}

// beginTable writes the head of the table whose rows runTrials writes.
func beginTable(w io.Writer, list []system) {
	var columns []string
	for _, s := range list {
		columns = append(columns, s.name)
	}
	for _, s := range list[1:] {
		columns = append(columns, "× "+s.name)
	}
	fmt.Fprintf(w, "| | | %s |\n|---|---%s|\n", strings.Join(columns, " | "), strings.Repeat("|---:", len(columns)))
}

// runTrials starts all systems, runs the trials that the options select, and stops the systems.
func runTrials(ctx context.Context, o options, list []system, trials []trial, suffix string, w io.Writer) error {
	trials = slices.DeleteFunc(trials, func(t trial) bool { return !o.selects(t.name + suffix) })
	if len(trials) == 0 {
		return nil
	}
	var all []contender
	var clusters []*testbed.Cluster
	defer func() {
		for _, c := range clusters {
			c.Close()
		}
	}()
	for _, s := range list {
		c, err := s.start(ctx)
		if err != nil {
			return err
		}
		clusters = append(clusters, c)
		all = append(all, contender{name: s.name, addr: c.Leader.Addr(), pid: c.Leader.PID(), waits: s.name == waitingValkey})
	}
	for _, t := range trials {
		figures, err := t.takeTurns(all, o.rounds)
		if err != nil {
			return fmt.Errorf("%s%s: %w", t.name, suffix, err)
		}
		for i, unit := range t.units {
			fmt.Fprintf(w, "| %s%s | %s | %s |\n", t.name, suffix, unit, strings.Join(cells(figures[i]), " | "))
		}
	}
	for _, c := range clusters { // a dead follower would have left more processor time to the others
		if err := c.AwaitReady(ctx); err != nil {
			return err
		}
	}
	return nil
}

// takeTurns returns the figures by unit, contender and round.
func (t trial) takeTurns(all []contender, rounds int) ([][][]float64, error) {
	if t.prepare != nil {
		if err := t.prepare(all); err != nil {
			return nil, err
		}
	}
	figures := make([][][]float64, len(t.units))
	for unit := range figures {
		figures[unit] = make([][]float64, len(all))
	}
	for round := range rounds {
		for turn := range all {
			i := (round + turn) % len(all) // nobody is always first
			got, err := t.run(all[i])
			if err != nil {
				return nil, fmt.Errorf("%s: %w", all[i].name, err)
			}
			for unit, figure := range got {
				figures[unit][i] = append(figures[unit][i], figure)
			}
		}
	}
	return figures, nil
}

// cells returns the median round of each contender, and then the ratios of the first contender to
// the others.
func cells(contenders [][]float64) (texts []string) {
	for _, rounds := range contenders {
		figure, digits := middle(rounds), 2
		if figure >= 100 {
			digits = 0
		}
		texts = append(texts, fmt.Sprintf("%.*f", digits, figure))
	}
	for _, rounds := range contenders[1:] {
		ratios := make([]float64, len(rounds))
		for i := range rounds {
			ratios[i] = contenders[0][i] / rounds[i]
		}
		texts = append(texts, fmt.Sprintf("**%.2f**", middle(ratios)))
	}
	return texts
}

// scriptTrials returns a trial for each number of clients. Each client does one job after another.
func scriptTrials(ctx context.Context, o options, clients ...int) (trials []trial) {
	for _, n := range clients {
		name := fmt.Sprintf("scripts, %d clients", n)
		if n == 1 {
			name = "scripts, 1 client"
		}
		trials = append(trials, trial{name: name, units: []string{"jobs/s", "leader's µs a job"}, run: func(c contender) ([]float64, error) {
			var figures []float64
			err := withQueue(ctx, c.addr, func(request func(*conn) error) (err error) {
				figures, err = c.rateAndCost(ctx, n, o.round, request)
				return err
			})
			return figures, err
		}})
	}
	return trials
}

// rateOf is rate for requests of the Redis protocol.
func rateOf(ctx context.Context, addr string, clients int, d time.Duration, request func(*conn) error) (float64, error) {
	return rate(clients, d, func() (requester, io.Closer, error) {
		c, err := dial(ctx, addr)
		return func() error { return request(c) }, c, err
	})
}
