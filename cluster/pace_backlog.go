package cluster

import (
	"sync/atomic"
	"time"
)

// forwarding has the times of a write that this node passes on.
type forwarding struct{ usual, backlog atomic.Int64 }

// Backlog returns how long a large write waits in the leader's queue now. It is 0 unless
// clients write more than the disks and links carry. A follower learns it once a second.
//
// Without it, a follower would take that wait for a slow link. Each try lasts longer by twice the
// backlog. That is an estimate, so a follower allows up to 500 ms more before it blames the link.
// Its window then holds more than its link, so it paces its large messages.
func (g *Group) Backlog() time.Duration {
	return max(g.ownBacklog(), time.Duration(g.pace.forwarding.backlog.Load()))
}

// ownBacklog is 0 unless this node leads.
func (g *Group) ownBacklog() time.Duration {
	if s := g.instance(); s != nil {
		return s.proposer.Backlog()
	}
	return 0
}

// ForwardTime estimates how long a small write takes that this node passes on to the leader.
func (g *Group) ForwardTime() time.Duration { return time.Duration(g.pace.forwarding.usual.Load()) }

// followLeader takes over what the leader has last told.
func (p *pace) followLeader(v speeds, leader string) {
	p.forwarding.backlog.Store(int64(v.of[leader].backlog))
	p.forwarding.usual.Store(int64(v.commit(leader) + v.of[leader].roundTrip))
}
