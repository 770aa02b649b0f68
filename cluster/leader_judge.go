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

// A leader is judged by what it gets done. Package leaderhealth has the rule. This file has what a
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

// judge has what this node knows about its own delays. It outlives restarts of raft.
type judge struct {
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
	j := &n.group.judge
	j.mu.Lock()
	defer j.mu.Unlock()
	j.unanswered = time.Now()
}

func (j *judge) noteSync(took time.Duration) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.syncs.Note(time.Now(), took)
}

func (j *judge) noteWait(took time.Duration) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.waits.Note(time.Now(), took)
}

func (j *judge) setStuck(reason error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.stuck = reason
}

// delayReport is what a node tells the others about its delays.
type delayReport struct {
	SlowSyncs    time.Duration `json:"slow_syncs,omitempty"`    // leaderhealth.Voter.Syncs
	EarlierSyncs time.Duration `json:"earlier_syncs,omitempty"` // leaderhealth.Voter.EarlierSyncs
	Delay        time.Duration `json:"delay,omitempty"`         // leaderhealth.Voter.Delay
	Unanswered   bool          `json:"unanswered,omitempty"`    // see Node.NoteUnanswered
}

func (j *judge) report() delayReport {
	j.mu.Lock()
	defer j.mu.Unlock()
	now := time.Now()
	r := delayReport{
		SlowSyncs: j.syncs.Often(now), EarlierSyncs: j.syncs.Sometimes(now), Delay: j.waits.Often(now),
		Unanswered: now.Sub(j.unanswered) < heardLately,
	}
	if now.Before(j.blamedTo) {
		r.Delay = max(r.Delay, leaderhealth.CommitMargin)
	}
	return r
}

// recurring returns this node as a leader whose delays go on.
func (j *judge) recurring() leaderhealth.Leader {
	j.mu.Lock()
	defer j.mu.Unlock()
	now := time.Now()
	return leaderhealth.Leader{Syncs: j.syncs.Recurring(now), SteadySyncs: j.syncs.Steady(now), Waits: j.waits.Recurring(now)}
}

// healthState compares a leader with the voters by their last answers.
func (j *judge) healthState(leader leaderhealth.Leader, v speeds) leaderhealth.State {
	leader.ID = v.self
	c := leaderhealth.State{Leader: leader, Quorum: v.quorum(), Stall: j.timing.StallLeader}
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
func (j *judge) look(v speeds, leader string, farthest time.Duration) {
	operation, age := j.watch.Oldest()
	j.mu.Lock()
	defer j.mu.Unlock()
	now := time.Now()
	if late := now.Sub(j.looked) - paceLook; late >= shortestPause && !j.looked.IsZero() {
		j.waits.Note(now, late)
	}
	j.looked = now
	var reason error
	switch leaderhealth.Judge(j.healthState(leaderhealth.Leader{Stuck: j.stuck != nil, Hang: age}, v)).Cause {
	case leaderhealth.Stuck:
		reason = j.stuck
	case leaderhealth.DiskHangs:
		reason = fmt.Errorf("%w: %s has been running for %s", ErrStalled, operation, age.Round(time.Millisecond))
		if leader == v.self && j.silence == nil {
			j.fallSilentLocked(farthest)
		}
	default:
		replaced := leader != "" && leader != v.self
		if replaced || now.After(j.silentTo) {
			j.silence = nil
		}
		reason = j.silence
	}
	j.watch.SetStalled(reason)
}

// stepAside stops this leader's heartbeats, so that the others elect another one. farthest is the
// longest round trip to a voter.
func (j *judge) stepAside(farthest time.Duration) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.fallSilentLocked(farthest)
	j.watch.SetStalled(j.silence)
}

func (j *judge) fallSilentLocked(farthest time.Duration) {
	j.silence = errSteppedAside
	j.silentTo = time.Now().Add(max(silentTimeouts*j.timing.Heartbeat, wait.Election) + tripsToServe*farthest)
}

func (j *judge) takeBlame() {
	j.mu.Lock()
	defer j.mu.Unlock()
	if time.Since(j.blamedTo) > longestBlame {
		j.blame = 0
	}
	j.blame = min(max(2*j.blame, shortestBlame), longestBlame)
	j.blamedTo = time.Now().Add(j.blame)
}

// reluctance returns why this node would not keep the office of the leader, or "".
func (j *judge) reluctance(v speeds) string {
	if err := j.watch.Stalled(); err != nil {
		return err.Error()
	}
	j.mu.Lock()
	blamed, syncs := time.Now().Before(j.blamedTo), j.syncs.Mostly(time.Now())
	j.mu.Unlock()
	if blamed {
		return "it has got too little done as the last leader"
	}
	if leaderhealth.Judge(j.healthState(leaderhealth.Leader{Syncs: syncs, SteadySyncs: v.of[v.self].syncs.Usual}, v)).Cause != leaderhealth.None {
		return "its disk is much slower than those of a majority"
	}
	return ""
}
