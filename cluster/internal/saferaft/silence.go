package saferaft

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/internal/sys/wait"
)

// raft checks for its leader only when a random timer of one to two heartbeat time-outs ends. If
// the leader has not been silent for long enough by then, raft waits for another whole timer. So a
// follower starts an election one to three time-outs after the leader's last message. The slowest
// follower decides when a new leader is elected, because a node that still believes in its leader
// refuses to vote. Therefore each follower measures the silence itself, and makes raft check when
// the silence has lasted long enough.
//
// If the voters can agree on a candidate among themselves, the silence is first reported as a Loss.
// raft then waits half a time-out and the time of an election longer, because TakeOver works only
// on a follower.

// silence decides when the leader has been silent for long enough. Only one goroutine uses it.
type silence struct {
	heartbeat time.Duration
	delay     time.Duration // how much longer raft waits, so that the voters can agree first
	contact   time.Time     // time of the leader's last message
	lasted    time.Duration // how long it has been silent since, without pauses of this process
	factor    float64       // how many heartbeat time-outs this silence may last
	looked    time.Time     // time of the last check
	told      bool          // over has returned true for this silence
	spared    time.Duration // see spare
}

const (
	// leastSilence is the shortest silence that counts, in heartbeat time-outs.
	leastSilence = 1.1

	silenceLook = 20 * time.Millisecond // the longest time between two checks while the leader is late
	calmLook    = 50 * time.Millisecond // the time between them otherwise
)

// untilLook returns the time until the next check. While the leader is late it is random, so that
// followers whose clocks agree don't check at the same moments.
func untilLook(calm bool) time.Duration {
	if calm {
		return wait.UntilTick(calmLook)
	}
	return silenceLook/2 + rand.N(silenceLook/2)
}

// over reports whether the leader has been silent for more than 1.1 to 1.4 heartbeat time-outs, and
// the delay. It returns true only once for each silence. The factor is random, so that followers
// don't start elections at the same moment and split the votes.
func (s *silence) over(now, contact time.Time, random float64) bool {
	since := s.looked
	s.looked = now
	if !contact.Equal(s.contact) {
		s.contact, s.told, s.factor, s.lasted, s.spared = contact, false, leastSilence+0.3*random, 0, 0
		since = contact
	}
	// At most a quarter of a time-out counts for each check. If more time has passed, this process
	// was paused or got no CPU, and could not hear the leader.
	s.lasted += min(now.Sub(since), s.heartbeat/4)
	if contact.IsZero() || s.told || s.lasted < time.Duration(float64(s.heartbeat)*s.factor)+s.delay {
		return false
	}
	s.told = true
	return true
}

// spare returns how much longer raft waits in this silence, given the heartbeat time-out from now on.
// If that becomes shorter, it may be over already. raft would then begin an election just when the
// voters agree on another one, and the votes would split.
func (s *silence) spare(heartbeat time.Duration, contact time.Time) time.Duration {
	if !contact.Equal(s.contact) {
		return 0
	}
	s.spared += max(min(s.lasted, s.heartbeat)-heartbeat, 0)
	return s.spared
}

// lost reports whether the leader was silent for the least time that counts, at the last check.
func (s *silence) lost() bool {
	return !s.contact.IsZero() && s.lasted >= time.Duration(float64(s.heartbeat)*leastSilence)
}

// mayBeElection reports whether the candidate that has this node's vote may still be winning. A
// node that knows no leader had its last contact when it gave that vote, and the election may take
// slow more than usual. Without this time, two far voters could end each other's elections for
// ever.
func (s *silence) mayBeElection(leader raft.ServerID, slow time.Duration) bool {
	return leader == "" && s.lasted < s.heartbeat+slow
}

// WatchSilence lets raft notice a silent leader in time, until ctx ends. The function votersAgree
// reports whether the owner acts on a Loss.
func (t *Transport) WatchSilence(ctx context.Context, r *raft.Raft, log *slog.Logger, votersAgree func() bool) {
	var election time.Duration
	set := func(timeout time.Duration) {
		conf := r.ReloadableConfig()
		conf.HeartbeatTimeout, conf.ElectionTimeout = timeout, timeout+election
		if err := r.ReloadConfig(conf); err != nil {
			log.Warn("raft refused a change of its configuration", "error", err)
		}
	}
	watch := silence{heartbeat: t.timeouts.usual, looked: time.Now()}
	var last time.Time // the contact at the previous check
	var lastTerm uint64
	for pause := silenceLook; wait.For(ctx, pause); {
		contact, term, state := t.lastContact(r), r.CurrentTerm(), r.State()
		calm := state == raft.Leader || (state == raft.Follower && time.Since(contact) < t.timeouts.usual/4)
		pause = untilLook(calm && t.timeouts.usual >= 10*calmLook)
		t.timeouts.Tick(pause)
		if t.TrafficBytes != nil {
			t.timeouts.noteTraffic(t.TrafficBytes())
		}
		if term == lastTerm && contact.After(last) {
			t.timeouts.Note(watch.looked.Sub(last)) // the leader was silent for at least this long
		}
		last, lastTerm = contact, term
		timeout, delay, slow := t.heartbeatTimeout(state, contact), time.Duration(0), t.timeouts.election()
		if state == raft.Follower && votersAgree() {
			delay = t.timeouts.usual/2 + slow + watch.spare(timeout, contact)
		}
		if timeout != watch.heartbeat || delay != watch.delay || slow != election {
			if slow != election && state == raft.Candidate {
				election = slow
				set(timeout + 1) // a candidate reads the time-outs again when this one becomes shorter
			}
			watch.heartbeat, watch.delay, election = timeout, delay, slow
			set(timeout + delay)
		}
		if state != raft.Follower {
			contact = time.Time{}
		}
		if watch.over(time.Now(), contact, rand.Float64()) {
			// Make raft check now: it does so when its heartbeat time-out becomes shorter.
			set(watch.heartbeat + delay + 1)
			set(watch.heartbeat + delay)
		}
		// A node that has just woken up listens first, as it does before a pre-vote (lease.go).
		_, leader := r.LeaderWithID()
		if delay > 0 && watch.lost() && !watch.mayBeElection(leader, slow) && !t.timeouts.justWoke() && t.Loss(r) == nil {
			t.noteLoss(&Loss{Leader: string(leader), Evidence: "it is silent", contact: contact})
		}
	}
}

// OutOfTouch returns why raft gets no entries from a leader, or "". A leader sends entries, or at
// least its commit index, several times a second, or after slack on slow disks. Heartbeats do not
// count, because the transport also answers them while raft is busy (heartbeat.go).
func (t *Transport) OutOfTouch(state raft.RaftState, slack time.Duration) string {
	last := t.Replicated.Get()
	if arriving := t.Receiving.Get(); arriving.After(last) { // a large entry is on its way
		last = arriving
	}
	silence := time.Since(last)
	switch {
	case state == raft.Leader || silence < 2*t.timeouts.usual+slack:
		return ""
	case last.IsZero():
		return "it has got no entries from a leader yet"
	}
	return fmt.Sprintf("it has got no entries from a leader for %s", silence.Round(100*time.Millisecond))
}

// heartbeatTimeout returns the heartbeat time-out that raft should use now.
func (t *Transport) heartbeatTimeout(state raft.RaftState, contact time.Time) time.Duration {
	switch {
	case state == raft.Leader:
		return t.timeouts.usual // a leader sends five to ten heartbeats in that time
	case state == raft.Follower && t.Asked.Get().After(contact):
		// Another node misses the leader too, and needs this node's vote.
		return t.timeouts.usual
	}
	return t.timeouts.Now()
}
