package cluster

import (
	"slices"
	"sync"
	"time"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cluster/internal/saferaft/disklog"
)

// Each node asks every other one for its state once a second. The quickest of these calls tell the
// round trip, because waits for a processor or for a connection only ever add to it.

const (
	// tripSeconds is for how many seconds with answers a node remembers the quickest call.
	tripSeconds = 60
	// If the last recentSeconds of these were all slower than the quickest by tripJump, the route
	// has changed. A busy machine causes smaller differences.
	recentSeconds = 3
	tripJump      = 10 * time.Millisecond
	// forgetPeerAfter bounds the memory for nodes that are gone.
	forgetPeerAfter = time.Hour
)

// RoundTrip returns the measured round trip to the node with an id. known is false for this node
// itself, and for one that has not answered yet.
func (n *Node) RoundTrip(id string) (trip time.Duration, known bool) {
	p, known := n.peers.get(id)
	return p.roundTrip, known
}

// peerTimes has what the answers of the other nodes tell about their speed.
type peerTimes struct {
	mu sync.Mutex
	of map[string]*peerHistory
}

// peerTime is the speed of one node.
type peerTime struct {
	roundTrip   time.Duration
	syncs       disklog.SyncTimes
	quarantined bool          // it answers, but takes no part in majorities, or has no room for writes
	backlog     time.Duration // see Group.Backlog; 0 unless the node leads
	slowCommits bool          // see replicas.Far
	delays      delayReport
	heard       time.Time
}

type peerHistory struct {
	peerTime
	quickest []time.Duration // for each second, oldest first
	second   time.Time       // when the last of these seconds began
}

// note records an answer.
func (p *peerTimes) note(id string, took time.Duration, report *nodeReport) {
	p.mu.Lock()
	defer p.mu.Unlock()
	h := p.of[id]
	if h == nil {
		h = p.addLocked(id)
	}
	h.heard, h.syncs, h.backlog = time.Now(), report.Syncs, report.Backlog
	h.slowCommits = report.SlowCommits
	h.delays = report.delayReport
	h.quarantined = report.Quarantined || report.Fullness != engine.HasRoom
	if h.heard.Sub(h.second) >= time.Second {
		h.second, h.quickest = h.heard, append(lastOf(h.quickest, tripSeconds-1), took)
	}
	now := &h.quickest[len(h.quickest)-1]
	*now = min(*now, took)
	h.roundTrip = slices.Min(h.quickest)
	if recent := slices.Min(lastOf(h.quickest, recentSeconds)); recent > h.roundTrip+tripJump {
		h.roundTrip = recent
	}
}

func (p *peerTimes) addLocked(id string) *peerHistory {
	if p.of == nil {
		p.of = map[string]*peerHistory{}
	}
	for other, h := range p.of {
		if time.Since(h.heard) > forgetPeerAfter {
			delete(p.of, other)
		}
	}
	p.of[id] = &peerHistory{}
	return p.of[id]
}

func (p *peerTimes) get(id string) (_ peerTime, known bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if h := p.of[id]; h != nil {
		return h.peerTime, true
	}
	return peerTime{}, false
}

func lastOf(times []time.Duration, n int) []time.Duration { return times[max(len(times)-n, 0):] }
