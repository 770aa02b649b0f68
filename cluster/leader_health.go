package cluster

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/raftcask/raftcask/cluster/internal/leaderhealth"
	"github.com/raftcask/raftcask/cluster/internal/saferaft"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// A leader is measured by what it gets done. Package leaderhealth has the rule. This file has what a
// node remembers for it, and the verdicts that need no other node: a node whose disk hangs, or
// whose evaluation is stuck, sends no heartbeats and asks for no votes. leader_progress.go has the
// other verdicts.
//
// A wrong verdict must not repeat. So a node that has lost its office for a cause that might have
// been the clients' load takes the blame for a while. It then does not take over by choice, and
// tells the next leader that it is slow. That one stays unless it does far worse.

const (
	// A node takes the blame for shortestBlame, and twice as long each further time.
	shortestBlame = 30 * time.Second
	longestBlame  = 10 * time.Minute
	// A leader that has stopped its heartbeats stays silent until another one leads, but at most
	// for so many election timeouts. Otherwise it could return just before the others elect.
	silentTimeouts = 8
	// shortestPause is the least by which a look must be late to count as a pause of the process.
	shortestPause = 100 * time.Millisecond
)

var errSteppedAside = errors.New("this node has stopped leading, because a majority can do better without it")

// delayMonitor has what this node knows about its own delays. It outlives restarts of raft.
type delayMonitor struct {
	timing *Timing
	watch  *saferaft.DiskWatch // is told of each verdict while mu is held, so that the latest one stands
	looked time.Time           // only look uses it

	mu         sync.Mutex
	syncs      leaderhealth.Delays
	waits      leaderhealth.Delays // pauses of the process, and commits while this node leads
	stuck      error               // see watchProposer
	unanswered time.Time           // see Node.NoteUnanswered
	silence    error               // why this leader has stopped its heartbeats
	silentTo   time.Time
	blame      time.Duration // the length of the last blame
	blamedTo   time.Time
}

// NoteForwarded records that a message with commands has arrived from another node. If large ones
// arrive, its link to this node is at worst busy.
func (n *Node) NoteForwarded(from string, bytes int) {
	if bytes <= jumboFrameBytes {
		return
	}
	if s := n.group.instance(); s != nil {
		s.callers.noteLarge(from)
	}
}

// NoteUnanswered records that the leader has not answered a command that this node passed on. The
// leader learns of that, and checks whether a majority can reach it.
func (n *Node) NoteUnanswered() {
	m := &n.group.monitor
	m.mu.Lock()
	defer m.mu.Unlock()
	m.unanswered = time.Now()
}

func (m *delayMonitor) noteSync(took time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.syncs.Note(time.Now(), took)
}

func (m *delayMonitor) noteWait(took time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.waits.Note(time.Now(), took)
}

func (m *delayMonitor) setStuck(reason error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.stuck = reason
}

// delayReport is what a node tells the others about its delays.
type delayReport struct {
	SlowSyncs    time.Duration `json:"slow_syncs,omitempty"`    // leaderhealth.Voter.Syncs
	EarlierSyncs time.Duration `json:"earlier_syncs,omitempty"` // leaderhealth.Voter.EarlierSyncs
	Delay        time.Duration `json:"delay,omitempty"`         // leaderhealth.Voter.Delay
	Unanswered   bool          `json:"unanswered,omitempty"`    // see Node.NoteUnanswered
}

func (m *delayMonitor) report() delayReport {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	r := delayReport{
		SlowSyncs: m.syncs.Often(now), EarlierSyncs: m.syncs.Sometimes(now), Delay: m.waits.Often(now),
		Unanswered: now.Sub(m.unanswered) < heardLately,
	}
	if now.Before(m.blamedTo) {
		r.Delay = max(r.Delay, leaderhealth.CommitMargin)
	}
	return r
}

// recurring returns this node as a leader whose delays go on.
func (m *delayMonitor) recurring() leaderhealth.Leader {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	return leaderhealth.Leader{Syncs: m.syncs.Recurring(now), SteadySyncs: m.syncs.Steady(now), Waits: m.waits.Recurring(now)}
}

// healthState compares a leader with the voters by their last answers.
func (m *delayMonitor) healthState(leader leaderhealth.Leader, v speeds) leaderhealth.State {
	leader.ID = v.self
	c := leaderhealth.State{Leader: leader, Quorum: v.quorum(), Stall: m.timing.StallLeader}
	for _, id := range v.voters {
		if p, heard := v.of[id]; heard && id != v.self {
			c.Others = append(c.Others, leaderhealth.Voter{
				ID: id, Trip: p.roundTrip, LongestSync: p.syncs.Longest, Syncs: max(p.syncs.Usual, p.delays.SlowSyncs),
				EarlierSyncs: p.delays.EarlierSyncs, Delay: p.delays.Delay,
			})
		}
	}
	return c
}

// look decides whether this node may send heartbeats and ask for votes. It is called once in each
// paceLook, and never waits for the disk.
func (m *delayMonitor) look(v speeds, leader string, farthest time.Duration) {
	operation, age := m.watch.Oldest()
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	if late := now.Sub(m.looked) - paceLook; late >= shortestPause && !m.looked.IsZero() {
		m.waits.Note(now, late)
	}
	m.looked = now
	var reason error
	switch leaderhealth.Check(m.healthState(leaderhealth.Leader{Stuck: m.stuck != nil, Hang: age}, v)).Cause {
	case leaderhealth.Stuck:
		reason = m.stuck
	case leaderhealth.DiskHangs:
		reason = fmt.Errorf("%w: %s has been running for %s", ErrStalled, operation, age.Round(time.Millisecond))
		if leader == v.self && m.silence == nil {
			m.fallSilentLocked(farthest)
		}
	default:
		replaced := leader != "" && leader != v.self
		if replaced || now.After(m.silentTo) {
			m.silence = nil
		}
		reason = m.silence
	}
	m.watch.SetStalled(reason)
}

// stepAside stops this leader's heartbeats, so that the others elect another one. farthest is the
// longest round trip to a voter.
func (m *delayMonitor) stepAside(farthest time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.fallSilentLocked(farthest)
	m.watch.SetStalled(m.silence)
}

func (m *delayMonitor) fallSilentLocked(farthest time.Duration) {
	m.silence = errSteppedAside
	m.silentTo = time.Now().Add(max(silentTimeouts*m.timing.Heartbeat, wait.Election) + tripsToServe*farthest)
}

func (m *delayMonitor) takeBlame() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if time.Since(m.blamedTo) > longestBlame {
		m.blame = 0
	}
	m.blame = min(max(2*m.blame, shortestBlame), longestBlame)
	m.blamedTo = time.Now().Add(m.blame)
}

// reluctance returns why this node would not keep the office of the leader, or "".
func (m *delayMonitor) reluctance(v speeds) string {
	if err := m.watch.Stalled(); err != nil {
		return err.Error()
	}
	m.mu.Lock()
	blamed, syncs := time.Now().Before(m.blamedTo), m.syncs.Mostly(time.Now())
	m.mu.Unlock()
	if blamed {
		return "it has got too little done as the last leader"
	}
	if leaderhealth.Check(m.healthState(leaderhealth.Leader{Syncs: syncs, SteadySyncs: v.of[v.self].syncs.Usual}, v)).Cause != leaderhealth.None {
		return "its disk is much slower than those of a majority"
	}
	return ""
}
