package main

import (
	"context"
	"fmt"
	"io"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/raftcask/raftcask/bench/internal/machine"
	"github.com/raftcask/raftcask/bench/internal/program"
	"github.com/raftcask/raftcask/internal/rig"
)

// report collects the results. Each part writes only its own.
type report struct {
	*options
	head, versions, beforeVersion string
	cells                         []*cell
	costs                         costs
	returns                       returns

	mu     sync.Mutex
	failed []error
}

func newReport(ctx context.Context, o *options) *report {
	m := machine.Describe(ctx, o.Dir)
	for _, path := range []string{o.Bin, o.before, o.Out, o.Dir} {
		if filepath.IsAbs(path) { // it would mean nothing on another machine
			m.Command = strings.ReplaceAll(m.Command, path, filepath.Base(path))
		}
	}
	r := &report{options: o, cells: o.cells()}
	r.head = fmt.Sprintf("%v\n- `%s` as the [checklist](../../docs/production.md) says: TLS, restricted users, and no setting about jobs.\n"+
		"- `%s`, with TLS, the same users, two replicas and `appendfsync everysec`.\n",
		m, machine.Output(ctx, o.Bin, "version"), outputIn13(ctx, "redis-server --version"))
	r.beforeVersion = machine.Output(ctx, o.before, "version")
	for _, l := range libraries {
		r.versions += fmt.Sprintf("- %s %s. Connections that pop: %d. Backlog before a failure: %d jobs. Otherwise one job every %v.\n",
			l.name, outputIn13(ctx, l.version), l.connections, l.backlog, l.trickle)
	}
	return r
}

// outputIn13 returns what a command line prints in Debian 13.
func outputIn13(ctx context.Context, line string) string {
	command := rig.Debian13("sh", "-c", line)
	return machine.Output(ctx, command[0], command[1:]...)
}

// costHeading divides the page into its halves.
const costHeading = "\n## Cost\n"

// markdown returns the page. A half that was not chosen is taken from the earlier page.
func (r *report) markdown(earlier string) string {
	failures, cost, _ := strings.Cut(earlier, costHeading)
	if r.measuresFailures() {
		failures = r.failuresHalf()
	}
	if r.only.MatchString("cost") {
		cost = r.costHalf()
	}
	if cost == "" {
		return failures
	}
	return failures + costHeading + cost
}

func (r *report) failuresHalf() string {
	w := new(strings.Builder)
	fmt.Fprintf(w, "# Jobs in a failover\n\n%s%s", r.head, r.versions)
	r.writeFailed(w, false)
	r.writeTargets(w)
	if len(r.cells) > 0 {
		r.writeLibraries(w)
		r.writeRedisWins(w)
		r.writeDeploys(w)
	}
	r.writeReturns(w)
	return w.String()
}

// writeFailed names the broken parts of one half.
func (r *report) writeFailed(w io.Writer, ofCost bool) {
	for _, err := range r.failed {
		text := strings.ReplaceAll(err.Error(), r.Dir+"/", "")
		line, _, _ := strings.Cut(text, "\n")
		if strings.HasPrefix(line, "cost:") == ofCost {
			fmt.Fprintf(w, "- **Failed:** %s\n", line)
		}
	}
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

// throughSentinels returns the count of one cell on the route that all systems have.
func (r *report) throughSentinels(library int, s system, f fault) count {
	for _, c := range r.cells {
		if c.system == s && c.fault == f && c.route == viaSentinels {
			return c.counts[library]
		}
	}
	return count{}
}

func (r *report) writeTargets(w io.Writer) {
	fmt.Fprint(w, "\n| raftcask | measured | target |\n|---|---:|---|\n")
	for i, l := range libraries {
		if c := r.total(i, raftcask, storeFaults...); len(c.pauses) > 0 {
			faults := len(c.lost) + len(c.wrong) + len(c.hung)
			verdict := program.Verdict(faults == 0)
			if faults == 0 && len(c.pauses) < 50 {
				verdict = "too few failures"
			}
			fmt.Fprintf(w, "| jobs lost / wrong outcomes / hung callers, %s | **%d / %d / %d** in %d failures | 0 in 50: %s |\n",
				l.name, len(c.lost), len(c.wrong), len(c.hung), len(c.pauses), verdict)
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
		c := r.throughSentinels(i, raftcask, kill)
		repeats(l.name+" with its own retries", c.twice, l.connections, len(c.pauses))
	}
	if delays := r.returns.delays; len(delays) > 0 {
		fmt.Fprintf(w, "| time from the kill until a job returns | **%.1f to %.1f s** | 10 s: %s |\n", slices.Min(delays).Seconds(),
			slices.Max(delays).Seconds(), program.Verdict(slices.Max(delays) <= 10*time.Second && r.returns.lost == 0))
	}
}

const method = `
## Real libraries

- The libraries share one store. They run the [manual's settings](../../docs/queues.md#settings), through Sentinels or through the
  [manual's HAProxy](../../docs/clients.md#load-balancer-haproxy). They, Redis and HAProxy are those of Debian 13. Each worker of RQ has one queue.
- A supervisor restarts workers that exit, or that run no job for %v. Up to %d stores run side by side.
- Each server, the proxy, the producers and the workers have a network namespace on this machine. The round trip between servers is %v.
- Jobs are plain, scheduled, or fail once and are retried. Sidekiq polls for them every 0.2 s, and has a backlog of due jobs at each failure.
  Celery also runs chains, groups, chords and beat, and its producer waits for all results. RQ also runs jobs with one or two dependencies.
- A job takes 10 to 30 ms. When the master fails, the workers have a backlog, and the producers add up to as much again each second. Then
  they slow down, and a pause that is shorter than their interval does not show. Faster producers would lose more jobs on a Redis that is cut off.
- A fault strikes the master, or behind HAProxy the master and a follower in turn. A killed master starts again when it has a successor.
  The shorter freeze lasts %v longer than a timeout of the libraries: those of 5, 15, 3 and 8 s in turn.
- In a cut, the workers stay with the majority, and producers that use Sentinels stay with the master. A rolling restart sends SIGTERM to each
  server, to the master last, and starts it again at once.
- Redis has three Sentinels with ` + "`down-after-milliseconds 3000`" + `, which are never killed or frozen. A shorter timeout would shorten
  its pauses, and ` + "`min-replicas-to-write`" + ` would limit its losses in a cut.
- Only acknowledged jobs count. A plain job is *late* if it finishes more than %v after a younger one, as a job does that has returned.
  A job is *parked* if it is still in the store, and waits for Celery's visibility timeout of an hour. Repeats after that time are not counted.
- An outcome is *wrong* if a job has run, and its library has stored another state or result, or has called its error handler. So it is if RQ
  has kept a note that would later fail the job, and if a chord has sent its callback twice, or with the wrong results.
- A caller has *hung* if an enqueue or a wait for a result has not ended after %v, or if beat has stopped.
- A *pause* is the longest time in a failure in which no job finishes.
- The systems meet different numbers of failures.
`

func (r *report) writeLibraries(w io.Writer) {
	fmt.Fprintf(w, method, stalledAfter, r.parallel, trip, overrun, lateAfter, hungAfter)
	row := func(title, through string, s system, c count) {
		if len(c.pauses) > 0 {
			fmt.Fprintf(w, "| %s | %s | %s | %d | %d | **%d** | **%d** | **%d** | %d | %d | %d | %.1f s | %.1f s | %d | %d |\n", title, through, s.title, len(c.pauses),
				c.jobs, len(c.lost), len(c.wrong), len(c.hung), c.late, c.parked, c.twice, median(c.pauses).Seconds(), slices.Max(c.pauses).Seconds(), c.refused, c.restarts)
		}
	}
	for i, l := range libraries {
		fmt.Fprintf(w, "\n### %s\n\n| fault | through | system | failures | jobs | never ran | wrong outcome | hung | late | parked | ran twice "+
			"| pause, median | longest | failed enqueues | restarts of workers |\n|---|---|---|%s\n", l.name, strings.Repeat("---:|", 12))
		for _, c := range r.cells {
			if c.fault != deploy {
				row(c.fault.title, c.route.title, c.system, c.counts[i])
			}
		}
		for _, s := range drillSystems {
			row("**all**", "", s, r.total(i, s, storeFaults...))
		}
	}
}

func (r *report) writeRedisWins(w io.Writer) {
	var rows string
	for i, l := range libraries {
		for _, f := range storeFaults {
			ours, theirs := r.throughSentinels(i, raftcask, f), r.throughSentinels(i, sentinel, f)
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
			mean("wrong outcome", len(theirs.wrong), len(ours.wrong))
			mean("hung", len(theirs.hung), len(ours.hung))
			mean("late", theirs.late, ours.late)
			mean("parked", theirs.parked, ours.parked)
			mean("ran twice", theirs.twice, ours.twice)
			mean("failed enqueues", theirs.refused, ours.refused)
			mean("restarts of workers", theirs.restarts, ours.restarts)
			compare("median pause, s", median(theirs.pauses).Seconds(), median(ours.pauses).Seconds(), l.trickle.Seconds())
		}
	}
	if rows != "" {
		fmt.Fprint(w, "\n### Where Redis does better\n\n| library | fault, through Sentinels | for each failure | Redis | raftcask |\n|---|---|---|---:|---:|\n", rows)
	}
}

func (r *report) writeDeploys(w io.Writer) {
	var rows string
	for i, l := range libraries {
		for _, cell := range r.cells {
			if c := cell.counts[i]; cell.fault == deploy && len(c.pauses) > 0 {
				rows += fmt.Sprintf("| %s | %s | %s | %d | %d | **%d** | **%d** | %d | %d |\n",
					l.name, cell.route.title, cell.system.title, len(c.pauses), c.jobs, len(c.lost), len(c.wrong), c.parked, c.twice)
			}
		}
	}
	if rows != "" {
		fmt.Fprint(w, "\n## Deploys\n\nAll workers get SIGTERM while they have a backlog, and start again when they have ended. The store stays healthy.\n\n"+
			"| library | through | system | deploys | jobs | never ran | wrong outcome | parked | ran twice |\n|---|---|---|---:|---:|---:|---:|---:|---:|\n", rows)
	}
}

func (r *report) writeReturns(w io.Writer) {
	if r.returns.kills > 0 {
		fmt.Fprintf(w, "\n## Returned jobs\n\n%d plain clients pop without a pause at the leader, on loopback. In %d kills of the leader, %d jobs "+
			"returned to the queue,\n%d arrived twice, and %d did not arrive within %v.\n",
			plainClients, r.returns.kills, len(r.returns.delays), r.returns.twice, r.returns.lost, aftermath)
	}
}

const costMethod = `
%d plain clients work at the master, on loopback. A job has %d bytes. The systems take turns in %d rounds of %v, on %d sets of new clusters.
A ratio is the median of the ratios of the rounds, with its 95 %% confidence interval. A target inside that interval is *within the noise*.
Redis answers before it syncs or replicates. Rates depend on the machine's other load far more than processor times do.

| work | system | a second | processor time of three servers, µs | raftcask, × that time | target |
|---|---|---:|---:|---:|---|
`

func (r *report) costHalf() string {
	w := new(strings.Builder)
	fmt.Fprintf(w, "\n%s- The earlier release is `%s`, with the same settings.\n", r.head, r.beforeVersion)
	r.writeFailed(w, true)
	if r.costs == nil {
		return w.String()
	}
	fmt.Fprintf(w, costMethod, plainClients, jobBytes, r.rounds*generations, roundLength, generations)
	for _, work := range workloads {
		ours := r.costs[costKey{work.title, raftcask}]
		fmt.Fprintf(w, "| %s | %s | %.0f | %.0f | | |\n", work.title, raftcask.title, median(ours.rates), median(ours.micros))
		for _, s := range work.systems[1:] {
			theirs := r.costs[costKey{work.title, s}]
			times := ratioOf(ours.micros, theirs.micros)
			var target string
			if s == before && work.target > 0 {
				target = fmt.Sprintf("%.2f: %s", work.target, times.verdict(work.target))
			}
			fmt.Fprintf(w, "| | %s | %.0f | %.0f | **%.2f** (%.2f to %.2f) | %s |\n",
				s.title, median(theirs.rates), median(theirs.micros), times.median, times.low, times.high, target)
		}
	}
	return w.String()
}

// ratio is a median with its 95 % confidence interval.
type ratio struct{ median, low, high float64 }

// ratioOf compares two systems round by round.
func ratioOf(a, b []float64) ratio {
	ratios := make([]float64, len(a))
	for i := range a {
		ratios[i] = a[i] / b[i]
	}
	slices.Sort(ratios)
	// The number of rounds below the true median is binomial, with a standard deviation of √n / 2.
	n := float64(len(ratios))
	outside := max(int((n-1.96*math.Sqrt(n))/2)-1, 0)
	return ratio{median(ratios), ratios[outside], ratios[len(ratios)-1-outside]}
}

func (r ratio) verdict(limit float64) string {
	if r.low <= limit && limit < r.high {
		return "within the noise"
	}
	return program.Verdict(r.high <= limit)
}

func median[T float64 | time.Duration](values []T) T {
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}
