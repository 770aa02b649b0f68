package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/raftcask/raftcask/bench/internal/testbed"
)

// measureJobs measures job queues beside one Redis that syncs every write, and beside an earlier
// build if there is one.
func measureJobs(ctx context.Context, o options, w io.Writer) error {
	heading(ctx, o, w, "Jobs beside Redis")
	if err := besideValkey(ctx, o, true, scriptTrials(ctx, o, false, 64), w); err != nil {
		return err
	}
	return inDirectory(o, func(dir string) error {
		list, err := lineUp(ctx, o, dir, redisSystem(ctx, dir, 0))
		if err != nil {
			return err
		}
		describeJobs(o, w, list)

		trials := func(inREADME bool) []trial {
			return slices.Concat(scriptTrials(ctx, o, inREADME, 1, 16, 64), independentTrials(ctx, o), []trial{idleTrial(ctx)})
		}
		if err := runTrials(ctx, o, list, trials(true), "", w); err != nil || o.syncDelay == 0 {
			return err
		}
		if err := testbed.SlowSyncs(testbed.Always(o.syncDelay)); err != nil {
			return err
		}
		return runTrials(ctx, o, list, trials(false), fmt.Sprintf(", each sync %v longer", o.syncDelay), w)
	})
}

func describeJobs(o options, w io.Writer, list []system) {
	describeSystems(w, list)
	fmt.Fprint(w, "- A job is added, taken and finished by three scripts with 13 commands in all. After each round, every job must be finished once, or still wait.\n"+
		"- Independent requests arrive at random, whether or not earlier ones have been answered, at half the rate that the slowest system reaches with 64 clients. "+
		"A latency counts from the planned arrival.\n"+
		aboutIdleWorkers(o)+
		"- Clients connect and log in before a round begins.\n"+
		"- Without slower syncs, the scripts have "+o.plan(true).String()+".\n"+
		"- "+aboutRatios+"\n\n")
	beginTable(w, list)
}

// scriptTrials returns a trial for each number of clients. Each client does one job after another.
func scriptTrials(ctx context.Context, o options, inREADME bool, clients ...int) (trials []trial) {
	for _, n := range clients {
		name := fmt.Sprintf("scripts, %d clients", n)
		if n == 1 {
			name = "scripts, 1 client"
		}
		trials = append(trials, trial{name: name, units: []string{"jobs/s", "leader's µs a job"}, plan: o.plan(inREADME), run: func(c contender, length time.Duration) ([]float64, error) {
			var figures []float64
			err := withQueue(ctx, c.server, func(request func(*conn) error) (err error) {
				figures, err = c.rateAndCost(ctx, n, length, request)
				return err
			})
			return figures, err
		}})
	}
	return trials
}
