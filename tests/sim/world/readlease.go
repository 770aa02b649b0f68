package world

// A read lease that outlasts its promises gives a stale read only if an election, a write and a
// read all fit into the difference. No run would meet that. So the checker compares the times
// themselves.

import (
	"slices"
	"time"
)

// leaseWatch is what the checker has last seen at a node.
type leaseWatch struct {
	voters  []string
	changed time.Time
}

// checkReadLease objects if the node has a read lease, and a majority would be free to elect
// another leader before its end, even on clocks that are a tenth faster.
func (p *process) checkReadLease(g groupHooks, watch *leaseWatch) {
	if !p.w.plan.readLease || p.w.over.Load() {
		return
	}
	if voters := g.Voters(); !slices.Equal(voters, watch.voters) {
		watch.voters, watch.changed = voters, time.Now()
	}
	began := time.Now()
	left, term := g.LeaseLeft()
	if left <= 0 {
		return
	}
	var free nodes
	for _, m := range p.w.machines {
		// A node that does not run gives no vote, and must keep all promises when it starts.
		other := m.process.Load()
		if other == nil || other == p || other.node() == nil || !slices.Contains(watch.voters, other.node().ID()) {
			continue
		}
		if hooksOf[groupHooks](other.node().Group()).PromiseLeft() < left*11/10 {
			free |= m.only()
		}
	}
	if time.Since(began) > 0 { // this process was frozen meanwhile, so the times are of different moments
		return
	}
	// Unlike an operator, changeVote does not wait for the last change of the voters.
	if p.w.objects(promiseKept, len(p.w.names(free)) > len(watch.voters)/2, time.Since(watch.changed) < time.Second) {
		p.w.violate(promiseKept, "", "%s has a read lease for %v more, and the promises of %s end earlier", p.name, left, p.w.names(free))
	}
	if newest := p.w.progress.term.Load(); newest > term {
		p.w.violate(promiseKept, "", "%s has a read lease in term %d, and an entry of term %d is applied", p.name, term, newest)
	}
}
