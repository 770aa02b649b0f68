package main

// Commands that are held without a leader, nodes that stop, and slow clients.
var heldChanges = []change{
	// An election reaches programs as an error reply.
	{"refused-without-a-leader", "internal/dispatch TestCommandsWaitForALeader", `must wait, and got`, edits{
		{"internal/dispatch/run_hold.go", `if failFast || d.Policy().LeaderWait == 0 ||`, `if true ||`},
	}},
	// A write that may have been applied is sent again.
	{"unknown-is-held", "internal/dispatch TestOnlyRefusalsThatPassAreHeld", `want \(error\) UNKNOWN|attempts, want 1`, edits{
		{"internal/dispatch/run_hold.go", `r.IsErr() && command.IsNotApplied(r) &&`, `r.IsErr() &&`},
	}},
	// The commands before a refused one run again with it.
	{"held-pipeline-runs-twice", "internal/dispatch TestHeldPipelineRunsEachCommandOnceAndInOrder", `the replies are`, edits{
		{"internal/dispatch/run_hold.go", `if mayPass(&replies[0]) {`, `if true {`},
	}},
	// A client gives up and sends its write again, and the held one is applied too.
	{"held-write-outlives-its-client", "internal/dispatch TestHeldWriteOfAClientThatHasLeftIsDropped", `want \(integer\) 1`, edits{
		{"internal/dispatch/run_hold.go", `stopWatching = c.watchAfterGrace()`, `stopWatching = func() {}`},
	}},
	// The same, if a network partition has kept the client's close from the node.
	{"held-write-outlives-its-connection", "internal/server TestWriteThatTimedOutInAPartitionDoesNotUndoALaterOne", `started`, edits{
		{"internal/dispatch/run_hold.go", `writes && c.mayHaveGivenUp()`, `false`},
	}},
	// After a network partition, the pop of a worker that has timed out takes a job through a
	// proxy.
	{"late-pop-is-not-probed", "internal/server TestJobSurvivesAPopThatAProxyDeliversAfterAPartition", `want "y"`, edits{
		{"internal/dispatch/redeliver/conn.go", `>= silenceTime {`, `>= 100*silenceTime {`},
	}},
	// A held command runs although its user has lost the right meanwhile.
	{"held-command-keeps-its-rights", "internal/dispatch TestHeldCommandIsAuthorizedByTheUsersAfterTheElection", `got OK`, edits{
		{"internal/dispatch/access_recheck.go", `c.who.user.Check(spec, call.Args); refused != nil`, `c.who.user.Check(spec, call.Args); false`},
	}},
	// A node that stops ends workers with an error reply (Celery 7946).
	{"stop-ends-workers", "internal/api/resp TestStoppingServerClosesWithoutAnErrorReply", `want the end`, edits{
		{"internal/api/resp/leave.go", `c.quit, c.dropped = true, true`, `c.quit = true`},
	}},
	// A node that stops answers half of a pipeline, which the client then sends again.
	{"stop-cuts-a-pipeline", "internal/api/resp TestStoppingServerAnswersWhatHasArrived", `want ":1`, edits{
		{"internal/api/resp/leave.go", `end := time.Now().Add(max(drainTime, c.srv.leaveTime))`, `end := time.Now()`},
	}},
	// A client that writes a long pipeline before it reads waits for the node, and the node for it.
	{"long-pipeline-hangs", "internal/api/resp TestPipelineThatIsWrittenBeforeAnythingIsReadGetsAllReplies", `send: .*timeout`, edits{
		{"internal/api/resp/ahead.go", `if c.unauthenticated.Load() {`, `if true {`},
	}},
	// A subscriber that works on one message for a minute loses the others.
	{"busy-client-is-closed", "internal/api/resp/internal/wire TestBusyClientIsClosedOnlyIfMuchWaitsForIt", `after five minutes`, edits{
		{"internal/api/resp/internal/wire/writer.go", `w.queued <= w.Spared &&`, `false &&`},
	}},
}
