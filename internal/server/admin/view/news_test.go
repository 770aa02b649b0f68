package view

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/cluster"
)

// TestDeadNodeLeavesThreeLinesInTwentyMinutes: a dead node must not fill the log.
func TestDeadNodeLeavesThreeLinesInTwentyMinutes(t *testing.T) {
	var log bytes.Buffer
	n := newNews(slog.New(slog.NewTextHandler(&log, nil)), "n1")
	now := time.Now()
	looks := func(d time.Duration, role cluster.Role) {
		status := &cluster.ClusterStatus{ClusterID: "c", Leader: "n2", Nodes: []cluster.Status{
			{ID: "n1", RaftID: "n1~a", Role: cluster.RoleFollower},
			{ID: "n2", RaftID: "n2~a", Role: cluster.RoleLeader},
			{ID: "n3", RaftID: "n3~a", Role: role},
		}}
		for end := now.Add(d); now.Before(end); now = now.Add(time.Second) {
			n.look(now, status)
		}
	}
	looks(time.Minute, cluster.RoleFollower)
	looks(time.Second, cluster.RoleUnreachable) // one slow answer is not logged
	looks(time.Minute, cluster.RoleFollower)
	if got := log.String(); strings.Count(got, "\n") != 1 || !strings.Contains(got, "leader=n2") {
		t.Errorf("a healthy cluster: want the leader, got\n%s", got)
	}
	log.Reset()
	looks(19*time.Minute, cluster.RoleUnreachable)
	if got := log.String(); strings.Count(got, "\n") != 2 || strings.Count(got, "member=n3") != 2 {
		t.Errorf("a dead node: want a line and a reminder, got\n%s", got)
	}
	log.Reset()
	looks(time.Minute, cluster.RoleFollower)
	if got := log.String(); strings.Count(got, "\n") != 1 || !strings.Contains(got, "answers again") {
		t.Errorf("it is back: want one line, got\n%s", got)
	}
}
