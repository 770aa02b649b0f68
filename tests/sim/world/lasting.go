package world

// Faults that end by themselves hide programs that are stuck, because the next fault shakes them
// loose. So many runs have a phase in which a majority is healthy, and all other faults stay.

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
)

// serveTime is how long a node of a healthy majority may be without an acknowledged write.
const serveTime = 20 * time.Second

// leaveFaults runs the phase of lasting faults, and then ends all faults. From here on, the
// operator changes no members and restarts nothing. It reports whether the run can go on.
func (w *world) leaveFaults(rng *rand.Rand) bool {
	if !try(w.membership) {
		w.healAll()
		if !w.await(comesBack, "the operator's work ends", func() error {
			if !try(w.membership) {
				return errors.New("it goes on")
			}
			return nil
		}) {
			return false
		}
	}
	if w.plan.lastingTime == 0 {
		w.healAll()
		return true
	}
	healthy := w.chooseMajority(rng)
	w.note("", "PHASE lasting faults; healthy: %s", w.names(healthy))
	for _, a := range w.active() {
		if a.timer.Stop(); a.spreads || healthy&a.on.only() != 0 {
			a.heal()
		}
	}
	lasting := slices.DeleteFunc(slices.Clone(w.plan.faults), func(f fault) bool { return f.spreads })
	for _, m := range w.machines {
		if len(lasting) > 0 && healthy&m.only() == 0 && m.faultCounts.faults.Load() == 0 {
			time.Sleep(6 * time.Second)
			w.inject(oneOf(rng, lasting...), m, 0)
		}
	}
	for range w.plan.lastingTime / serveTime {
		var before []int64
		for _, m := range w.machines {
			before = append(before, m.canary.acked.Load())
		}
		time.Sleep(serveTime)
		for _, m := range w.machines {
			// A node that alone cannot reach the leader deposes nobody. Its clients must move on.
			if healthy&m.only() != 0 && w.checks(majorityServes, m.faultCounts.faults.Load() > 0 || !w.isMajority(healthy)) && m.canary.acked.Load() == before[m.index] {
				w.violate(majorityServes, "", "%s has acknowledged no write for %v, although %s are healthy", m.name, serveTime, w.names(healthy))
			}
		}
	}
	w.note("", "PHASE healing")
	w.healAll()
	return true
}

func (w *world) healAll() {
	for _, a := range w.active() {
		a.heal()
	}
}

// chooseMajority returns a random majority of the voters.
func (w *world) chooseMajority(rng *rand.Rand) (chosen nodes) {
	order := rng.Perm(len(w.machines))
	chosen = allNodes >> (16 - len(order))
	for _, i := range order {
		if less := chosen &^ w.machines[i].only(); w.isMajority(less) {
			chosen = less
		}
	}
	return chosen
}

// isMajority reports whether the set is a majority of the voters, in the view of each node.
func (w *world) isMajority(set nodes) bool {
	return !slices.ContainsFunc(w.machines, func(m *machine) bool {
		in, voters := m.votesOf(set)
		return voters > 0 && in <= voters/2
	})
}

// votesOf counts the voters in a set and all voters, in the view of the machine's node.
func (m *machine) votesOf(set nodes) (in, voters int) {
	var ids []string
	m.locked(func() { ids = m.voters })
	for _, other := range m.w.machines {
		if set&other.only() != 0 && slices.Contains(ids, other.nodeID()) {
			in++
		}
	}
	return in, len(ids)
}

func (w *world) names(set nodes) (names []string) {
	for _, m := range w.machines {
		if set&m.only() != 0 {
			names = append(names, m.name)
		}
	}
	return names
}

// loseLeaders kills one leader after the other, in the middle of elections, transfers and changes
// of the voters. While it is down, the others must go on.
func (w *world) loseLeaders(times int) bool {
	if w.plan.voters < 3 {
		return true
	}
	w.note("", "PHASE lost leaders")
	for range times {
		// The last leader must be back. Otherwise destabilize could leave it one vote of three.
		if !w.await(comesBack, "the cluster can lose a node", func() error { return errors.Join(w.allReady(), w.canLoseOne()) }) {
			return false
		}
		calm := w.destabilize()
		m := w.leader()
		if m == nil {
			m = w.anyMachine()
		}
		w.inject(faults[0], m, 0)
		calm()
		other := m.other()
		goal := other.canary.acked.Load() + 3
		served := w.await(majorityServes, "writes without "+m.name, func() error {
			if other.canary.acked.Load() < goal {
				return fmt.Errorf("%s acknowledges none", other.name)
			}
			return nil
		})
		if w.healAll(); !served {
			return false
		}
	}
	return w.await(comesBack, "all nodes are ready after the last lost leader", w.allReady)
}

// destabilize does, for three seconds at most, what can lead to another leader or to other voters.
// The returned function ends the cuts of the network.
func (w *world) destabilize() (calm func()) {
	var heals []func()
	voters := rand.IntN(2) == 0
	for end := time.Now().Add(upTo(3 * time.Second)); time.Now().Before(end); time.Sleep(upTo(300 * time.Millisecond)) {
		a := w.anyMachine()
		if leader := w.leader(); leader != nil && rand.IntN(2) == 0 {
			a = leader
		}
		b := a.other()
		w.samples.began.Add(1)
		switch kind := rand.IntN(6); {
		case kind < 3:
			w.note("", "FAULT %s cannot reach %s", a.name, b.name)
			heals = append(heals, w.net.Cut(a.addr, b.addr), a.mark(fault{}))
		case kind == 3:
			go w.transfer()
		case kind == 4:
			id := b.nodeID()
			a.inside(func(g groupHooks) { g.TellToLead(id) })
		case voters:
			w.changeVote(b)
		}
	}
	return all(heals...)
}
