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
	// The leader adds a node that cannot read what the cluster writes.
	{"old-node-joins", "tests/integration TestOldVersionCannotEnterARaisedCluster", `has agreed to feature level`, edits{
		{"cluster/member_level.go", `if supported >= promised {`, `if true {`},
	}},
	// Below the floor, a write stores a hidden key, and the level can never rise.
	{"write-below-the-floor", "cluster TestStrayHoldsWritesBackUntilItIsDeleted", `a write is applied, although`, edits{
		{"cluster/propose/tx_operation.go", `tx.gate != nil &&`, `false &&`},
	}},
	// The same for a long command.
	{"long-write-below-the-floor", "cluster TestMissingMemberHoldsWritesBackUntilItIsRemoved", `a long command passes the gate`, edits{
		{"cluster/propose/long.go", `p.gate(),`, `nil,`},
	}},
	// A delete in a pipeline runs before the write that the gate has refused.
	{"delete-overtakes-at-the-gate", "cluster TestMissingMemberHoldsWritesBackUntilItIsRemoved", `only the delete before the write`, edits{
		{"cluster/propose/queue_request.go", `errors.Is(result.refusal, ErrBelowFloor)`, `errors.Is(nil, ErrBelowFloor)`},
	}},
	// Old data rises beyond the level of the last release, which can then no longer run.
	{"old-data-passes-the-floor", "cluster TestOldDataRisesToTheFloorAndNoFurther", `the downgrade window is not open`, edits{
		{"cluster/member_level.go", `o.highest = keyspace.FloorLevel`, `_ = keyspace.FloorLevel`},
	}},
	// A new cluster takes no writes while one of its bootstrap members is down.
	{"new-cluster-below-the-floor", "cluster TestNewClusterTakesWritesWithoutABootstrapMember", `takes no writes`, edits{
		{"cluster/leader.go", `s.beginAtFloor(ctx)`, ``},
	}},
	// A node opens its data beside members of too old a release.
	{"start-beside-an-old-member", "tests/integration TestNodeDoesNotStartBesideTooOldAMember", `does not exit with 2|the directory has changed`, edits{
		{"cluster/member_floor.go", `return n.checkReleases(ctx, n.addrs.IDs()...)`, `return nil`},
	}},
	// While the secret is rotated, a node drops the packets of nodes that encrypt with the other key.
	{"gossip-tries-one-key", "cluster/internal/gossip TestNewsSpreadsWhileTheSecretIsRotated", `has not heard`, edits{
		{"cluster/internal/gossip/screen.go", `range s.ring.GetKeys() {`, `range s.ring.GetKeys()[:1] {`},
	}},
}
