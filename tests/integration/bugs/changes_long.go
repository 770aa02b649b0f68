package main

// Long commands.
var longChanges = []change{
	// A slow command stays in the proposer, and all writes wait for it.
	{"slow-commands-stay-in-the-proposer", "cluster/propose TestShortCommandCannotStopAllWritesForHours", `Slow:false`, edits{
		{"cluster/propose/long_attempt.go", `earned := min(a.parts, a.width)`, `earned := 1 << 30`},
	}},
	// Others write a key that the long command has read.
	{"keys-are-not-frozen", "cluster/propose TestLongCommandLosesNoUpdate", `early is "1"`, edits{
		{"cluster/propose/long_frozen.go", `held = held || f.has(key, w)`, `held = false`},
	}},
	// The long command reads a key whose last write is still in flight.
	{"long-command-reads-past-a-write", "cluster/propose TestLongCommandLosesNoUpdate", `late is "1"`, edits{
		{"cluster/propose/long_frozen.go", `seq := f.pending[hash]`, `seq := uint64(0)`},
	}},
	// Others create keys in a range that the long command has walked.
	{"ranges-are-not-frozen", "cluster/propose TestLongCommandHoldsOnlyThoseWhoWriteItsKeys", `beside DELPREFIX p: <nil>`, edits{
		{"cluster/propose/tx_walk.go", `tx.long.self.long.freezePrefix(prefix)`, ``},
	}},
	// A flush passes a long command, which then writes heads without their nodes.
	{"flush-passes-a-long-command", "cluster/propose TestLongCommandHoldsOnlyThoseWhoWriteItsKeys", `FLUSHALL beside`, edits{
		{"cluster/propose/long_frozen.go", `held := w.flushes || f.scope == scopeAll`, `held := f.scope == scopeAll`},
	}},
	// Writes fail, or miss its effects, while the last entry of a long command is applied.
	{"slow-apply-fails-others", "cluster/propose TestSlowLastEntryOfALongCommandFailsNobody", `its time was over`, edits{
		{"cluster/propose/long_commit.go", `case time.Since(c.stillFrom) < longestStandstill:`, `case false:`},
	}},
	// WATCH misses a key that was created and deleted while the transaction ran.
	{"long-transaction-misses-writes", "cluster/propose TestWatchSeesWritesBesideALongCommand", `key of another: false`, edits{
		{"cluster/propose/tx.go", `tx.long.isSelf() && tx.long.self.writtenSince(key, index)`, `false`},
	}},
	// A long command is proposed after its client was told UNKNOWN.
	{"long-command-outlives-its-deadline", "cluster/propose TestLongCommandIsNotProposedAfterItsDeadline", `applied after its client was told UNKNOWN: true`, edits{
		{"cluster/propose/long_commit.go", `if !now.Before(deadline) {`, `if false {`},
	}},
	// A follower's next message on a slot does not end the long command that it has given up.
	{"settled-long-command-goes-on", "cluster/propose TestLongCommandEndsWithoutATrace", `settled: its keys are still frozen`, edits{
		{"cluster/propose/long_frozen.go", `l.abortLocked(errSettled)`, ``},
	}},
	// A long command that uses one lease keeps all others from ending.
	{"long-command-stops-the-lease-clock", "cluster/propose TestDeadHoldersLeaseEndsOnTimeBesideALongCommand", `a dead holder keeps its lock`, edits{
		{"cluster/propose/long_frozen.go", `ticks && f.leveled()`, `ticks && false`},
	}},
	// A lease ends while its renewal waits for a long command.
	{"held-renewal-is-too-late", "cluster/propose TestRenewalThatALongCommandHoldsOutlastsTheLeader", `sent in time got`, edits{
		{"cluster/propose/long_frozen.go", `l.spared.add(l.id, renewals)`, ``},
	}},
	// The next leader ends the leases that the last one has spared.
	{"next-leader-ends-spared-leases", "cluster/propose TestRenewalThatALongCommandHoldsOutlastsTheLeader", `sent in time got`, edits{
		{"internal/command/lease_clock.go", `deadline = max(deadline, c.Spared)`, ``},
	}},
	// KEYS hides an expired key that the long command then keeps.
	{"kept-key-vanishes-for-a-while", "cluster/propose TestKeyThatALongCommandKeepsNeverVanishes", `KEYS misses a key`, edits{
		{"cluster/propose/entry_build.go", `logged = min(logged, l.now)`, ``},
	}},
	// Frozen keys that have expired keep the sweep from all others.
	{"frozen-keys-block-the-sweep", "cluster/propose TestKeyThatALongCommandKeepsNeverVanishes", `keep the sweep from another`, edits{
		{"cluster/propose/expiry_held.go", `return len(l.frozen.unswept)`, `return 0`},
	}},
	// The leaves of an old tree go ahead, and after a failure the collector deletes their successors.
	{"old-trees-are-staged", "cluster/propose TestLargeResultGoesAheadAndNeverLeaks", `several parents|is missing`, edits{
		{"cluster/propose/long_staging.go", `&& !oldTrees[id]`, ``},
	}},
	// The collector deletes leaves that have gone ahead.
	{"staged-leaves-are-collected", "cluster/propose TestCollectorLeavesStagedLeavesAlone", `is missing`, edits{
		{"cluster/propose/long_staging.go", `l.freeze(key)`, ``},
	}},
	// Each long command of a follower keeps a slot, until no other write can leave.
	{"long-commands-take-all-slots", "internal/executor TestManyLongCommandsOfAFollowerStopNobody", `got TRYAGAIN`, edits{
		{"internal/executor/long_follower.go", `f.freeSlot(t)`, ``},
	}},
	// The SDK's renewal of a lock waits behind a long command on their connection.
	{"renewal-waits-behind-a-long-command", "client TestLongCommandHoldsUpNoOtherWriteOfItsClient", `another write took`, edits{
		{"client/conn_silence.go", `(!call.movable || call == front)`, `front != nil`},
	}},
	// A renewal stays unread behind a command that waits on the same connection.
	{"renewal-stays-unread", "internal/server TestRenewalBehindAWaitingCommandKeepsItsLease", `the renewal got "-NOLEASE`, edits{
		{"internal/api/resp/renewals.go", `found(piece[len(renewalHead):whole])`, ``},
	}},
	// Renewals wait like other writes: for slow scripts, and for CLIENT PAUSE.
	{"renewal-is-an-ordinary-write", "internal/server TestOtherCommandsCostTheSDKNoLock", `job: lock: `, edits{
		{"internal/command/lease_renewal.go", `return len(calls) > 0`, `return false`},
	}},
	// The receipt of a forwarded write ends before a long election does.
	{"receipts-end-before-the-election", "internal/executor TestForwardedWriteGetsItsOutcomeAfterALongElection", `got TRYAGAIN`, edits{
		{"cluster/propose/tx_receipts.go", `r.Encode(), receipt.ClientLife`, `r.Encode(), receipt.ClientLife/15`},
	}},
}
