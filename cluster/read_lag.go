package cluster

// A commit needs only a majority, so one follower can be slow while the cluster is fast. Whoever
// waits for changes at that follower hears of them late. The follower says so in INFO, and the SDK
// then waits elsewhere. It is only advice: a client that reaches no other node is still served.

import (
	"sync"
	"time"
)

const (
	// A follower lags if its syncs usually take lateSync longer than those of a commit.
	lateSync = 100 * time.Millisecond
	// It also lags if catching up takes lateCatchUp longer than two commits, as over a slow link.
	// That must recur, at least lagRecurs later, because watches that have left do not come back.
	// Only catching up after a write can be late, so each case counts for lagMemory.
	lateCatchUp = 250 * time.Millisecond
	lagRecurs   = 2 * time.Second
	lagMemory   = 10 * time.Second
)

// catchUps remembers how this node's attempts to catch up with the leader have gone.
type catchUps struct {
	mu sync.Mutex
	// failed is true if the last one has failed. That is forgotten at the next success, because all
	// followers fail in an election.
	failed bool
	// firstLate and lastLate are the ends of a series of late ones, less than lagMemory apart.
	firstLate, lastLate time.Time
}

func (c *catchUps) note(failed, late bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.failed = failed
	if !late {
		return
	}
	now := time.Now()
	if now.Sub(c.lastLate) >= lagMemory {
		c.firstLate = now
	}
	c.lastLate = now
}

func (c *catchUps) state() (failed, oftenLate bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.failed, time.Since(c.lastLate) < lagMemory && c.lastLate.Sub(c.firstLate) >= lagRecurs
}

// noteCatchUp records an attempt to catch up.
func (r *reads) noteCatchUp(took time.Duration, err error) {
	late := err == nil && took > lateCatchUp
	if late { // only then, because each pop at a follower catches up
		leader, _, _, _ := r.group.Leader()
		late = took > lateCatchUp+2*r.group.speeds().commit(leader)
	}
	r.catchUps.note(err != nil, late)
}

// lagging implements feed.Feed.Lagging.
func (g *Group) lagging() bool {
	leader, _, _, known := g.Leader()
	failed, oftenLate := g.reads.catchUps.state()
	switch {
	case !known:
		return true
	case leader == g.nodeID:
		return false
	case failed:
		g.reads.forAge.Ask() // its waiters may all have left, and then nobody else would try again
		return true
	case oftenLate:
		return true
	}
	v := g.speeds()
	_, leaderHeard := v.of[leader]
	return !leaderHeard || v.of[v.self].syncs.Usual > v.usualSync(leader)+lateSync
}
