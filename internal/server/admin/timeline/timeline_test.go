package timeline

import (
	"slices"
	"testing"
	"time"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/internal/sys/vitals"
)

// scene is a cluster of three that a Timeline looks at once a second.
type scene struct {
	*Timeline
	now   time.Time
	state cluster.Members
	nodes [3]vitals.Activity
}

func newScene() *scene {
	s := &scene{Timeline: New("n1"), state: cluster.Members{Leader: "n1", Verdict: cluster.Verdict{Writes: true}}}
	s.now = s.started
	for i, id := range []string{"n1", "n2", "n3"} {
		s.state.Members = append(s.state.Members, cluster.Status{ID: id, RaftID: id + "~a", Role: cluster.RoleFollower, Vote: cluster.Voter, Term: 2})
		s.nodes[i].Started = s.now
	}
	s.state.Members[0].Role = cluster.RoleLeader
	return s
}

// pass lets seconds pass, in each of which every node that answers takes 100 writes.
func (s *scene) pass(seconds int) {
	for range seconds {
		for i := range s.nodes {
			s.nodes[i].UptimeMS += 1000
			s.nodes[i].Writes += 100
		}
		s.look()
	}
}

func (s *scene) look() {
	s.now = s.now.Add(time.Second)
	state := s.state
	state.Members = slices.Clone(state.Members)
	for i := range state.Members {
		if state.Members[i].Role != cluster.RoleUnreachable {
			state.Members[i].Vitals = &vitals.Vitals{Activity: s.nodes[i]}
		}
	}
	s.Look(s.now, state)
}

func (s *scene) lastPoint() Point { return s.points[len(s.points)-1] }

func TestChartsAddUpTheNodesThatAnswer(t *testing.T) {
	s := newScene()
	want := func(when string, writes int64, unknown uint64, missing int) {
		t.Helper()
		if p := s.lastPoint(); p.Writes != writes || p.Unknown != unknown || p.Missing != missing {
			t.Errorf("%s: %+v, want %d writes a second, %d unknown, %d missing", when, p, writes, unknown, missing)
		}
	}
	s.pass(2)
	s.nodes[1].Unknown += 7
	s.pass(1)
	want("all answer", 300, 7, 0)
	s.look()
	want("no node has measured again", 300, 0, 0)
	s.state.Members[2].Role = cluster.RoleUnreachable
	s.pass(10)
	want("n3 is cut off", 200, 0, 1)
	if seen := s.Overview(s.now, 0).LastSeen["n3~a"]; seen.At != s.at-10_000 || seen.Status.Vitals == nil {
		t.Errorf("the last report of n3 is %+v at %d", seen, s.at)
	}
	s.state.Members[2].Role = cluster.RoleFollower
	s.pass(1)
	want("what n3 did meanwhile is no spike", 300, 0, 0)
	s.nodes[1] = vitals.Activity{Started: s.now}
	s.pass(1)
	want("n2 counts from zero", 200, 0, 0)
	s.pass(1)
	want("n2 has measured twice", 300, 0, 0)
}

func TestEventsTellWhatHappenedOnce(t *testing.T) {
	s := newScene()
	n := s.state.Members
	s.pass(2)
	n[2].Problem = "has applied entry 3 of 2000" // too short to be told
	s.pass(1)
	n[2].Problem = "its disk is full, 9000 entries behind"
	s.pass(5)
	n[2].Problem = ""
	s.pass(1)
	n[0].Role, s.state.Leader, s.state.Writes = cluster.RoleFollower, "", false
	n[1].Role, n[0].Problem, n[2].Problem = cluster.RoleUnreachable, cluster.ErrNoLeader.Error(), cluster.ErrNoLeader.Error()
	s.pass(5)
	if o := s.Overview(s.now, 0); !s.lastPoint().NoWrites || o.NoWritesSince != o.At-4000 {
		t.Errorf("without a leader: %+v, since %d at %d", s.lastPoint(), o.NoWritesSince, o.At)
	}
	n[2].Role, n[2].Term, s.state.Leader, s.state.Writes, n[0].Problem, n[2].Problem = cluster.RoleLeader, 3, "n3", true, "", ""
	s.pass(2)
	n[1].Role, s.nodes[1] = cluster.RoleFollower, vitals.Activity{Started: s.now}
	s.pass(2)
	s.state.Members = n[:2]
	s.pass(2)
	var got []string
	for _, e := range s.Overview(s.now, 0).Events {
		got = append(got, e.Text)
	}
	want := []string{
		"n1 started, and began this timeline", "n1 leads in term 2", "The disk of n3 is full", "The disk of n3 has room again",
		"n2 stopped answering", "n1 can take no writes", "n3 was elected in term 3", "Writes resumed after about 5s", "n2 was restarted", "n3 left the cluster",
	}
	if !slices.Equal(got, want) {
		t.Errorf("the events are\n%q, want\n%q", got, want)
	}
}

func TestBackupThatAllNodesReportIsOneEvent(t *testing.T) {
	s := newScene()
	s.look()
	before, ended := len(s.events), s.now
	for i := range s.state.Members {
		s.state.Members[i].LastBackup, s.state.Members[i].LastBackupNode = ended, "n2"
		s.look()
	}
	if got := s.events[before:]; len(got) != 1 || got[0].Text != "A backup through n2 was verified" {
		t.Errorf("the events are %+v", got)
	}
}

func TestEventsCallAHealingAHealing(t *testing.T) {
	s := newScene()
	s.pass(2)
	s.state.Members[2].Role = cluster.RoleUnreachable
	s.pass(1)
	successor := cluster.Status{ID: "n3", RaftID: "n3~b", Role: cluster.RoleNonVoter, Vote: cluster.Standby, Problem: "it is healing", Disk: &cluster.DiskState{Stage: cluster.StageCopying}}
	s.state.Members[2] = successor
	s.pass(5)
	successor.Problem, successor.Disk, successor.Vote = "", &cluster.DiskState{Stage: cluster.StageHealed}, cluster.Voter
	s.state.Members[2] = successor
	s.pass(5)
	var got []string
	for _, e := range s.Overview(s.now, 0).Events[2:] {
		got = append(got, e.Text)
	}
	if want := []string{"n3 stopped answering", "n3 is healing: it gets the data again", "n3 became a voter", "n3 was healed"}; !slices.Equal(got, want) {
		t.Errorf("the events are\n%q, want\n%q", got, want)
	}
}

func TestTimelineKeepsAnHourAndReadersMissNothing(t *testing.T) {
	s := newScene()
	after, points, events := int64(0), 0, 0
	const seconds = 4000
	for i := range seconds {
		s.state.Members[0].Term++
		if s.pass(1); i%7 == 0 || i == seconds-1 {
			o := s.Overview(s.now, after)
			after, points, events = o.At, points+len(o.Points), events+len(o.Events)
		}
	}
	if points != seconds || events != seconds+1 {
		t.Errorf("a reader got %d points and %d events in %d seconds", points, events, seconds)
	}
	if o := s.Overview(s.now, 0); len(o.Points) != 3600 || len(o.Events) != maxEvents {
		t.Errorf("the timeline keeps %d points and %d events", len(o.Points), len(o.Events))
	}
}
