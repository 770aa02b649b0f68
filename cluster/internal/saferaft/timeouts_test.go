package saferaft

import (
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/cluster/internal/clustertest"
	"github.com/raftcask/raftcask/internal/rig/vtime"
)

// TestTimeoutsFollowTheDelays: on a busy machine half a second of silence says little, and on an
// idle one it is enough.
func TestTimeoutsFollowTheDelays(t *testing.T) {
	const usual = 500 * time.Millisecond
	vtime.Test(t, func(t *testing.T) {
		p := NewTimeouts(usual)
		for _, c := range []struct{ wait, delay, want time.Duration }{
			{0, 100 * time.Millisecond, usual}, // as on an idle machine
			{0, 200 * time.Millisecond, 800 * time.Millisecond},
			{0, time.Second, maxTimeoutFactor * usual},
			{delayPeriod, 10 * time.Millisecond, maxTimeoutFactor * usual}, // the delay of a second still counts
			{delayPeriod + 1, 10 * time.Millisecond, usual},
			{0, time.Minute, usual}, // a delay this long is a pause, and does not count
			{0, time.Second, maxTimeoutFactor * usual},
			{time.Hour, 0, usual},
		} {
			time.Sleep(c.wait)
			p.Note(c.delay)
			if got := p.Now(); got != c.want {
				t.Errorf("%s later, after a delay of %s: %s, want %s", c.wait, c.delay, got, c.want)
			}
		}
	})
}

func TestOnlyABurstOfTrafficLengthensTheTimeout(t *testing.T) {
	const usual, longer, tick = 500 * time.Millisecond, time.Second, 50 * time.Millisecond
	vtime.Test(t, func(t *testing.T) {
		p, total := NewTimeouts(usual), uint64(0)
		for _, c := range []struct {
			what         string
			bytesPerTick uint64
			lasts, want  time.Duration
		}{
			{"an idle cluster", 500, time.Minute, usual},
			{"the start of a load", 100_000, tick, longer},
			{"the same load, soon afterwards", 100_000, 4 * time.Second, usual},
			{"the same load for long", 100_000, time.Minute, usual},
			{"a little more", 110_000, time.Second, usual},
			{"twice as much", 220_000, time.Second, longer},
			{"a short pause", 0, 10 * time.Second, usual},
			{"the load that is still known", 220_000, time.Second, usual},
			{"a long pause", 0, time.Minute, usual},
			{"the load that is forgotten", 220_000, tick, longer},
		} {
			for range c.lasts / tick {
				time.Sleep(tick)
				total += c.bytesPerTick
				p.noteTraffic(total)
			}
			if got := p.Now(); got != c.want {
				t.Errorf("after %s: %s, want %s", c.what, got, c.want)
			}
		}
	})
}

func TestLeaderOnALinkThatFillsWaitsLongerButADistantOneDoesNot(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct{ trip, took, want time.Duration }{
		{0, heartbeatWait, 500 * ms},
		{0, 110 * ms, 840 * ms}, // it has met the second half of a value that takes 210 ms
		{110 * ms, 110 * ms, 500 * ms},
		{300 * ms, 200 * ms, 800 * ms},
		{0, 1950 * ms, 2000 * ms},
	} {
		p := NewTimeouts(500 * ms)
		p.SetPace(0, c.trip)
		p.noteHeartbeat(c.took)
		if got := p.Now(); got != c.want {
			t.Errorf("an answer after %s, with round trips of %s: %s, want %s", c.took, c.trip, got, c.want)
		}
	}
}

// TestLateAnswersKeepALeaderWithAnExtendedTimeout: while a busy follower is late, the transport
// tells raft that the follower has answered, but not for longer than the leader's timeouts.
func TestLateAnswersKeepALeaderWithAnExtendedTimeout(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		sender, receiver := pair(t)
		beat := func() <-chan error {
			return sender.sendAside(&raft.AppendEntriesRequest{RPCHeader: header, Term: followedTerm})
		}
		yes := true
		answer := func() {
			rpc := <-receiver.Consumer()
			rpc.Respond(&raft.AppendEntriesResponse{Term: followedTerm, Success: yes}, nil)
		}
		mustWait := func(why string) {
			t.Helper()
			late := beat()
			select {
			case _ = <-late:
				t.Errorf("a heartbeat without an answer counts %s", why)
			case <-time.After(50 * time.Millisecond):
				answer()
				if err := <-late; err != nil {
					t.Error(err)
				}
			}
		}
		mustWait("though the follower was never heard")
		mustWait("on an idle machine")
		sender.timeouts.Note(time.Second)
		if err := <-beat(); err != nil { // nobody has answered yet
			t.Error(err)
		}
		answer()
		p := sender.pulses.get("r")
		clustertest.Until(t, 5*time.Second, func() error {
			p.mu.Lock()
			defer p.mu.Unlock()
			if p.pending != nil {
				return errors.New("the answer has not arrived")
			}
			p.heard = p.heard.Add(-maxTimeoutFactor * sender.timeouts.usual)
			return nil
		})
		yes = false
		mustWait("though the follower has been silent for long")
		yes = true
		mustWait("though the follower has refused the one before")
	})
}
