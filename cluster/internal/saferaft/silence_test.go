package saferaft

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// TestSilenceIsNoticedOnceAndInTime, and so is the next silence.
func TestSilenceIsNoticedOnceAndInTime(t *testing.T) {
	const heartbeat = 400 * time.Millisecond
	for _, random := range []float64{0, 0.5, 0.999} {
		start := time.Now()
		s := silence{heartbeat: heartbeat, looked: start}
		contact, noticed := start, 0
		for at := time.Duration(0); at < 5*time.Second; at += silenceLook {
			if at < time.Second || at > 2*time.Second && at < 3*time.Second {
				contact = start.Add(at) // the leader speaks
			}
			if s.over(start.Add(at), contact, random) {
				noticed++
				silent := start.Add(at).Sub(contact)
				if silent < heartbeat*11/10 || silent > heartbeat*14/10+silenceLook {
					t.Errorf("noticed after %v", silent)
				}
			}
		}
		if noticed != 2 {
			t.Errorf("noticed %d times", noticed)
		}
	}
}

// TestOwnPauseIsNotTheLeadersSilence: a process that was stopped, or starved, gives its leader time
// to be heard again.
func TestOwnPauseIsNotTheLeadersSilence(t *testing.T) {
	const heartbeat = 400 * time.Millisecond
	start := time.Now()
	s := silence{heartbeat: heartbeat, looked: start}
	if s.over(start, start, 0) || s.over(start.Add(3*time.Second), start, 0) {
		t.Fatal("a pause of this process was taken for the leader's silence")
	}
	if s.over(start.Add(3*time.Second+silenceLook), start, 0) {
		t.Error("the leader was given no time")
	}
	now := start.Add(3 * time.Second)
	for range 25 {
		now = now.Add(silenceLook)
		if s.over(now, start, 0) {
			return
		}
	}
	t.Error("the silence goes on, and was not noticed")
}

// TestFollowerWithAnExtendedTimeoutListensToTheOthers: otherwise, one follower on a busy machine
// could keep the cluster without a leader for seconds.
func TestFollowerWithAnExtendedTimeoutListensToTheOthers(t *testing.T) {
	const usual = 500 * time.Millisecond
	trans := &Transport{timeouts: NewTimeouts(usual)}
	trans.timeouts.Note(time.Second)
	silent := time.Now()
	if got := trans.heartbeatTimeout(raft.Follower, silent); got <= usual {
		t.Errorf("it waits for %s on a busy machine", got)
	}
	trans.Asked.SetNow()
	if got := trans.heartbeatTimeout(raft.Follower, silent); got != usual {
		t.Errorf("another one misses the leader as well, and it waits for %s", got)
	}
	if got := trans.heartbeatTimeout(raft.Follower, time.Now()); got <= usual {
		t.Errorf("the leader is back, and it waits for %s", got)
	}
}

func TestFollowerWithAnExtendedTimeoutThatIsAskedLeavesTheVotersTimeToAgree(t *testing.T) {
	const usual, extended, delay = 500 * time.Millisecond, 2 * time.Second, 250 * time.Millisecond
	contact := time.Now()
	s, now := silence{heartbeat: extended, delay: delay, looked: contact}, contact
	for ; now.Sub(contact) < 1500*time.Millisecond; now = now.Add(silenceLook) {
		s.over(now, contact, 0)
	}
	for asked := now; ; now = now.Add(silenceLook) {
		s.delay = delay + s.spare(usual, contact)
		s.heartbeat = usual
		over := s.over(now, contact, 0)
		if !s.lost() {
			t.Fatal("it does not agree")
		}
		if took := now.Sub(asked); over && took < delay || !over && took > 2*delay {
			t.Fatalf("%v after the request, raft's time-out is over: %t", took, over)
		} else if over {
			break
		}
	}
	if spared := s.spare(usual, now); spared != 0 {
		t.Errorf("the next silence is %v longer", spared)
	}
}

func TestFarVoterLeavesItsCandidateTheTimeToWin(t *testing.T) {
	timeouts := NewTimeouts(500 * time.Millisecond)
	second := silence{heartbeat: timeouts.usual, lasted: time.Second}
	if second.mayBeElection("", timeouts.election()) {
		t.Error("a voter waits for a candidate that is near")
	}
	timeouts.SetPace(time.Millisecond, 300*time.Millisecond)
	if !second.mayBeElection("", timeouts.election()) {
		t.Error("a voter gives up its candidate before that has counted the vote")
	}
	if second.mayBeElection("leader", timeouts.election()) {
		t.Error("a follower waits longer for a leader that is silent")
	}
}
