package world

// A rolling restart waits until all nodes are ready. A machine's shutdown, the eviction of a pod and
// "docker compose stop" do not: their SIGTERM comes at any time, and the node may stay down.

import (
	"slices"
	"sync"
	"time"
)

// stopTimeout is the default of --stop-timeout.
const stopTimeout = 10 * time.Second

var (
	shutdown           = fault{name: "shut down", mild: true, strike: (*machine).shutDown}
	shutdownEverywhere = fault{name: "shut down everywhere", spreads: true, strike: shutDownEverywhere}
)

func shutDownEverywhere(m *machine) func() {
	return all(m.shutDown(), m.toOthers(func(other *machine) func() {
		m.w.samples.began.Add(1)
		up := all(other.mark(fault{}), other.shutDown())
		return func() { time.AfterFunc(upTo(3*time.Second), up) }
	}))
}

// shutDown sends SIGTERM. The node starts again after it has ended and up was called.
func (m *machine) shutDown() (up func()) {
	m.holds.Add(1)
	if p := m.process.Load(); p != nil && p.ctx.Err() == nil {
		degraded := m.w.isDegraded()
		if degraded {
			m.w.reach(stoppedDegraded)
		}
		// Without a working leader, the node cannot confirm its last deliveries.
		unmark := m.mark(fault{mild: !degraded})
		p.stop()
		go func() {
			defer unmark()
			p.awaitExit(degraded)
		}()
	}
	return sync.OnceFunc(func() { m.holds.Add(-1) })
}

// isDegraded reports whether a fault is active, or a node stops or does not serve.
func (w *world) isDegraded() bool {
	return len(w.active()) > 0 || slices.ContainsFunc(w.machines, func(m *machine) bool {
		p := m.process.Load()
		return p == nil || p.ctx.Err() != nil || !m.canary.serves(w.plan.writeLimit())
	})
}

// awaitExit ends a node that has not stopped within --stop-timeout, as "raftcask serve" does. A
// stop may take that long only if another fault or a client holds it up.
func (p *process) awaitExit(degraded bool) {
	began := time.Now()
	for !p.dead.Load() && time.Since(began) < stopTimeout {
		time.Sleep(tickTime)
	}
	w, faults, paused := p.w, 0, false
	for _, s := range w.samplesSince(began) {
		faults, paused = faults+s.began, paused || s.paused
	}
	heldUp := degraded || faults > 1 || paused || w.plan.hiccups > 0 || w.plan.hasLoad() || w.causes.leaving.since(began)
	if w.objects(stopsInTime, !p.dead.Load(), heldUp) {
		w.violate(stopsInTime, "", "%s has not stopped within %v of SIGTERM", p.name, stopTimeout)
	}
	p.end(false)
}
