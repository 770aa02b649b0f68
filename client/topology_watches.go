package client

// A watch hears of a write when its node does. So it needs a node that is well: one that is
// connected, does not say that it lags, and has not let a watch down lately. Watches spread over
// such nodes, except that of a lock's waiter, which goes to the leader.
//
// These are only preferences. If no node is well, a watch uses any that answers.

import (
	"slices"
	"time"

	"github.com/raftcask/raftcask/client/internal/handover"
)

const (
	// A node that has let a watch down gets no other for firstShun, and twice as long each further
	// time. Its own word is not enough: it may not know of its trouble.
	firstShun   = 30 * time.Second
	longestShun = 8 * time.Minute
	// lagCheckEvery is how often a watch with events asks its node whether it lags. A quiet one asks
	// only once in each discoverEvery.
	lagCheckEvery = 2 * time.Second
	// A watch leaves a node that has said for lastingLag that it lags. In an election, all followers
	// say so for a moment.
	lastingLag = time.Second
)

// standing says whether a node suits watches. topology.mu guards it.
type standing struct {
	answeredAt   time.Time     // The node last said then whether it lags.
	lagsSince    time.Time     // It has said so in all answers since then. Otherwise the time is zero.
	shun         time.Duration // It is the length of the last shun.
	shunnedUntil time.Time
}

func (s *standing) noteLag(lags bool, now time.Time) {
	s.answeredAt = now
	if !lags {
		s.lagsSince = time.Time{}
	} else if s.lagsSince.IsZero() {
		s.lagsSince = now
	}
}

func (s *standing) lags() bool { return !s.lagsSince.IsZero() }

// beginShun keeps watches away. Several watches that fail together count once.
func (s *standing) beginShun(now time.Time) {
	if now.Before(s.shunnedUntil) {
		return
	}
	if now.Sub(s.shunnedUntil) > longestShun {
		s.shun = 0
	}
	s.shun = min(max(2*s.shun, firstShun), longestShun)
	s.shunnedUntil = now.Add(s.shun)
}

// isWell reports whether a node suits a watch. The caller must hold topology.mu.
func (n *node) isWell(now time.Time) bool {
	return n.ready(readLane) != nil && !n.standing.lags() && !now.Before(n.standing.shunnedUntil)
}

// shun records that a node has let a watch down.
func (t *topology) shun(n *node) {
	t.mu.Lock()
	defer t.mu.Unlock()
	n.standing.beginShun(time.Now())
}

// endShunsLocked is called after an election, in which any node may have let a watch down.
func (t *topology) endShunsLocked() {
	for _, n := range t.nodes {
		n.standing.shunnedUntil = time.Time{}
	}
}

// wellNodeLocked returns the next node in turn that is well and has not failed, or nil. It prefers
// the client's zone.
func (t *topology) wellNodeLocked(failed map[string]error, now time.Time) (found *node) {
	for range t.order {
		n := t.turnLocked()
		if !n.isWell(now) || failed[n.addr] != nil {
			continue
		}
		if t.core.opts.Zone == "" || n.zone == t.core.opts.Zone {
			return n
		}
		if found == nil {
			found = n
		}
	}
	return found
}

// leaderForLocksLocked returns the leader, or nil if it is not known to answer. A shun does not
// count, because every other node can delay the line for longer than another try does.
func (t *topology) leaderForLocksLocked() *node {
	if n := t.nodes[t.leader]; n != nil && n.ready(readLane) != nil && !n.standing.lags() {
		return n
	}
	return nil
}

// checkLagLocked asks a watch's node whether it lags, if that is due. If the node did, all are asked,
// because the watch may need another one.
func (t *topology) checkLagLocked(n *node, hadEvents bool, now time.Time) {
	every := discoverEvery
	if hadEvents || n.standing.lags() {
		every = lagCheckEvery
	}
	if n.asked || now.Sub(n.standing.answeredAt) < every || now.Sub(t.discovered) < every {
		return
	}
	if c := n.ready(readLane); c != nil && !n.standing.lags() {
		n.asked = t.core.start(func() { t.ask(n, c) })
	} else {
		t.discoverLocked(now)
	}
}

// hasBetterNode reports whether a watch should leave its node before its next poll.
func (t *topology) hasBetterNode(n *node, atLeader, hadEvents bool) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	t.checkLagLocked(n, hadEvents, now)
	if leader := t.leaderForLocksLocked(); atLeader && leader != nil {
		return leader != n
	}
	if !n.standing.lags() || n.standing.answeredAt.Sub(n.standing.lagsSince) < lastingLag {
		return false
	}
	anyIsWell := slices.ContainsFunc(t.order, func(addr string) bool { return t.nodes[addr].isWell(now) })
	if anyIsWell {
		n.standing.beginShun(now)
	}
	return anyIsWell
}

// onlyWaitsLocked reports whether an operation is that of a lock's waiter whose leader answers. It
// need not ask all nodes who leads, because its watch asks the leader (checkLagLocked).
func (t *topology) onlyWaitsLocked(o *operation) bool {
	return handover.IsAwaited(o.ctx) && t.leaderForLocksLocked() != nil
}
