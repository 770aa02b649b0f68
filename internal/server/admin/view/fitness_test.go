package view

import (
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/cluster"
)

func TestReadyMeansThatOthersMayRelyOnTheNode(t *testing.T) {
	now := time.Now()
	status := func(self cluster.Status, writes bool) *cluster.ClusterStatus {
		self.RaftID = "n1~a"
		return &cluster.ClusterStatus{
			Verdict: cluster.Verdict{Writes: writes, Summary: "the cluster takes no writes"},
			Nodes:   []cluster.Status{self}, Health: cluster.Health{Nodes: make([]cluster.NodeHealth, 1)},
		}
	}
	follower := cluster.Status{Role: cluster.RoleFollower, Commit: 100}
	leader := cluster.Status{Role: cluster.RoleLeader, Commit: 100}
	with := func(st cluster.Status, change func(*cluster.Status)) cluster.Status { change(&st); return st }
	for _, c := range []struct {
		name    string
		started bool
		status  *cluster.ClusterStatus
		waiting int
		want    string // why the node is not ready, or "" if it is ready
	}{
		{"a follower", false, status(follower, true), 5, ""},
		{"a leader", false, status(leader, true), 0, ""},
		{"no leader yet", false, &cluster.ClusterStatus{}, 0, "has not said yet"},
		{"just started, and 100 entries behind", false, status(with(follower, func(s *cluster.Status) { s.Behind = 100 }), true), 0, "100 entries behind"},
		{"busy, and 100 entries behind", true, status(with(follower, func(s *cluster.Status) { s.Behind = 100 }), true), 0, ""},
		{"a full disk", true, status(with(follower, func(s *cluster.Status) { s.Problem = "its disk is full" }), true), 0, "disk is full"},
		{"a healthy follower of a cluster without a majority", true, status(follower, false), 0, ""},
		{"its leader", true, status(leader, false), 0, "takes no writes"},
		{"a leader whose entries wait", true, status(leader, true), 5, "entry 101 waits"},
	} {
		f := fitness{self: "n1~a", started: c.started}
		f.look(now, c.status, 0)
		f.look(now.Add(2*commitLimit), c.status, c.waiting)
		err := f.check(now.Add(2 * commitLimit))
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", c.name, err, c.want)
		}
	}

	f := fitness{self: "n1~a"}
	awaited := status(cluster.Status{Role: cluster.RoleNonVoter}, true)
	awaited.Health.Nodes[0] = cluster.NodeHealth{RaftID: "n1~a", Awaited: true}
	f.look(now, awaited, 0)
	if err := f.check(now); err == nil || !strings.Contains(err.Error(), "about to get its vote") {
		t.Errorf("a standby that the cluster needs as a voter: %v", err)
	}
	f.look(now, status(follower, true), 0)
	f.look(now.Add(18*time.Second), &cluster.ClusterStatus{}, 0)
	if err := f.check(now.Add(18 * time.Second)); err == nil || !strings.Contains(err.Error(), "18s") {
		t.Errorf("the leader has been silent for 18 s: %v", err)
	}
}
