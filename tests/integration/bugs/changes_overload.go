package main

// overloadChanges concern links, disks and ports that carry less than they are offered.
var overloadChanges = []change{
	// A follower with slower syncs than the others falls ever further behind.
	{"slow-follower-crawls", "internal/server TestFollowerWithSlowerSyncsKeepsUp", `the follower lacks`, edits{
		{backlog, `len(req.Entries) < MaxAppendEntries {`, `true {`},
	}},
	// Each sync stores half a megabyte, however long it takes.
	{"slow-syncs-throttle-bulk-writers", "cluster/propose TestSlowSyncsDoNotThrottleBulkWriters", `entries are in flight`, edits{
		{overlap, `full && p.sharesSyncLocked()`, `false`},
	}},
	// Small writes wait in the socket, behind all that the bulk writers have sent.
	{"window-ignores-the-link", "internal/server TestBulkWritersOnASlowLinkSlowOnlyThemselves", `overload_test.go:\d+: (the|\d+ writes)`, edits{
		{"internal/sys/flow/window.go", `return int(w.bytes.Load())`, `return w.mostBytes`},
	}},
	// A follower's renewals wait behind its large values.
	{"large-request-holds-up-others", "transport TestLongRequestOnASlowLinkHoldsUpNoOther", `the short request`, edits{
		{"transport/call.go", `len(req) > apartBytes`, `false`},
	}},
	// A follower gives up the connection on which its large value is still arriving.
	{"large-request-looks-like-silence", "transport TestLongRequestOnASlowLinkKeepsItsConnection", `the long request`, edits{
		{"transport/serve.go", `if err == nil && time.Since(s.accepted)`, `if false && time.Since(s.accepted)`},
	}},
	// A large value reaches the leader after its deadline, in every try.
	{"large-request-is-always-late", "internal/server TestLargestValuesPassAFollowerOnASlowLink", `large values took`, edits{
		{"internal/executor/forward_gate.go", `travel = p.pass.TravelTime()`, `travel = 0`},
	}},
	// Every few seconds, all commands at a follower wait for a read.
	{"users-are-compared-too-late", "internal/server TestNoWriteAtADistantFollowerWaitsForItsUsers", `a write took`, edits{
		{"internal/server/accounts/accounts.go", `a.aging.Notify()`, ``},
	}},
	// Small writes wait in the leader's queue.
	{"age-does-not-count", "internal/server TestLargerWriteGetsItsTurnBesideManySmallerOnes", `the writes of client`, edits{
		{"cluster/propose/queue_order.go", `plan.overtaken >= plan.cost(oldest)`, `false`},
	}},
	{"second-try-loses-its-place", "internal/executor TestWriteThatIsTriedAgainKeepsItsPlace", `later writes went first`, edits{
		{"cluster/propose/queue_offer.go", `wait.Arrival(ctx, now)`, `now`},
	}},
	{"served-bulk-goes-first", "internal/server TestSmallWriteWaitsForOneLargeValueAtMost", `a small write took`, edits{
		{"cluster/propose/queue_order.go", `int64(r.hint) > o.entryBytes/2`, `false`},
	}},
	{"queue-is-not-fair", "cluster/propose TestSmallWriteEntersAFullQueueAndGoesFirst", `the order begins with`, edits{
		{"cluster/propose/entry_build.go", `b.order.arrange(&b.waiting, largeDue)`, ``},
	}},
	// Users who connect at the same time throw each other out.
	{"crowd-is-thrown-out", "internal/api/resp TestCrowdOfUsersWaitsForItsLogins", `login_test.go`, edits{
		{"internal/api/resp/server.go", `s.logins.AwaitRoom(s.open, s.pendingLogins)`, ``},
	}},
	// A job that full disks cannot keep is taken, and lost with the leader.
	{"full-disks-give-up-a-job", "internal/executor TestJobThatFullDisksCannotKeepIsNotTaken", `GETDEL`, edits{
		{"cluster/propose/tx_receipts.go", `steps := tx.overlay.savepoint()`, `steps := 0`},
	}},
	// The others' links seem infinitely fast, because the probe fits into their burst.
	{"probe-fits-into-the-burst", "internal/server TestLargeValuesDeposeNoLeaderWhoseLinksAreAsGoodAsAny", `elections`, edits{
		{"cluster/leader_progress.go", `Sustained: true`, `Sustained: false`},
	}},
	// An entry counts as stalled while its bytes are flowing.
	{"arriving-bytes-are-no-progress", "internal/server TestLargeValuesDeposeNoLeaderWhoseLinksAreAsGoodAsAny", `elections`, edits{
		{"cluster/leader_progress.go", `v.Receiving = r.answer.Receiving`, ``},
	}},
	// An entry that needs more than ten seconds begins again and again.
	{"large-entry-has-a-fixed-time", "internal/server TestValueThatNeedsHalfAMinuteOnEveryLinkIsStored", `errors: .*UNKNOWN`, edits{
		{"cluster/internal/saferaft/stream.go", `slices.Chunk(p, stepBytes)`, `slices.Chunk(p, 1<<30)`},
	}},
	// A large write takes the loss of its leader for a slow link.
	{"election-counts-as-slow-link", "internal/server TestLargeWriteOutlastsAnElectionWithoutLeaderWait", `waited too long`, edits{
		{"internal/executor/forward_message.go", `!time.Now().Before(p.deadline)`, `true`},
	}},
	// It takes a slow link for the loss of its leader.
	{"late-counts-as-unreachable", "internal/executor TestLargeWriteThatArrivesLateDoesNotCallItsLeaderUnreachable", `the write got`, edits{
		{"internal/executor/forward_message.go", `case late:`, `case late && false:`},
	}},
	// A refusal comes up to 1.2 s after --leader-wait.
	{"users-are-awaited-beyond-the-deadline", "internal/server TestEveryCommandHasItsReplyByItsLatestTime", `CLUSTERDOWN.* after`, edits{
		{"internal/dispatch/run_hold.go", `context.WithDeadline(ctx, c.budget.Deadline())`, `context.WithCancel(ctx)`},
	}},
	// A leader whose own clients write stays, although no follower gets a write through to it.
	{"busy-leader-is-excused", "internal/server TestBusyLeaderThatGetsNoLargePacketsIsReplaced", `still in office`, edits{
		{"cluster/leader_progress.go", `s.transport.PromptSince(id, began)`, `false`},
	}},
	// The messages by which the nodes would find a bad link hang on it.
	{"control-messages-share-a-packet", "transport TestSimultaneousControlCallsPassALinkThatLosesLargePackets", `a small call`, edits{
		{"transport/outbox.go", `kind != KindControl`, `true`},
	}},
	// A leader that serves nobody else tries another hand-over.
	{"hand-over-is-repeated", "cluster TestUnreachableLeaderStepsAsideAfterOneFailedHandOver", `still in office`, edits{
		{"cluster/leader_progress.go", ` && verdict.Cause != leaderhealth.Unreachable`, ``},
	}},
	// The preferred zone takes over although a voter cannot reach it.
	{"target-is-not-asked", "cluster TestPreferredZoneCutsNoNodeOff", `cannot reach`, edits{
		{"cluster/leader_preference.go", `reach.objection(c, id) == "" && `, ``},
	}},
}
