package world

// A leader that confirms a read with too few voters gives a stale answer only if the others elect
// and write before it steps down. Few runs would meet that. So the checker objects to any answer
// from a group without a majority, stale or not.

import (
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"
)

var randomGroups = fault{name: "split into groups", voters: 3, spreads: true, strike: splitIntoGroups}

// readLeaseTime is longer than a leader may answer alone with --read-lease.
const readLeaseTime = 500 * time.Millisecond

// splitIntoGroups drops or rejects all traffic between groups of nodes. Clients reach all nodes.
func splitIntoGroups(m *machine) func() {
	w := m.w
	groups, sever := w.someGroups(), pick(w.net.Cut, w.net.Cut, w.net.Refuse)
	if leader := w.leader(); leader != nil && !oneIn(4) {
		m = leader
	}
	reader := &plain{net: w.desk, addr: m.at(respPort)}
	for range rand.IntN(4) { // a node takes shortcuts after a recent read
		reader.exchange(canaryLimit, someRead(m)...)
	}
	var healed atomic.Bool
	heals := []func(){func() { healed.Store(true) }}
	for _, from := range w.machines {
		group := groups[slices.IndexFunc(groups, func(g nodes) bool { return g&from.only() != 0 })]
		for _, to := range w.machines {
			if group&to.only() == 0 {
				heals = append(heals, sever(from.addr, to.addr))
			}
		}
		heals = append(heals, from.mark(fault{}))
	}
	for _, group := range groups {
		w.samples.began.Add(1)
		w.note("", "a group has %s", w.names(group))
		if group&m.only() != 0 {
			go m.readInGroup(reader, group, &healed)
		}
	}
	return all(heals...)
}

// someGroups returns up to three groups. Most often, the leader is in the largest minority.
func (w *world) someGroups() []nodes {
	groups, leader := make([]nodes, pick(2, 2, 3)), w.leader()
	aimed := leader != nil && !oneIn(3)
	if aimed {
		groups[0] = leader.only()
	}
	for _, i := range rand.Perm(len(w.machines)) {
		switch node := w.machines[i].only(); {
		case !aimed:
			groups[rand.IntN(len(groups))] |= node
		case node == leader.only() || w.isMinority(groups[0]|node):
			groups[0] |= node
		default:
			groups[1+rand.IntN(len(groups)-1)] |= node
		}
	}
	return slices.DeleteFunc(groups, func(group nodes) bool { return group == 0 })
}

// isMinority reports whether the machines outside of the set have at least half of the votes, in
// the view of each node.
func (w *world) isMinority(set nodes) bool {
	return !slices.ContainsFunc(w.machines, func(m *machine) bool {
		outside, voters := m.votesOf(^set)
		return 2*outside < voters
	})
}

func someRead(m *machine) []string {
	key := "witness/" + m.name
	return pick([]string{"GET", key}, []string{"GET", key}, []string{"MGET", key, "nothing"}, []string{"DBSIZE"},
		[]string{"EVAL_RO", "return redis.call('GET', KEYS[1])", "1", key})
}

// readInGroup reads at the machine until the partition ends, if its group is a minority.
func (m *machine) readInGroup(reader *plain, group nodes, healed *atomic.Bool) {
	defer reader.close()
	w, began := m.w, time.Now()
	if w.plan.readLease {
		time.Sleep(readLeaseTime)
	}
	for ; !healed.Load() && w.isMinority(group); time.Sleep(upTo(time.Since(began) + time.Millisecond)) {
		args := someRead(m)
		read := reader.exchange(w.plan.writeLimit(), args...)
		if !read.ok() || healed.Load() {
			w.checked(minorityWaits)
			continue
		}
		time.Sleep(time.Second) // the simulation learns of new voters only at its next look
		if w.checks(minorityWaits, w.newVoters.since(began.Add(-time.Second))) {
			w.violate(minorityWaits, "", "%s has answered %q with %v, although it could reach only %s", m.name, args, read, w.names(group))
		}
		return
	}
}
