package main

// Members.
var memberChanges = []change{
	// A node agrees to a second set of founders.
	{"two-promises", "cluster TestNodeKeepsItsPromises", `it agreed to two sets`, edits{
		{"cluster/member_bootstrap.go", `case id.Prepared != nil && id.Prepared.ClusterID != set.ClusterID:`, `case false:`},
	}},
	// Founding nodes wait for one that has lost its disk.
	{"founders-wait-for-ever", "cluster TestFoundingSurvivesALostDisk", `clusters: map`, edits{
		{"cluster/member_bootstrap.go", `|| !b.succeeded(silent) {`, `|| true {`},
	}},
	// A node without --join admits others, and so founds a second cluster when it loses its volume.
	{"lone-node-admits-others", "cluster TestNodeWithoutJoinAdmitsNobodyUntilItHasJoin", `n2 says`, edits{
		{"cluster/member_votes.go", `if m.cfg.Alone {`, `if false {`},
	}},
	// A member starts without --join.
	{"member-without-join", "cluster TestMemberDoesNotStartWithoutJoin", `the start has returned <nil>`, edits{
		{"cluster/member_alone.go", `if !n.cfg.Alone {`, `if true {`},
	}},
	// A removal is not refused when the remaining voters could not commit writes (consul #5922).
	{"quorum-may-shrink", "cluster TestRemovalThatWouldLoseQuorumIsRefused", `member_admin_test.go:\d+: `, edits{
		{"cluster/member_admin.go", `if err := c.checkRemoval(id); err != nil {`, `if err := c.checkRemoval(id); err != nil && false {`},
	}},
	// A node is told that it was removed before its removal is committed.
	{"removed-before-it-is-committed", "cluster TestRemovalThatIsNotCommittedHarmsNobody", `takes itself for removed`, edits{
		{"cluster/member_votes.go", `if err := s.barrier(ctx); err != nil {
		return fmt.Errorf("cannot find out`, `if err := ctx.Err(); err != nil {
		return fmt.Errorf("cannot find out`},
	}},
	// Every standby immediately becomes a voter (consul #5922).
	{"votes-for-everybody", "tests/integration TestShortLivedNodesDoNotStopTheCluster", `write \d+ of k\d-`, edits{
		{"cluster/internal/placement/placement.go", `now := plan{members: members}`, `now := plan{members: members}
			if len(now.standbys()) > 0 {
				return now.promote().steps
			}`},
	}},
	// A node counts as healthy whenever it answers, even while it gets no entries.
	{"answers-without-entries", "cluster TestHealthNoticesAFollowerWithoutReplication", `health_test.go:\d+: `, edits{
		{"cluster/internal/saferaft/silence.go", `last := t.Replicated.Get()`, `last := time.Now()`},
	}},
	// A node answers for another one that had its address before.
	{"anybody-answers", "transport TestMessageForAnotherNodeIsRefused", `call: `, edits{
		{"transport/hello.go", `if h.To != p.cfg.NodeID {`, `if false {`},
	}},
	// A node decides by itself whether it is ready, and does not ask the leader.
	{"ready-alone", "tests/integration TestRollingRestartByReadyzNeverStopsWrites", `with a full disk is not ready`, edits{
		{"internal/server/server.go", `return s.view.Fit(time.Now())`, `return nil`},
	}},
	// The leader raises the feature level although a client has just stored a key with the reserved
	// prefix, so that key disappears.
	{"level-hides-a-stray", "cluster TestStrayThatArrivesWithThePromisesIsNotHidden", `has the level, although`, edits{
		{"cluster/member_level.go", `tx.CountKeys().Strays > 0`, `false`},
	}},
	// The leader adds a node that cannot read what the cluster writes.
	{"old-node-joins", "tests/integration TestOldVersionCannotEnterARaisedCluster", `has agreed to feature level`, edits{
		{"cluster/member_level.go", `if supported >= promised {`, `if true {`},
		{"cluster/member_votes.go", `if joins.OK && joins.MaxLevel < level {`, `if false {`},
	}},
	// While the secret is rotated, a node drops the packets of nodes that encrypt with the other key.
	{"gossip-tries-one-key", "cluster/internal/gossip TestNewsSpreadsWhileTheSecretIsRotated", `has not heard`, edits{
		{"cluster/internal/gossip/screen.go", `range s.ring.GetKeys() {`, `range s.ring.GetKeys()[:1] {`},
	}},
}
