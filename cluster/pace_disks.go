package cluster

import (
	"time"
)

// Commits count as slow for slowMemory after their syncs have usually taken slowSync. The times of
// syncs change often, and entries may have to wait when a pipeline ends.
//
// While they do, requests to the followers overlap as between distant nodes. Otherwise each would
// end only with the leader's sync, and a renewal in the next entry could need a third one.
const (
	slowSync   = 100 * time.Millisecond
	slowMemory = 30 * time.Second
)

// followDisks tells the windows of this node how long the syncs of a commit take.
func (g *Group) followDisks(v speeds, leader string) {
	usual := v.usualSync(leader)
	if usual >= slowSync {
		g.pace.slowAt.Store(new(time.Now()))
	}
	g.Disks.SetSync(usual)
	if s := g.instance(); s != nil {
		s.proposer.Disks.SetSync(usual)
	}
}

// usualSync returns how long the syncs of a commit usually take.
func (v speeds) usualSync(leader string) time.Duration {
	followers, _ := v.slowestOf(v.quorum()-1, leader, usualSync)
	return max(v.of[leader].syncs.Usual, followers)
}

func (p *pace) hasSlowCommits() bool {
	at := p.slowAt.Load()
	return at != nil && time.Since(*at) < slowMemory
}
