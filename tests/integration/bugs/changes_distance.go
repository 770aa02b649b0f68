package main

const (
	pipeline = "cluster/internal/saferaft/pipeline.go"
	backlog  = "cluster/internal/saferaft/backlog.go"
	overlap  = "cluster/propose/entry_overlap.go"
)

// Requests that overlap, between nodes that are far apart.
var distanceChanges = []change{
	// After each step of a change of the secret, reads wait for a dial to distant nodes, and fail.
	{"calls-wait-for-the-new-secret", "internal/server TestSecretOfDistantNodesChangesWithoutATrace", `not confirmed|a read took`, edits{
		{"transport/dial.go", `conn != nil && l.peer.inGrace()`, `false`},
	}},
	// The end of the old secret's connections costs a distant leader its office.
	{"raft-dials-after-the-old-secret", "internal/server TestSecretOfDistantNodesChangesWithoutATrace", `now leads in term`, edits{
		{"transport/withdraw.go", `p.replaceWithdrawn(now)`, ``},
	}},
	// A change of the secret outlasts its request.
	{"rotation-never-reports", "internal/server TestSecretOfDistantNodesChangesWithoutATrace", `ROTATE-SECRET gets`, edits{
		{"internal/server/secrets/rotation.go", `time.Since(began) > reportAfter`, `time.Since(began) > time.Hour`},
	}},
	// The leader counts a far follower for an entry that it has not synced itself.
	{"far-answer-before-the-sync", "cluster/internal/saferaft TestPipelineCountsNoFollowerBeforeTheLeadersSync", `can still lose`, edits{
		{pipeline, `return t.log.Await(f.seq)`, `return nil`},
	}},
	// One refusal ends replication to a follower for the rest of the term (hashicorp/raft#612).
	{"far-refusal-ends-replication", "cluster/internal/saferaft TestAnythingButAYesEndsThePipeline", `does not return to single requests`, edits{
		{pipeline, `close(p.failed)`, ``},
	}},
	// raft gets a term that would make elections impossible.
	{"far-answer-of-any-term", "cluster/internal/saferaft TestAnythingButAYesEndsThePipeline", `want a no in term 0`, edits{
		{pipeline, `, t.logs.CheckTerm(resp.Term))`, `)`},
	}},
	// The leader keeps any number of bytes for a follower that does not answer.
	{"far-bytes-without-limit", "cluster/internal/saferaft TestAnythingButAYesEndsThePipeline", `have no limit`, edits{
		{pipeline, `p.bytes.Load() >= pipelineBytes`, `false`},
	}},
	// A leader whose disk hangs keeps its far followers from electing another one.
	{"far-entries-of-a-stalled-leader", "cluster/internal/saferaft TestPipelineSendsNothingForALeaderThatMustBeSilent", `whose disk hangs sends`, edits{
		{pipeline, `t.watch.Stalled()`, `error(nil)`},
	}},
	// A deposed leader sends the next leader's entries in its old term.
	{"far-entries-of-a-deposed-leader", "cluster/internal/saferaft TestPipelineSendsNothingForALeaderThatMustBeSilent", `a deposed leader sends`, edits{
		{pipeline, `t.prepare(p.id, req)`, `t.awaitRemoval(p.id, req)`},
	}},
	// A far node is the first to hear that it loses its vote.
	{"far-removal-at-once", "cluster/internal/saferaft TestPipelineHoldsBackTheLossOfAVote", `before this is committed`, edits{
		{pipeline, `t.prepare(p.id, req)`, `error(nil)`},
	}},
	// A follower says yes to a request whose previous entry it has not checked.
	{"far-requests-joined-blindly", "cluster/internal/saferaft TestFarFollowerStoresWaitingRequestsTogether", `want 3 to 5`, edits{
		{backlog, `!continues(req, next)`, `false`},
	}},
	// A follower tells where its log ends while it still stores entries of a dead leader.
	{"far-follower-seems-idle", "cluster/internal/saferaft TestFarFollowerStoresWaitingRequestsTogether", `counts as idle while`, edits{
		{backlog, `unanswered := &t.stream.serving`, `unanswered := &new(Stream).serving`},
	}},
	// The transport sends entries that raft may still be storing.
	{"far-request-beyond-the-commit", "cluster/internal/saferaft TestFarFollowerThatIsBehindGetsMoreCommittedEntries", `the request has 1024 entries`, edits{
		{backlog, `next > req.LeaderCommitIndex || `, ``},
	}},
	// A far follower needs as long to catch up as it has been away.
	{"far-follower-crawls", "cluster TestFarFollowerCatchesUpMuchFasterThanItFellBehind", `for the entries of 3 s`, edits{
		{backlog, `len(req.Entries) < MaxAppendEntries {`, `true {`},
	}},
	// A far voter takes the candidate that has its vote for a lost leader.
	{"far-voters-end-each-others-elections", "cluster/internal/saferaft TestFarVoterLeavesItsCandidateTheTimeToWin", `gives up its candidate`, edits{
		{"cluster/internal/saferaft/silence.go", `s.heartbeat+slow`, `s.heartbeat`},
	}},
	// The news of a commit waits for the answer to the last one.
	{"far-news-takes-turns", "cluster/internal/saferaft TestFarWatcherDoesNotWaitForTheNewsOfAnEarlierCommit", `the news of 1 commits`, edits{
		{"cluster/internal/saferaft/commits.go", `to.wire != nil && t.far(to.id)`, `false`},
	}},
	// The lease clock loses a part of each round trip, so a dead holder's lock ends late.
	{"far-ticks-wait-for-ends", "cluster/propose TestDeadHoldersLockEndsOnTimeBetweenFarNodes", `has ended after`, edits{
		{"cluster/propose/expiry_leases.go", `beside.Go(func() { p.tickLeaseClock(ctx, ticks) })`, ``},
	}},
	// Large entries pile up on a slow network.
	{"far-entries-of-any-size", "cluster/propose TestFewLargeEntriesOverlap", `large entries are in flight`, edits{
		{"cluster/propose/entry_await.go", `open := p.flightBytesLocked() < p.window.Bytes()`, `open := true`},
	}},
}
