package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/raftcask/raftcask/bench/internal/machine"
	"github.com/raftcask/raftcask/bench/internal/program"
)

// report collects the results. Each part writes only its own.
type report struct {
	*options
	head    string
	cells   []*cell
	costs   map[system]cost
	returns returns

	mu     sync.Mutex
	failed []error
}

func newReport(ctx context.Context, o *options) *report {
	head := fmt.Sprintf("%v\n- `%s`, with and without `--redeliver '%s'`. The earlier release is `%s`.\n"+
		"- `%s`, with two replicas and `appendfsync everysec`.\n",
		machine.Describe(ctx, o.Dir), machine.Output(ctx, o.Bin, "version"), patterns,
		machine.Output(ctx, o.before, "version"), machine.Output(ctx, "redis-server", "--version"))
	for _, l := range libraries {
		head += fmt.Sprintf("- %s %s. Connections that pop: %d. Backlog before a failure: %d jobs. Otherwise one job every %v.\n",
			l.name, machine.Output(ctx, "sh", "-c", l.version), l.connections, l.backlog, l.trickle)
	}
	return &report{options: o, head: head, cells: o.cells()}
}

func (r *report) markdown() string {
	w := new(strings.Builder)
	fmt.Fprintf(w, "# Jobs in a failover\n\n%s", r.head)
	for _, err := range r.failed {
		line, _, _ := strings.Cut(err.Error(), "\n")
		fmt.Fprintf(w, "- **Failed:** %s\n", line)
	}
	r.writeTargets(w)
	if len(r.cells) > 0 {
		r.writeLibraries(w)
		r.writeRedisWins(w)
	}
	r.writePlain(w)
	return w.String()
}

// total adds up the cells of a library on a system, for some faults.
func (r *report) total(library int, s system, of ...fault) (sum count) {
	for _, c := range r.cells {
		if c.system == s && slices.Contains(of, c.fault) {
			sum.add(c.counts[library])
		}
	}
	return sum
}

func (r *report) writeTargets(w io.Writer) {
	fmt.Fprint(w, "\n| with `--redeliver` | measured | target |\n|---|---:|---|\n")
	for i, l := range libraries {
		if c := r.total(i, redeliver, faults...); len(c.pauses) > 0 {
			verdict := program.Verdict(len(c.lost) == 0)
			if len(c.lost) == 0 && len(c.pauses) < 50 {
				verdict = "too few failures"
			}
			fmt.Fprintf(w, "| jobs lost, %s | **%d** in %d failures | 0 in 50: %s |\n", l.name, len(c.lost), len(c.pauses), verdict)
		}
	}
	repeats := func(name string, twice, connections, kills int) {
		if kills > 0 {
			each := float64(twice) / float64(connections*kills)
			fmt.Fprintf(w, "| jobs repeated for each busy connection and kill, %s | **%.2f** | 1: %s |\n", name, each, program.Verdict(each <= 1))
		}
	}
	repeats("plain clients", r.returns.twice, plainClients, r.returns.kills)
	for i, l := range libraries {
		c := r.total(i, redeliver, kill)
		repeats(l.name+" with its own retries", c.twice, l.connections, len(c.pauses))
	}
	if delays := r.returns.delays; len(delays) > 0 {
		fmt.Fprintf(w, "| time from the kill until a job returns | **%.1f to %.1f s** | 10 s: %s |\n", slices.Min(delays).Seconds(),
			slices.Max(delays).Seconds(), program.Verdict(slices.Max(delays) <= 10*time.Second && r.returns.lost == 0))
	}
	if r.costs != nil {
		used, text := ratio(r.costs[redeliver].micros, r.costs[plain].micros)
		fmt.Fprintf(w, "| processor time for a job, × without it | %s | 1.2: %s |\n", text, program.Verdict(used <= 1.2))
		rate, text := ratio(r.costs[plain].rates, r.costs[before].rates)
		fmt.Fprintf(w, "| rate of jobs without it, × the earlier release | %s | 0.97: %s |\n", text, program.Verdict(rate >= 0.97))
	}
}

const method = `
## Real libraries

- The libraries share one store, and run the [manual's settings](../../docs/queues.md#settings) unchanged. A supervisor restarts workers that
  exit, or that run no job for %v. Up to %d stores run side by side.
- Each server, the producers and the workers have a network namespace on this machine. The round trip is added between the servers only.
- A job takes 10 to 30 ms. When the master fails, the workers have a backlog, and the producers add up to as much again each second. Then
  they slow down, and a pause that is shorter than their interval does not show. Faster producers would lose more jobs on a Redis that is cut off.
- A killed master starts again when it has a successor. A freeze or a cut lasts %v, and the workers stay with the majority. A rolling restart
  sends SIGTERM to each server, to the master last, and starts it again at once.
- Redis has three Sentinels with ` + "`down-after-milliseconds 3000`" + `, which are never killed or frozen. A shorter timeout would shorten
  its pauses, and ` + "`min-replicas-to-write`" + ` would limit its losses in a cut.
- Only acknowledged jobs count. A job is *late* if it finishes more than %v after a younger one, as a job does that has returned.
  It is *an hour late* if Celery keeps it until its visibility timeout. Repeats after that hour are not counted.
- A *pause* is the longest time in a failure in which no job finishes.
- The systems meet different numbers of failures.
`

func (r *report) writeLibraries(w io.Writer) {
	fmt.Fprintf(w, method, stalledAfter, r.parallel, outage, lateAfter)
	row := func(title, trip string, s system, c count) {
		if len(c.pauses) > 0 {
			fmt.Fprintf(w, "| %s | %s | %s | %d | %d | **%d** | %d | %d | %d | %.1f s | %.1f s | %d | %d |\n", title, trip, s.title, len(c.pauses),
				c.jobs, len(c.lost), c.late, c.parked, c.twice, median(c.pauses).Seconds(), slices.Max(c.pauses).Seconds(), c.refused, c.restarts)
		}
	}
	for i, l := range libraries {
		fmt.Fprintf(w, "\n### %s\n\n| the master | round trip | system | failures | jobs | never ran | late | an hour late | ran twice "+
			"| pause, median | longest | failed enqueues | restarts of workers |\n|---|---:|---|%s\n", l.name, strings.Repeat("---:|", 10))
		for _, c := range r.cells {
			row(c.fault.title, fmt.Sprint(c.trip.Milliseconds(), " ms"), c.system, c.counts[i])
		}
		for _, s := range drillSystems {
			row("**all**", "", s, r.total(i, s, faults...))
		}
	}
}

func (r *report) writeRedisWins(w io.Writer) {
	var rows string
	for i, l := range libraries {
		for _, f := range faults {
			ours, theirs := r.total(i, redeliver, f), r.total(i, sentinel, f)
			if len(ours.pauses) == 0 || len(theirs.pauses) == 0 {
				continue
			}
			compare := func(what string, redis, raftcask, margin float64) {
				if redis+margin < raftcask {
					rows += fmt.Sprintf("| %s | %s | %s | %.2f | %.2f |\n", l.name, f.title, what, redis, raftcask)
				}
			}
			mean := func(what string, redis, raftcask int) {
				compare(what, float64(redis)/float64(len(theirs.pauses)), float64(raftcask)/float64(len(ours.pauses)), 0)
			}
			mean("never ran", len(theirs.lost), len(ours.lost))
			mean("late", theirs.late, ours.late)
			mean("an hour late", theirs.parked, ours.parked)
			mean("ran twice", theirs.twice, ours.twice)
			mean("failed enqueues", theirs.refused, ours.refused)
			mean("restarts of workers", theirs.restarts, ours.restarts)
			compare("median pause, s", median(theirs.pauses).Seconds(), median(ours.pauses).Seconds(), l.trickle.Seconds())
		}
	}
	if rows != "" {
		fmt.Fprint(w, "\n### Where Redis does better\n\n| library | the master | for each failure | Redis | with `--redeliver` |\n|---|---|---|---:|---:|\n", rows)
	}
}

func (r *report) writePlain(w io.Writer) {
	if r.returns.kills > 0 {
		fmt.Fprintf(w, "\n## Returned jobs\n\n%d plain clients pop without a pause at the leader, on loopback. In %d kills of the leader, %d jobs "+
			"returned to the queue,\n%d arrived twice, and %d did not arrive within %v.\n",
			plainClients, r.returns.kills, len(r.returns.delays), r.returns.twice, r.returns.lost, aftermath)
	}
	if r.costs == nil {
		return
	}
	fmt.Fprintf(w, "\n## Cost\n\n%d plain clients push and pop jobs of %d bytes at the master, on loopback. The systems take turns, and the median of "+
		"%d rounds of %v counts.\nA ratio is the median of the ratios of the rounds, with their quartiles. Redis answers before it syncs or replicates.\n\n"+
		"| system | jobs/s | processor time of three servers, µs a job |\n|---|---:|---:|\n", plainClients, jobBytes, r.rounds, roundLength)
	for _, s := range costSystems {
		fmt.Fprintf(w, "| %s | %.0f | %.0f |\n", s.title, median(r.costs[s].rates), median(r.costs[s].micros))
	}
}

// ratio compares two systems round by round. It returns the median, also as text with the quartiles.
func ratio(a, b []float64) (float64, string) {
	ratios := make([]float64, len(a))
	for i := range a {
		ratios[i] = a[i] / b[i]
	}
	slices.Sort(ratios)
	return median(ratios), fmt.Sprintf("**%.2f** (%.2f to %.2f)", median(ratios), ratios[len(a)/4], ratios[len(a)*3/4])
}

func median[T float64 | time.Duration](values []T) T {
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}
