package main

// Reads.
var readChanges = []change{
	// A leader answers reads without asking whether it still leads (etcd #20418; Jepsen on Consul
	// and etcd, 2014).
	{"no-confirmation", "tests/integration TestPausedLeaderServesNoStaleRead", `stale read: n\d was paused`, edits{
		{"cluster/internal/confirm/rounds.go", `err := r.majority(term)`, `var err error`},
	}},
	// The same fault as above, but only the check of the history can notice it.
	{"no-confirmation-history", "tests/integration/chaos TestHistoryWithPausedLeadersIsLinearizable", `explains every answer`, edits{
		{"cluster/internal/confirm/rounds.go", `err := r.majority(term)`, `var err error`},
	}},
	// A leader answers a read although it was deposed while it read. The next leader's wait for its
	// commit index would hide that, so it is off too.
	{"read-outlasts-its-leader", "internal/server TestValueThatWasReadDoesNotGoBack", `after that another one read`, edits{
		{"internal/executor/read.go", `l.group.LeaderTerm() != term`, `false`},
		{"cluster/group_feed.go", `if index <= g.AppliedIndex() {`, `if true {`},
	}},
	// Read replicas count in the confirmation of a leader, as they do in raft's VerifyLeader.
	{"non-voters-confirm", "cluster TestNonVotersAreNotAsked", `others \[|a non-voter counts itself`, edits{
		{"cluster/group_instance.go", `if s.Suffrage != raft.Voter {`, `if false {`},
	}},
	// A new leader serves before it has applied what earlier leaders acknowledged (I9).
	{"no-barrier", "tests/integration TestNewLeaderServesWhatWasAcknowledgedBefore", `stale read: .* was acknowledged`, edits{
		{"cluster/leader.go", `err := s.first(ctx, term)`, `go func() { _ = s.first(ctx, term) }()
			err := ctx.Err()`},
	}},
	// A read does not wait for a write that was reported as unknown and may still be applied.
	{"reads-overtake-unknown-writes", "cluster TestReadAfterAnUnknownWriteSettlesIt", `a read saw .* while the write was on its way`, edits{
		{"cluster/group.go", `if err := s.proposer.Settle(ctx); err != nil {`, `if err := ctx.Err(); err != nil {`},
	}},
	// A connection that watches keys may get stale reads, older than what WATCH saw.
	{"stale-reads-while-watching", "internal/api/resp TestReadModeIsThatOfOneConnection", `after .*STALE:250.*STALE:250.*STALE:250`, edits{
		{"internal/api/resp/session.go", `mode.Stale && !c.tx.watches()`, `c.mode.Stale`},
	}},
	// KEYS walks the keys while they change.
	{"keys-without-a-snapshot", "internal/server TestKeysShowsARenamedKeyUnderOneName", `KEYS .*job: `, edits{
		{"internal/command/key_scan.go", `if keys == nil {`, `if keys == nil || tx != nil {`},
	}},
	// MGET reads one key after the other, and may show half of an MSET.
	{"half-an-mset", "cluster/propose TestMGETShowsNoHalfOfAnMSET", `MGET shows half of an MSET`, edits{
		{"cluster/propose/tx_read.go", `total := 0`, `if true {
		return command.GetEach(tx, keys, maxBytes)
	}
	total := 0`},
	}},
	// Values are served without looking at their checksum.
	{"reads-without-checksum", "tests/integration TestFlippedBitsAreNeverServed", `GET returned`, edits{
		{"bitcask/internal/disk/mapping.go", `binary.LittleEndian.Uint32(head); sum != want {`, `binary.LittleEndian.Uint32(head); false {`},
	}},
	// A merge closes a file that Preload still uses.
	{"preload-loses-its-file", "bitcask/engine TestMergeClosesNoFileThatPreloadUses", `that Preload still uses`, edits{
		{"bitcask/engine/read_cold.go", `defer l.leave()
	it, seg, err :=`, `l.leave()
	it, seg, err :=`},
	}},
}
