package main

// Who leads.
var leaderChanges = []change{
	// A leader whose disk hangs goes on with its heartbeats (hashicorp/raft#503, #614, consul
	// #22064).
	{"stalled-leader-keeps-leading", "tests/integration TestLeaderWhoseDiskHangsIsReplaced", `has ended over a fault`, edits{
		{"cluster/internal/saferaft/transport.go", `if err := t.watch.Stalled(); err != nil {
		return err
	}
	send := t.sendEntries`, `send := t.sendEntries`},
	}},
	// A follower answers heartbeats only when its disk has answered, so a slow disk deposes the
	// leader.
	{"heartbeats-wait-for-disks", "cluster TestBusyFollowerKeepsItsLeader", `a read while the disk was slow|there was an election`, edits{
		{"cluster/internal/saferaft/heartbeat.go", `time.NewTimer(heartbeatWait)`, `time.NewTimer(time.Hour)`},
	}},
	// A busy follower answers heartbeats for as long as it is busy, even those of leaders that it
	// does not follow.
	{"any-leader-is-answered", "cluster/internal/saferaft TestHeartbeatsWaitForRaftOnDoubt", `was answered while raft was busy`, edits{
		{"cluster/internal/saferaft/heartbeat.go", `if ok && time.Since(t.taken.Get()) < t.watch.LongestRequest() && t.logs.Follows(string(req.ID), req.Term) {`, `if ok {`},
	}},
	// After a pause, a node decides that the others are gone before it has read their messages.
	{"pauses-cost-the-leader", "tests/integration TestPausedMachineKeepsItsLeader", `pauses, and [0-9]+ elections`, edits{
		{"cluster/internal/saferaft/timeouts.go", `return !p.due.IsZero() &&`, `return false &&`},
	}},
	// A leader steps down after half a second without an answer, even if answers have been slow
	// recently.
	{"fixed-lease", "cluster/internal/saferaft TestLateAnswersKeepALeaderWithAnExtendedTimeout", `i/o timeout`, edits{
		{"cluster/internal/saferaft/timeouts.go", `return p.timeout(maxTimeoutFactor) - p.usual`, `return 0`},
	}},
	// The first large value on an idle, slow link delays a heartbeat, and the leader steps down.
	{"unnoticed-burst", "internal/server TestSuddenBurstOfLargeWritesCausesNoElection", `the cluster has lost its leader`, edits{
		{"cluster/internal/saferaft/timeouts.go", `p.burst = time.Now()`, `p.burst = time.Time{}`},
	}},
	// A voter votes for another node although it has promised the leader not to.
	{"votes-in-spite-of-a-promise", "cluster TestLeaseEndsBeforeAnotherLeaderWrites", `the old one reads by its lease`, edits{
		{"cluster/group_replicas.go", `&& !r.voter.Promised()`, ``},
	}},
	// A stopping leader waits for a voter with sorted keys until no time is left for the transfer.
	{"sort-wait-takes-the-deadline", "cluster TestStoppingLeaderHandsOverAlthoughAllOthersSort", `has used up the time`, edits{
		{"cluster/leader_sorted.go", `time.Until(deadline)/2`, `time.Until(deadline)`},
	}},
}
