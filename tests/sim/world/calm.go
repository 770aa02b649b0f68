package world

// Needless elections cost clients so little that no program notices them. So the checkers in this
// file look at the leader itself: before the faults, and when all is over.

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
)

// quietTime is longer than a leader waits before any move that it makes by choice.
const quietTime = 15 * time.Second

// preferZone is a trial. It most often prefers the zone with the most voters, so that the leader
// has a neighbor. The preference stays. It reports whether the run can go on.
func (w *world) preferZone() bool {
	if !w.plan.trials.preferZone || w.plan.voters < 3 {
		return true
	}
	leader := w.awaitRest("a zone is preferred")
	if leader == nil {
		return false
	}
	zone := w.machines[rand.IntN(w.plan.voters)].zone()
	if voters := w.votersOf(leader); rand.IntN(4) > 0 {
		for _, m := range w.machines {
			if w.votesIn(m.zone(), voters) > w.votesIn(zone, voters) {
				zone = m.zone()
			}
		}
	}
	w.note("", "PHASE preferred zone %s", zone)
	w.send(leader, "RAFTCASK", "PREFER", zone)
	return w.checkCalm()
}

func (w *world) votesIn(zone string, voters nodes) (n int) {
	for _, m := range w.machines {
		if m.zone() == zone && voters&m.only() != 0 {
			n++
		}
	}
	return n
}

// checkCalm waits until the preferred zone leads, if there is one. Then the leader must stay. It
// reports whether the run can go on.
func (w *world) checkCalm() bool {
	began := time.Now()
	var leader *machine
	var zone string
	err := poll(healTime, func() error {
		if leader = w.leader(); leader == nil {
			return errors.New("nobody leads")
		}
		if zone = leader.preferredZone(); zone != "" && zone != leader.zone() && w.votesIn(zone, w.votersOf(leader)) > 0 {
			return fmt.Errorf("%s leads in zone %s, and zone %s is preferred", leader.name, leader.zone(), zone)
		}
		return nil
	})
	if (zone != "" || err != nil) && w.objects(zoneLeads, err != nil, w.disturbedSince(began)) {
		w.violate(zoneLeads, "", "after %v without a fault: %v", healTime, err)
	}
	if err != nil {
		return !w.hasFailed()
	}
	time.Sleep(time.Second) // until the sample has the leader's term and voters
	began, term, voters := time.Now(), w.progress.term.Load(), w.votersOf(leader)
	time.Sleep(quietTime)
	votesMove := w.leader() != nil && w.votersOf(w.leader()) != voters
	if w.objects(staysCalm, w.progress.term.Load() != term, votesMove || w.disturbedSince(began)) {
		w.violate(staysCalm, "", "%s led in term %d, and without any fault there is term %d now", leader.name, term, w.progress.term.Load())
	}
	return true
}

// disturbedSince reports whether packets are late, a disk may have damage, or there was a fault.
func (w *world) disturbedSince(t time.Time) bool {
	return w.plan.hiccups > 0 || slices.ContainsFunc(w.machines, func(m *machine) bool { return !m.isSound() }) ||
		slices.ContainsFunc(w.samplesSince(t), func(s sample) bool { return s.faulty != 0 || s.began > 0 })
}

func (m *machine) preferredZone() string {
	if p := m.process.Load(); p != nil && p.node() != nil {
		return p.node().Group().PreferredZone()
	}
	return ""
}
