package admin

import (
	"strings"
	"testing"

	"github.com/raftcask/raftcask/cluster"
)

func TestTablesOfNodesFit80Columns(t *testing.T) {
	const host = "raftcask-0.raftcask-headless.production.svc.cluster.local"
	nodes := []cluster.Status{
		{ID: "raftcask-0", Role: cluster.RoleLeader, Term: 120, Applied: 1 << 40, Keys: 10_000_000, DiskBytes: 5 << 30, RespAddr: host + ":7379", PeerAddr: host + ":9379", Version: "v2"},
		{ID: "raftcask-1", Role: cluster.RoleUnreachable, Version: "v1", Zone: "australia-southeast1-a"},
		{ID: "raftcask-2", Role: cluster.RoleFollower, Version: "v2", RoundTripMS: 41.26},
	}
	var out strings.Builder
	status := cluster.ClusterStatus{Nodes: nodes, LevelWaits: "raftcask-1 does not answer"}
	if err := (statusResult{status}).WriteText(&out); err != nil {
		t.Fatal(err)
	}
	if err := (membersResult{cluster.Members{Members: nodes}}).WriteText(&out); err != nil {
		t.Fatal(err)
	}
	if tooWide(out.String()) {
		t.Errorf("too wide:\n%s", &out)
	}
	for _, want := range []string{host + ":7379", host + ":9379", "feature level 0, version v1 on raftcask-1, v2 on raftcask-0", "41.3ms", "australia-southeast1-a", "waits: raftcask-1 does not answer"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("%q is missing:\n%s", want, &out)
		}
	}
}

func TestQuarantinedNodeIsNotShownAsACandidate(t *testing.T) {
	nodes := []cluster.Status{
		{ID: "n1", Vote: "voter", Role: cluster.RoleCandidate, Disk: &cluster.DiskState{Stage: cluster.StageWaiting}, Applied: 9},
		{ID: "n2", Vote: "voter", Role: cluster.RoleCandidate, Disk: &cluster.DiskState{Stage: cluster.StageWaiting}, Term: 4},
		{ID: "n3", Vote: "voter", Role: cluster.RoleCandidate, Disk: &cluster.DiskState{Stage: cluster.StageHealed}},
	}
	var out strings.Builder
	if err := (statusResult{cluster.ClusterStatus{Nodes: nodes}}).WriteText(&out); err != nil {
		t.Fatal(err)
	}
	if err := (membersResult{cluster.Members{Members: nodes}}).WriteText(&out); err != nil {
		t.Fatal(err)
	}
	words := strings.Join(strings.Fields(out.String()), " ")
	for _, want := range []string{"n1 quarantined - 9", "n1 voter quarantined 9 no", "n2 candidate 4", "n3 candidate 0"} {
		if !strings.Contains(words, want) {
			t.Errorf("%q is missing:\n%s", want, &out)
		}
	}
}
