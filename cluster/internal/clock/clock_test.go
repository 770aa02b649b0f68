package clock

import (
	"fmt"
	"testing"
	"time"

	"github.com/raftcask/raftcask/cluster/internal/clustertest"
)

// clockSim is a cluster of clocks without network and disks. Its time passes as fast as a loop
// runs.
type clockSim struct {
	t       *testing.T
	right   time.Time // the true time
	nodes   []*simulated
	leader  *simulated
	logged  time.Time     // the time in the last entry of the log
	allowed time.Duration // how wrong the leader's clock may be
	// correction is what the leaders have stored (Clock.Wrong).
	correction time.Duration
}

type simulated struct {
	*Clock
	id     int
	ahead  time.Duration // how far the wall clock is ahead of the true time
	uptime time.Duration // what the steady clock shows
	pace   float64       // how fast the steady clock runs; 1 is exact
	down   bool
	cutOff bool      // it runs, and hears nobody
	last   time.Time // the last time that the clock showed
}

func newClockSim(t *testing.T, voters int) *clockSim {
	s := &clockSim{t: t, right: time.Date(2026, 12, 17, 12, 0, 0, 0, time.UTC), allowed: tolerance}
	for i := range voters {
		s.nodes = append(s.nodes, &simulated{id: i, pace: 1})
	}
	s.restart(s.nodes...)
	s.lead(s.nodes[0])
	return s
}

// restart restarts the processes of some nodes. They know the time only from their logs.
func (s *clockSim) restart(nodes ...*simulated) {
	for _, n := range nodes {
		n.Clock = New(func() time.Time { return s.right.Add(n.ahead) }, func() time.Duration { return n.uptime }, clustertest.Log(s.t))
		n.uptime, n.last, n.down = 0, time.Time{}, false
		n.Reach(s.logged)
	}
}

// lead makes a node the leader. The node learns the time as in session.learnTime.
func (s *clockSim) lead(n *simulated) {
	s.t.Helper()
	s.leader = n
	n.Reach(s.logged)
	if !n.CatchUp(s.readings(), len(s.nodes)) && !n.Guess(s.readings(), len(s.nodes)) {
		s.t.Fatalf("node %d leads, and does not know the time", n.id)
	}
	n.Reach(s.logged) // CatchUp may have set the clock back
	n.last = n.Now()
	s.write()
}

func (s *clockSim) readings() (readings []Reading) {
	for _, n := range s.nodes {
		if !n.down && !n.cutOff {
			r := n.Read().asOf(s.leader.uptime)
			r.Wall -= int64(s.correction)
			readings = append(readings, r)
		}
	}
	return readings
}

// write puts the leader's time into the log.
func (s *clockSim) write() {
	s.t.Helper()
	if wrong := s.leader.Now().Sub(s.right); wrong.Abs() > s.allowed {
		s.t.Fatalf("node %d leads, and its clock is wrong by %v", s.leader.id, wrong)
	}
	if s.leader.Now().Before(s.logged) {
		s.t.Fatalf("time goes back by %v", s.logged.Sub(s.leader.Now()))
	}
	s.logged = s.leader.Now()
}

// pass lets time go by on all machines that run, and writes one entry at the end.
func (s *clockSim) pass(d time.Duration) {
	s.t.Helper()
	for ; d > 0; d -= Pause {
		s.right = s.right.Add(Pause)
		for _, n := range s.nodes {
			if !n.down {
				n.uptime += time.Duration(float64(Pause) * n.pace)
			}
		}
		if s.leader.down {
			continue
		}
		s.leader.Compare(s.readings(), len(s.nodes))
		s.correction += s.leader.Wrong()
		for _, n := range s.nodes {
			if told := s.leader.Read().Cluster; told != 0 && !n.down && !n.cutOff && n != s.leader {
				n.Follow(told)
			}
			if n.Now().Before(n.last) && (n == s.leader || n.Now().Before(s.leader.Now())) { // a follower may go back to the leader's time
				s.t.Fatalf("the clock of node %d goes back by %v", n.id, n.last.Sub(n.Now()))
			}
			n.last = n.Now()
		}
	}
	if !s.leader.down {
		s.write()
	}
}

// wantTimeOfDay checks how far the cluster's time, with its correction, is ahead of the true time.
func (s *clockSim) wantTimeOfDay(ahead time.Duration) {
	s.t.Helper()
	if got := s.leader.Now().Add(s.correction).Sub(s.right); (got - ahead).Abs() > tolerance {
		s.t.Errorf("the time of day is %v ahead, want %v", got, ahead)
	}
}

// TestOneWrongClockChangesNoExpiry sets one of three wall clocks an hour ahead or an hour back.
// This clock stays wrong while each node leads in turn, and during a day on which all processes are
// stopped.
func TestOneWrongClockChangesNoExpiry(t *testing.T) {
	for _, ahead := range []time.Duration{time.Hour, -time.Hour} {
		for wrong := range 3 {
			t.Run(fmt.Sprintf("%v on node %d", ahead, wrong), func(t *testing.T) {
				s := newClockSim(t, 3)
				s.pass(time.Minute)
				s.nodes[wrong].ahead = ahead
				s.pass(time.Hour)
				for _, n := range s.nodes {
					s.lead(n)
					s.pass(time.Minute)
				}
				s.right = s.right.Add(24 * time.Hour)
				s.restart(s.nodes...)
				s.lead(s.nodes[wrong])
				s.pass(time.Minute)
				s.nodes[wrong].ahead = 0
				s.pass(time.Hour)
			})
		}
	}
}

// TestFewWrongClocksChangeNoExpiry: two of five wall clocks are wrong for a long time, and two
// other nodes are down. So most of those that answer agree on a wrong time.
func TestFewWrongClocksChangeNoExpiry(t *testing.T) {
	s := newClockSim(t, 5)
	s.pass(time.Minute)
	s.nodes[1].ahead, s.nodes[2].ahead = time.Hour, time.Hour
	s.nodes[3].down, s.nodes[4].down = true, true
	s.pass(time.Hour)
}

// TestGrownClusterThatRestartsEndsNoKeyEarly: the first node's clock is an hour slow. Soon after
// two nodes with right clocks have joined it, all machines restart.
func TestGrownClusterThatRestartsEndsNoKeyEarly(t *testing.T) {
	s := newClockSim(t, 3)
	for _, n := range s.nodes[1:] {
		n.ahead = time.Hour // the simulation's true time is that of the first node
	}
	s.pass(Pause)
	s.wantTimeOfDay(time.Hour)
	s.restart(s.nodes...)
	s.lead(s.nodes[1])
}

// TestAloneNodeEndsNoKeyEarlyOrLate: a single node has nobody to ask. Its time of day follows its
// wall clock at once, but the time by which keys expire never does.
func TestAloneNodeEndsNoKeyEarlyOrLate(t *testing.T) {
	s := newClockSim(t, 1)
	n := s.nodes[0]
	for _, ahead := range []time.Duration{time.Hour, 0, -time.Hour, 0} {
		n.ahead = ahead
		s.pass(Pause)
		s.wantTimeOfDay(ahead)
	}
	for _, ahead := range []time.Duration{time.Hour, -time.Hour} {
		n.ahead = ahead
		s.pass(Pause)
		s.wantTimeOfDay(ahead)
		s.right = s.right.Add(24 * time.Hour) // the machine is off for a day
		s.restart(n)
		s.lead(n)
	}
	s.right, n.uptime, n.ahead = s.right.Add(time.Hour), n.uptime+time.Hour, 0 // only the process is stopped, and the clock is set
	s.lead(n)
	s.pass(Pause)
	s.wantTimeOfDay(0)
}

// TestAloneNodeCountsALongStopByItsWallClock: its steady clock is a thousandth too slow.
func TestAloneNodeCountsALongStopByItsWallClock(t *testing.T) {
	s := newClockSim(t, 1)
	s.right, s.leader.uptime = s.right.Add(24*time.Hour), s.leader.uptime+24*time.Hour-86*time.Second
	s.lead(s.leader)
}

// TestTwoNodesThatDisagree: nobody can tell which clock is right. So the cluster's clock follows
// neither. After a restart of both nodes, it takes the earlier time, so that no key expires too
// early.
func TestTwoNodesThatDisagree(t *testing.T) {
	s := newClockSim(t, 2)
	s.nodes[1].ahead = time.Hour
	s.pass(time.Hour)
	s.wantTimeOfDay(0)
	s.restart(s.nodes...)
	s.lead(s.nodes[1])
	s.pass(time.Hour)
}

// TestIdleClusterKeepsTime: for a week nobody writes, and the steady clocks of the machines are not
// exact.
func TestIdleClusterKeepsTime(t *testing.T) {
	s := newClockSim(t, 3)
	s.nodes[0].pace, s.nodes[1].pace = 1.0002, 0.9998
	s.allowed = 100 * time.Millisecond
	s.pass(7 * 24 * time.Hour)
	for _, n := range s.nodes {
		s.lead(n)
	}
}

// TestSuspendedMachines: while a machine is suspended, its steady clock stands still.
func TestSuspendedMachines(t *testing.T) {
	s := newClockSim(t, 3)
	s.pass(time.Minute)
	s.nodes[1].down = true
	s.pass(8 * time.Hour)
	s.nodes[1].down = false
	s.allowed = 8 * time.Hour
	s.lead(s.nodes[1]) // before it hears the time from the others
	s.allowed = tolerance
	s.pass(time.Second)

	s.right = s.right.Add(8 * time.Hour) // all machines were suspended
	s.allowed = 9 * time.Hour
	s.pass(11 * time.Minute)
	s.wantTimeOfDay(0)
}

// TestLogThatIsAhead: a leader of an older version had a wrong clock, so the time in the log is an
// hour ahead. The cluster's clock goes on from there, at the usual pace.
func TestLogThatIsAhead(t *testing.T) {
	s := newClockSim(t, 3)
	s.logged = s.right.Add(time.Hour)
	s.allowed = time.Hour + tolerance
	s.lead(s.nodes[1])
	before := s.leader.Now()
	s.pass(time.Hour)
	if passed := s.leader.Now().Sub(before); passed < time.Hour-tolerance {
		t.Errorf("in an hour %v have passed", passed)
	}
	s.wantTimeOfDay(0)
}

// TestRestartWithoutAMajorityOfRightClocks: one of three nodes is down, and the clock of another
// one is wrong.
func TestRestartWithoutAMajorityOfRightClocks(t *testing.T) {
	for _, ahead := range []time.Duration{time.Hour, -time.Hour} {
		s := newClockSim(t, 3)
		s.pass(time.Minute)
		s.nodes[0].down, s.nodes[2].ahead = true, ahead
		s.restart(s.nodes[1], s.nodes[2])
		if alone := s.nodes[2]; alone.Guess([]Reading{alone.Read(), {Cluster: 1}}, 3) { // the second one is a standby that was paused
			t.Error("a node takes the time from its own clock, and could ask another one")
		}
		s.lead(s.nodes[2])
		s.pass(time.Hour)
		s.right = s.right.Add(24 * time.Hour)
		s.restart(s.nodes...) // also the node that was down
		s.lead(s.nodes[2])
	}
}

// TestPausedLeaderKeepsTheTime: the leader is paused between its request and each answer, so the
// others' clocks seem to be ahead.
func TestPausedLeaderKeepsTheTime(t *testing.T) {
	s := newClockSim(t, 3)
	s.pass(time.Minute)
	var readings []Reading
	for _, n := range s.nodes {
		r, ok := s.leader.Sample(time.Second, func() (Reading, error) {
			s.right = s.right.Add(5 * time.Second)
			for _, n := range s.nodes {
				n.uptime += 5 * time.Second
			}
			return n.Read(), nil
		})
		if ok {
			readings = append(readings, r)
		}
	}
	s.leader.Compare(readings, 3)
	s.write()
}

// TestNodeThatWasCutOffEndsNoKeyEarly: a node hears nobody for a day, and its steady clock runs a
// thousandth too fast. When it is back, one of the other nodes stops, or the node itself leads. All
// wall clocks are right. Before this was fixed, keys nevertheless expired 86 seconds early.
func TestNodeThatWasCutOffEndsNoKeyEarly(t *testing.T) {
	for _, leads := range []bool{false, true} {
		s := newClockSim(t, 3)
		s.pass(time.Minute)
		s.nodes[2].cutOff, s.nodes[2].pace = true, 1.001
		s.pass(24 * time.Hour)
		s.nodes[2].cutOff, s.nodes[1].down = false, true
		s.nodes[2].last = time.Time{} // its clock may go back now
		if leads {
			s.lead(s.nodes[2])
		}
		s.pass(time.Minute)
	}
}

// TestPausedMachinesDoNotSetALeaderBack: the leader of five nodes fails while two machines are
// suspended. When these are back, another node leads. It must not take over their old time. Since
// it has not heard the time for an hour, it may set its clock back by a thousandth of that hour.
func TestPausedMachinesDoNotSetALeaderBack(t *testing.T) {
	s := newClockSim(t, 5)
	s.allowed = 4 * time.Second
	s.pass(time.Minute)
	s.leader.down, s.nodes[1].down, s.nodes[2].down = true, true, true
	s.pass(time.Hour)
	for _, n := range s.nodes[1:3] {
		n.down, n.ahead = false, -time.Hour
	}
	s.nodes[3].cutOff = true
	s.lead(s.nodes[4])
}

// TestNodeThatRestartedAloneEndsNoKeyEarly: a node restarts, and nobody tells it the time for a
// day. Its steady clock runs a thousandth too fast. Then it leads.
func TestNodeThatRestartedAloneEndsNoKeyEarly(t *testing.T) {
	s := newClockSim(t, 3)
	n := s.nodes[2]
	s.restart(n)
	n.cutOff, n.pace = true, 1.001
	s.pass(24 * time.Hour)
	n.cutOff = false
	s.lead(n)
}

// TestLogThatIsSecondsAheadDoesNotHideTheRightClock: after a restart, the log is two seconds ahead
// of the only right clock that answers. The other clock is an hour ahead.
func TestLogThatIsSecondsAheadDoesNotHideTheRightClock(t *testing.T) {
	s := newClockSim(t, 3)
	s.allowed = 2 * time.Second
	s.logged = s.right.Add(s.allowed)
	s.nodes[0].down, s.nodes[1].ahead = true, time.Hour
	s.restart(s.nodes[1:]...)
	s.lead(s.nodes[2])
}

// TestLeaderThatSleptEndsNoKeyEarly: the leader's machine sleeps for a day, and its steady clock
// runs a thousandth too fast. When it wakes up, it compares the clocks once before it notices that
// another node leads.
func TestLeaderThatSleptEndsNoKeyEarly(t *testing.T) {
	s := newClockSim(t, 3)
	n := s.leader
	s.lead(s.nodes[1])
	n.cutOff, n.pace = true, 1.001
	s.pass(24 * time.Hour)
	n.Compare([]Reading{n.Read().asOf(n.uptime)}, 3)
	n.cutOff = false
	s.lead(n)
}

// TestPausedMachineDoesNotKnowTheTime: a machine was paused for an hour. When it is back, it has
// the log up to 20 minutes ago. Since then the leader has been down. The clock of the third node is
// an hour ahead, so there is no majority. A key that is written now must not expire early.
func TestPausedMachineDoesNotKnowTheTime(t *testing.T) {
	s := newClockSim(t, 3)
	s.pass(time.Minute)
	paused := s.nodes[2]
	s.nodes[1].ahead, paused.down = time.Hour, true
	s.pass(40 * time.Minute)
	s.leader.down = true
	s.pass(20 * time.Minute)
	paused.down = false
	s.allowed = time.Hour
	s.lead(paused)
	if early := s.right.Sub(s.leader.Now().Add(s.leader.Doubt())); early > tolerance {
		t.Errorf("a key that is written now will expire %v early", early)
	}
}

// TestKeyWrittenAfterMostMachinesWerePausedLivesOn: two of three machines are paused, and the
// leader goes on with its old time. A minute later the third node leads, or one of the two stops.
// The time must not jump then, or the keys of that minute would expire early.
func TestKeyWrittenAfterMostMachinesWerePausedLivesOn(t *testing.T) {
	for _, pause := range []time.Duration{5 * time.Minute, time.Hour} {
		for _, leads := range []bool{false, true} {
			s := newClockSim(t, 3)
			s.allowed = pause + tolerance
			s.pass(time.Minute)
			s.nodes[0].down, s.nodes[1].down = true, true
			s.pass(pause)
			s.nodes[0].down, s.nodes[1].down = false, false
			s.pass(time.Minute)
			written := s.leader.Now()
			if leads {
				s.lead(s.nodes[2])
			} else {
				s.nodes[1].down = true
			}
			s.pass(time.Second)
			if aged := s.leader.Now().Sub(written); aged > time.Second+tolerance {
				t.Errorf("after a pause of %v, keys age by %v in a second", pause, aged)
			}
		}
	}
}
