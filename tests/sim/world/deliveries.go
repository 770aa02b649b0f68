package world

// Workers take jobs from lists or sorted sets, mostly without any setting. No fault excuses a lost
// job. A job may come again only if the node that gave it out has failed, or that node's links
// have. Slow disks, overload, slow workers, graceful restarts, removals and the death of other
// nodes are no cause.

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/tests/integration/harness"
	"github.com/raftcask/raftcask/tests/internal/workload"
	"github.com/raftcask/raftcask/tests/sim/goruntime"
)

var plainPops = kind{"plain pops", popPlainly}

// exemptKeys is the value of --at-most-once. It has the keys whose checkers allow no element to
// return (waiters.go and once.go), and those of one client in commands.go.
const exemptKeys = workload.ExactQueues + ",awaited/*,once/*,c0.*"

const workersPace = 150 * time.Millisecond

// workers are those of a program or of a trial.
type workers struct {
	*program
	*workload.Workers
	// unconfirmed has as keys the jobs of SDK workers that were killed, or closed amid faults.
	unconfirmed sync.Map
	// stalled is nil, or a leader that needed several slow syncs for one append. To the others its
	// disk hangs, and it cannot follow its successor until the append has ended.
	stalled *machine
}

// popPlainly has pollers of scheduled jobs, workers of RQ 2 and SDK workers, each in half of the
// runs.
func popPlainly(p *program) {
	var started atomic.Pointer[workers]
	var ended atomic.Bool
	p.repeat(time.Second, func() { // after an upgrade, the level comes late
		if started.Load() != nil || ended.Load() {
			return
		}
		w := p.startWorkers()
		if w != nil && p.plan.queues != workload.SortedSets && turns(p.plan.seed).of("pollers", 2) {
			w.StartPollers(p.net.workloadOptions(workersPace), rand.New(rand.NewPCG(rand.Uint64(), 0)))
		}
		if w != nil && turns(p.plan.seed).of("RQ workers", 2) {
			w.StartRQ(p.net.workloadOptions(workersPace), rand.New(rand.NewPCG(rand.Uint64(), 0)))
		}
		started.Store(w)
	})
	if goruntime.Exact() && turns(p.plan.seed).of("SDK workers", 2) {
		for range 2 {
			computer := p.onNewComputer()
			p.repeat(time.Second, func() {
				if w := started.Load(); w != nil && !ended.Load() {
					w.runSDKWorker(computer)
				}
			})
		}
	}
	p.repeat(5*time.Second, func() {
		if w := started.Load(); w != nil && !ended.Load() && p.plan.queues == workload.NamedLists {
			w.popAndLeave()
			time.Sleep(aftermath) // the third reset after the same job would count as its delivery
		}
	})
	p.finals = append(p.finals, func() {
		ended.Store(true)
		started.Load().finish()
	})
}

// startWorkers returns nil if the feature level is still too low for the plan's queues.
func (p *program) startWorkers() *workers {
	if p.plan.queues == workload.SortedSets && !p.isUpgraded.Load() {
		return nil
	}
	name, rng := strings.ReplaceAll(p.name, " ", "-"), rand.New(rand.NewPCG(rand.Uint64(), 0))
	return &workers{program: p, Workers: workload.StartWorkers(name, p.plan.queues, p.net.workloadOptions(workersPace), rng)}
}

// removeBusyNode is a trial, because amid faults another node's failure nearly always excuses a
// repeat. It reports whether the run can go on.
func (w *world) removeBusyNode() bool {
	if !w.plan.trials.removal {
		return true
	}
	if !w.await(comesBack, "all nodes are ready before a removal", w.allReady) {
		return false
	}
	workers := w.newTrial("removal", 0).startWorkers()
	time.Sleep(3*time.Second + upTo(5*time.Second))
	m := w.anyMachine()
	w.note("", "PHASE removal of %s", m.name)
	w.takeOut(m, func() { w.send(w.anyMachine(), "RAFTCASK", "REMOVE", m.name) })
	workers.finish()
	return w.await(comesBack, "all nodes are ready after a removal", w.allReady)
}

// popAndLeave disconnects before its reply comes, or leaves it unread.
func (w *workers) popAndLeave() {
	c := plain{net: w.net, addr: w.anyMachine().at(respPort)}
	defer c.close()
	if c.open(time.Second) == nil {
		pop := w.SomePop(rand.New(rand.NewPCG(rand.Uint64(), 0)))
		w.say("sends %v to %s, and reads no reply", pop, c.addr)
		_, _ = c.conn.Write(harness.Encode(pop...)) // the node may be down
		time.Sleep(upTo(800 * time.Millisecond >> rand.IntN(8)))
	}
}

// finish lets the workers drain the queues, and checks them. It does nothing on nil.
func (w *workers) finish() {
	if w == nil {
		return
	}
	w.StopProducers()
	limit := healTime + w.returnDelay()
	w.awaitWithin(limit, jobArrives, "the workers get all jobs", w.Drained)
	w.awaitWithin(limit, leavesNoRecord, "no job and no record of a delivery is left", w.holdsNoJobs)
	w.Stop()
	for _, arrivals := range w.Arrivals() {
		w.checked(jobArrives)
		if len(arrivals) == 1 {
			w.checked(jobComesOnce)
		} else if w.checks(jobComesOnce, w.mayRepeat(arrivals)) {
			w.object(jobComesOnce, "%s has come again without a cause: %s", arrivals[0].Job, w.describe(arrivals))
		}
	}
}

// mayRepeat reports whether the arrivals of one job have a cause.
func (w *workers) mayRepeat(arrivals []workload.Arrival) bool {
	last := arrivals[len(arrivals)-1]
	if _, unconfirmed := w.unconfirmed.Load(last.Job); unconfirmed {
		return true
	}
	if poll, polled := w.PollOf(last.Job); polled {
		if poll.Push == harness.Unknown || w.failed(poll.Node, poll.Sent, last.Answered) {
			return true
		}
	}
	return !workload.Unexplained(arrivals, func(node int, from, to time.Time) bool {
		return node != anyNode && w.machines[node] == w.stalled || w.failed(node, from, to)
	})
}

// returnDelay is the most that slow disks add to the return of a job. The leader counts the age
// of a job in sweeps, and each sweep may wait for commits.
func (w *world) returnDelay() time.Duration {
	const sweeps, commitsPerSweep, syncsPerCommit = 12, 2, 2
	var slowest time.Duration
	for _, m := range w.machines {
		slowest = max(slowest, time.Duration(m.drive.slow.Load()))
	}
	return sweeps * commitsPerSweep * syncsPerCommit * slowest
}

func (w *workers) describe(arrivals []workload.Arrival) string {
	var parts []string
	if poll, polled := w.PollOf(arrivals[0].Job); polled {
		parts = append(parts, fmt.Sprintf("polled at %s at %.3f s", w.machines[poll.Node].name, poll.Sent.Sub(w.begin).Seconds()))
	}
	for _, a := range arrivals {
		node := "the SDK's node"
		if a.Node != anyNode {
			node = w.machines[a.Node].name
		}
		parts = append(parts, fmt.Sprintf("%s at %s from %.3f to %.3f s", a.Pop, node, a.Sent.Sub(w.begin).Seconds(), a.Answered.Sub(w.begin).Seconds()))
	}
	return strings.Join(parts, "; ")
}

// holdsNoJobs looks into the leader's store. Other checkers compare the replicas.
func (w *workers) holdsNoJobs() (left error) {
	store := w.leadersStore()
	if store == nil {
		return errors.New("nobody leads")
	}
	look := func(key []byte, _ engine.Item) {
		if strings.HasPrefix(string(key), keyspace.Deliveries) || strings.HasPrefix(string(key), w.Namespace()) {
			left = fmt.Errorf("the leader has %q", key)
		}
	}
	for cursor := store.ScanKeys(0, 1000, look); cursor != 0; {
		cursor = store.ScanKeys(cursor, 1000, look)
	}
	return left
}

// reconnectTime is how long a node may need to reach the leader again after a fault.
const reconnectTime = 2 * time.Second

// failed reports whether a node may have been unable to confirm or renew a delivery.
func (w *world) failed(node int, from, to time.Time) bool {
	own := allNodes
	if node != anyNode {
		own = w.machines[node].only()
	}
	samples := w.samplesSince(from.Add(-reconnectTime))
	if i := slices.IndexFunc(samples, func(s sample) bool { return s.at.After(to) }); i >= 0 {
		samples = samples[:i]
	}
	var failing, stopping nodes
	for _, s := range samples {
		failing, stopping = failing|s.failing, stopping|s.stopping
	}
	// A graceful stop or a removal cannot wait for a cluster that another node's failure holds up.
	return failing&own != 0 || stopping&own != 0 && failing != 0
}

// noteFailure adds the machine to a sample.
func (m *machine) noteFailure(s *sample) {
	if m.faultCounts.failures.Load() > 0 || m.faultCounts.dropped.since(s.at.Add(-tickTime)) || !m.isSound() {
		s.failing |= m.only()
	}
	if p := m.process.Load(); p != nil && p.ctx.Err() != nil || m.faultCounts.stopped.since(s.at.Add(-tickTime)) || m.leaving.Load() {
		s.stopping |= m.only()
	}
}
