package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/bench/internal/rounds"
	"github.com/raftcask/raftcask/bench/internal/testbed"
)

// contender is a system that runs beside the others.
type contender struct {
	name   string
	server testbed.Endpoint
	pid    int  // of the leader
	waits  bool // its clients send WAITAOF after each write
}

// trial is one measurement of all contenders. It has a row in the report for each unit.
type trial struct {
	name  string
	units []string
	// plan, if set, replaces the rounds of the options.
	plan rounds.Plan
	// prepare, if set, runs once before the rounds.
	prepare func(all []contender) error
	// run takes one round, and returns a figure for each unit.
	run func(c contender, length time.Duration) ([]float64, error)
}

// beginTable writes the head of the table whose rows runTrials writes.
func beginTable(w io.Writer, list []system) {
	columns := columnsOf(list)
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
		all = append(all, contender{name: s.name, server: c.Leader.Endpoint(), pid: c.Leader.PID(), waits: s.name == waitingValkey})
	}
	for _, t := range trials {
		figures, err := t.takeTurns(all, cmp.Or(t.plan, o.plan(false)))
		if err != nil {
			return fmt.Errorf("%s%s: %w", t.name, suffix, err)
		}
		for i, unit := range t.units {
			fmt.Fprintf(w, "| %s%s | %s | %s |\n", t.name, suffix, unit, strings.Join(cells(figures[i], ratiosOf(list)), " | "))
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
func (t trial) takeTurns(all []contender, plan rounds.Plan) ([][]rounds.Figures, error) {
	if t.prepare != nil {
		if err := t.prepare(all); err != nil {
			return nil, err
		}
	}
	results, err := rounds.Take(plan, len(all), func(i int, length time.Duration) ([]float64, error) {
		got, err := t.run(all[i], length)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", all[i].name, err)
		}
		return got, nil
	})
	figures := make([][]rounds.Figures, len(t.units))
	for unit := range figures {
		for _, result := range results {
			figures[unit] = append(figures[unit], rounds.Of(result, func(got []float64) float64 { return got[unit] }))
		}
	}
	return figures, err
}

// cells returns the median round of each contender, and then the ratios.
func cells(contenders []rounds.Figures, ratios []ratio) (texts []string) {
	for _, figures := range contenders {
		texts = append(texts, number(figures.Median()))
	}
	for _, r := range ratios {
		texts = append(texts, contenders[r.of].Over(contenders[r.to]).String())
	}
	return texts
}

// rateAndCost returns the requests a second of saturate, and the leader's µs for each.
func (c contender) rateAndCost(ctx context.Context, clients int, d time.Duration, request func(*conn) error) ([]float64, error) {
	s, err := c.saturate(ctx, clients, d, request)
	return []float64{s.opsPerSecond, s.leaderMicros}, err
}

// saturate lets some clients make one request after another. With WAITAOF, the rate counts only
// those that end in time, because the last client of a round is alone, and may wait for a second.
func (c contender) saturate(ctx context.Context, clients int, d time.Duration, request func(*conn) error) (s sample, err error) {
	err = withConns(ctx, c.server, clients, func(conns <-chan *conn) (err error) {
		var inTime atomic.Int64
		deadline := time.Now().Add(d)
		s, err = runAndCharge(c.pid, clients, func() ([]time.Duration, error) {
			client := <-conns
			client.waitsForDisks = c.waits
			return during(d, func() error {
				err := request(client)
				if time.Now().Before(deadline) {
					inTime.Add(1)
				}
				return err
			})
		})
		if c.waits {
			s.opsPerSecond = float64(inTime.Load()) / d.Seconds()
		}
		return err
	})
	return s, err
}
