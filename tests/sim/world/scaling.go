package world

// Many clusters begin as one node, and grow when they have data and clients. A run creates all its
// members first, so the operator scales the cluster down to one node, and then up again. Traffic
// and faults go on meanwhile.

import (
	"math/bits"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

var scaling = command{name: "scale down to one node, and up again", exclusive: true, do: (*world).scaleDownAndUp}

// mayScale reports whether the plan has voters to remove, and whether one voter is enough for its
// faults: most clocks must be right.
func (p *plan) mayScale() bool {
	return p.voters >= 3 && !slices.ContainsFunc(p.faults, func(f fault) bool { return f.name == wrongClock })
}

// scaleDownAndUp returns when the cluster has its voters again. If that never happens, the wait for
// world.membership fails the run.
func (w *world) scaleDownAndUp() bool {
	last := w.machines[rand.IntN(w.plan.voters+w.plan.standbys)]
	if !last.isSound() { // it will have the only copy
		return false
	}
	removed, alone := w.scaleDownTo(last)
	time.Sleep(upTo(10 * time.Second))

	var joining sync.WaitGroup
	for _, m := range removed {
		joining.Go(func() { w.readmit(m) })
		time.Sleep(upTo(4 * time.Second >> rand.IntN(8)))
	}
	joining.Wait()
	for bits.OnesCount16(uint16(w.votersOf(last))) < w.plan.fewestVoters() {
		w.note("operator", "waits for more voters than %s", w.names(w.votersOf(last)))
		time.Sleep(time.Second)
	}
	if alone {
		w.reach(grewFromOne)
	}
	return alone
}

// scaleDownTo removes the other nodes one at a time. It gives up if a fault prevents a removal,
// which may still take effect. So that node counts as removed too.
func (w *world) scaleDownTo(last *machine) (removed []*machine, alone bool) {
	for _, i := range rand.Perm(len(w.machines)) {
		m := w.machines[i]
		if m == last {
			continue
		}
		m.leaving.Store(true)
		removed = append(removed, m)
		// A name would be refused if the node has just replaced another one of that name.
		done := w.untilDone(10*time.Second, last, "RAFTCASK", "REMOVE", m.nodeID())
		if !done {
			return removed, false
		}
	}
	return removed, true
}
