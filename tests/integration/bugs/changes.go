package main

// changes lists the safeguards that "make bugs" switches off, and the tests that must notice. The
// comment of each entry says what happens without the safeguard. Issue numbers belong to systems
// that had the bug.
var changes = []change{
	// Raft and its transport

	// The transport keeps raft's handler for heartbeats, which answers them beside the main thread
	// (hashicorp/raft#695).
	{"heartbeat-fast-path", "cluster/internal/saferaft TestHeartbeatsTakeTheMainPath", `a heartbeat was handled beside raft's main thread`, edits{
		{"cluster/internal/saferaft/heartbeat.go", `(ignored func(rpc raft.RPC)) {}`, `(ignored func(rpc raft.RPC)) { t.NetworkTransport.SetHeartbeatHandler(ignored) }`},
	}},
	// AppendEntries are pipelined, as raft does by default (hashicorp/raft#612).
	{"pipelining", "cluster/internal/saferaft TestTransportKeepsPreVoteAndDropsPipelining", `pipelining is on`, edits{
		{"cluster/internal/saferaft/transport.go", `MaxRPCsInFlight:         1`, `MaxRPCsInFlight: 2`},
	}},
	// The term and the candidate of a vote are two writes (hashicorp/raft#661).
	{"vote-in-two-writes", "cluster/votes TestCrashBetweenTheTwoWritesOfAVote", `voted for .* in term`, edits{
		{"cluster/votes/votes.go", `s.heldTerm, s.held = value, true`, `s.heldTerm, s.held = value, true
			if s.stored.candidate != nil {
				s.stored.voteTerm = value
				return s.db.Set(keyBallot, s.stored.encode())
			}`},
	}},
	// A follower commits up to the end of its log, even entries that it has not compared with the
	// leader's log (hashicorp/raft v1.8.0).
	{"unproven-commit", "cluster/internal/saferaft TestEntriesOfADeposedLeaderAreNotCommitted", `wanted 5`, edits{
		{"cluster/internal/saferaft/receive.go", `boundCommit(req)`, ``},
	}},
	// Raft is not restarted after a snapshot has replaced the end of the log, and still relies on
	// the entries that are gone (hashicorp/raft#697).
	{"no-restart-after-install", "cluster TestLogThatRaftBelievesInIsNotThere", `the old leader does not catch up|restarts, the status shows|not within \S+: n\d shows`, edits{
		{"cluster/session.go", `s.setStuck(reason)
	<-s.shutDown`, `_ = reason`},
	}},
	// A deposed leader sends the next leader's entries in its own old term (hashicorp/raft v1.8.0).
	{"deposed-leader-sends-entries", "cluster/internal/saferaft TestDeposedLeaderSendsNoEntries", `no longer leads`, edits{
		{"cluster/internal/saferaft/resume.go", `if !t.logs.Leads(req.Term) {`, `if false {`},
	}},
	// A node that returns to the address that gossip still has is not looked for there.
	{"old-address-is-forgotten", "tests/integration TestNodeThatReturnsToItsOldAddressIsFound", `is ready`, edits{
		{"cluster/internal/gossip/addresses.go", `m.PeerAddr != b.known[id].PeerAddr`, `id == ""`},
	}},
	// Raft takes requests after it was told to shut down, while a snapshot is being adopted
	// (hashicorp/raft v1.8.0).
	{"requests-during-shutdown", "cluster TestStopDuringASnapshotLosesNoWrite", `the write of 2 was acknowledged`, edits{
		{"cluster/session.go", `_ = s.transport.Close() // never fails
	done := s.raft.Shutdown()`, `done := s.raft.Shutdown()
	_ = s.transport.Close()`},
	}},
	// Raft transfers the leadership, and refuses all writes while the other node does not answer
	// (hashicorp/raft#696).
	{"transfer-by-raft", "cluster TestLeadershipTransferThatHangs", `a write beside the transfer`, edits{
		{"cluster/leadership.go", `s.transport.TimeoutNow(raft.ServerID(to), raft.ServerAddress(to), &raft.TimeoutNowRequest{RPCHeader: header}, &raft.TimeoutNowResponse{})`, `s.raft.LeadershipTransferToServer(raft.ServerID(to), raft.ServerAddress(to)).Error()
		_ = header`},
	}},
	// A node refuses a candidate whose promotion it has missed (hashicorp/raft v1.8.0).
	{"votes-by-an-old-configuration", "cluster TestNodeThatMissedAPromotionVotesForTheNewVoter", `nobody leads`, edits{
		{"cluster/replicas.go", `if s == nil {
		return candidate`, `if s == nil || true {
		return candidate`},
	}},
	// A candidate needs as many votes as before two voters were added (hashicorp/raft v1.8.0).
	{"votes-of-a-minority", "cluster TestNewVotersCountInAnElection", `two of five voters have elected a leader`, edits{
		{"cluster/internal/saferaft/candidate.go", `news.LeaderID != "" &&`, `news.LeaderID == "nobody" &&`},
	}},
	// A snapshot brings new voters to a candidate, which does not count them (hashicorp/raft v1.8.0).
	{"voters-in-a-snapshot", "cluster TestNewVotersInASnapshotCountInAnElection", `two of five voters have elected a leader`, edits{
		{"cluster/internal/saferaft/candidate.go", `news.LeaderID != "" &&`, `news.LeaderID == "nobody" &&`},
	}},
	// New nodes found a cluster although the nodes of --join that they cannot reach may have one.
	{"founding-while-cut-off", "cluster TestNodesThatAreCutOffFoundNoSecondCluster", `want one of`, edits{
		{"cluster/bootstrap.go", `b.unseen() >= quorumOf(b.expect)`, `false`},
	}},
	// A node agrees to found a cluster although it misses the nodes of its own --join.
	{"agreeing-while-cut-off", "cluster TestNodeThatMissesItsSeedsAgreesToNoFounding", `want one of`, edits{
		{"cluster/bootstrap.go", `case b.suspectsCluster():`, `case false:`},
	}},
	// An init founds a cluster although nodes of --join do not answer.
	{"init-while-cut-off", "cluster TestInitsUnderFaultsLeaveOneCluster", `round \d+: clusters`, edits{
		{"cluster/init.go", `if b.suspectsCluster() {`, `if false {`},
		{"cluster/bootstrap.go", `return b.unseen() >=`, `return b.expect > 0 && b.unseen() >=`},
	}},
	// The founders of an init go on without a lost one, which may have founded another cluster.
	{"init-without-the-lost", "cluster TestLostFounderOfAnInitIsNotSkippedBesideOtherNodes", `clusters: map`, edits{
		{"cluster/bootstrap.go", `return others > len(lost)`, `return false`},
	}},
	// New nodes forget a cluster as soon as its last member stops.
	{"cluster-is-forgotten", "cluster TestNodesThatMetAClusterFoundNoSecondOne", `founds a second cluster`, edits{
		{"cluster/bootstrap.go", `|| len(b.met()) > 0`, ``},
	}},
	// A change of the voters begins while raft still stores the one before.
	{"lease-over-two-changes", "cluster TestLeaseOutlastsNoTwoChanges", `a change began before`, edits{
		{"cluster/session.go", `changing: semaphore.NewWeighted(1)`, `changing: semaphore.NewWeighted(2)`},
	}},
	// A late order to take over makes a standby the leader (hashicorp/raft v1.8.0).
	{"leader-without-a-vote", "cluster TestStandbyReadsNoOldValueAfterALateTransfer", `by its lease`, edits{
		{"cluster/internal/saferaft/candidate.go", `news == raft.Candidate &&`, `false &&`},
	}},
	// Two transfers of the leadership run at the same time.
	{"two-transfers-at-once", "cluster TestTwoTransfersAtOnceTakeTurns", `successors were elected`, edits{
		{"cluster/session.go", `transferring: semaphore.NewWeighted(1)`, `transferring: semaphore.NewWeighted(2)`},
	}},
	// A node accepts a snapshot of a later term than its sender's (hashicorp/raft v1.8.0).
	{"snapshot-of-a-later-term", "cluster TestDeposedLeadersSnapshotMakesNoSecondLeader", `n1 leads in term \d+, and n2 in term \d+`, edits{
		{"cluster/replicas.go", `if req.LastLogTerm > req.Term {`, `if false {`},
	}},
	// A node learns that it loses its vote before this is committed. Then it neither leads, nor
	// votes for a node that lacks the change (hashicorp/raft v1.8.0).
	{"removal-is-known-too-early", "cluster TestLeaderThatDiesDuringARemovalIsReplaced", `nobody leads`, edits{
		{"cluster/internal/saferaft/removal.go", `for change != 0 {`, `for change > 1<<62 {`},
	}},
	// A candidate remembers a dead leader, and therefore refuses its vote (hashicorp/raft v1.8.0).
	{"dead-leader-is-remembered", "cluster TestCandidateForgetsItsDeadLeader", `nobody leads`, edits{
		{"cluster/internal/saferaft/candidate.go", `news.LeaderID != "" &&`, `news.LeaderID == "nobody" &&`},
	}},
	// Raft learns of each failed attempt to reach a node, and its pauses between attempts grow to
	// ten seconds.
	{"pauses-grow", "cluster/internal/saferaft TestNodeThatReturnsGetsEntriesAtOnce", `raft is told while the node is away`, edits{
		{"cluster/internal/saferaft/resume.go", `for t.logs.Leads(req.Term) {`, `for false {`},
	}},
	// The leader takes a refused heartbeat for silence. It sends no more entries to a voter that is
	// in a newer term, and continues without that voter.
	{"refusals-are-silence", "cluster TestLeaderNoticesAVoteForADeadNode", `nobody leads`, edits{
		{"cluster/internal/saferaft/pulse.go", `if h.err == nil && p.answered != nil`, `if h.err == nil && h.resp.Success && p.answered != nil`},
	}},
	// A request for a vote is sent on a connection that the other node has closed. The request is
	// lost, and with it the election.
	{"votes-on-closed-connections", "cluster/internal/saferaft TestFirstElectionAfterARestartIsNotLost", `the request is lost`, edits{
		{"cluster/internal/saferaft/resume.go", `tries < connPool`, `tries < 0`},
	}},
	// A large entry travels in one piece, which raft copies again and again while it reads it.
	{"large-entries-in-one-piece", "cluster/internal/saferaft TestLargeValueCostsFollowersNoMoreThanItsSize", `took [0-9]+ times its size in memory`, edits{
		{"cluster/internal/saferaft/parts.go", `if parts == 0 {`, `if parts >= 0 {`},
	}},

	// Who leads

	// A leader whose disk hangs goes on with its heartbeats (hashicorp/raft#503, #614, consul
	// #22064).
	{"stalled-leader-keeps-leading", "tests/integration TestLeaderWhoseDiskHangsIsReplaced", `another node leads`, edits{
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
		{"cluster/internal/saferaft/heartbeat.go", `if ok && time.Since(t.taken.Get()) < t.watch.limit && t.logs.Follows(string(req.ID), req.Term) {`, `if ok {`},
	}},
	// After a pause, a node decides that the others are gone before it has read their messages.
	{"pauses-cost-the-leader", "tests/integration TestPausedMachineKeepsItsLeader", `pauses, and [0-9]+ elections`, edits{
		{"cluster/internal/saferaft/patience.go", `return !p.due.IsZero() &&`, `return false &&`},
	}},
	// A leader steps down after half a second without an answer, even if answers have been slow
	// recently.
	{"fixed-lease", "cluster/internal/saferaft TestLateAnswersKeepAPatientLeader", `i/o timeout`, edits{
		{"cluster/internal/saferaft/patience.go", `return p.Now() - p.usual`, `return 0`},
	}},
	// A voter votes for another node although it has promised the leader not to.
	{"votes-in-spite-of-a-promise", "cluster TestLeaseEndsBeforeAnotherLeaderWrites", `the old one reads by its lease`, edits{
		{"cluster/replicas.go", `&& !r.voter.Promised()`, ``},
	}},

	// Reads

	// A leader answers reads without asking whether it still leads (etcd #20418; Jepsen on Consul
	// and etcd, 2014).
	{"no-confirmation", "tests/integration TestPausedLeaderServesNoStaleRead", `stale read: n\d was paused`, edits{
		{"cluster/internal/confirm/rounds.go", `err := r.majority(term)`, `var err error`},
	}},
	// The same fault as above, but only the check of the history can notice it.
	{"no-confirmation-history", "tests/integration/chaos TestHistoryWithPausedLeadersIsLinearizable", `explains every answer`, edits{
		{"cluster/internal/confirm/rounds.go", `err := r.majority(term)`, `var err error`},
	}},
	// A leader answers a read although it was deposed while it read.
	{"read-outlasts-its-leader", "internal/server TestValueThatWasReadDoesNotGoBack", `after that another one read`, edits{
		{"internal/server/executor/local.go", `l.group.LeaderTerm() != term`, `false`},
	}},
	// Read replicas count in the confirmation of a leader, as they do in raft's VerifyLeader.
	{"non-voters-confirm", "cluster TestNonVotersAreNotAsked", `others \[|a non-voter counts itself`, edits{
		{"cluster/session.go", `if s.Suffrage != raft.Voter {`, `if false {`},
	}},
	// A new leader serves before it has applied what earlier leaders acknowledged (I9).
	{"no-barrier", "tests/integration TestNewLeaderServesWhatWasAcknowledgedBefore", `stale read: .* was acknowledged`, edits{
		{"cluster/leadership.go", `err := s.first(ctx, term)`, `go func() { _ = s.first(ctx, term) }()
			err := ctx.Err()`},
	}},
	// A read does not wait for a write that was reported as unknown and may still be applied.
	{"reads-overtake-unknown-writes", "cluster TestReadAfterAnUnknownWriteSettlesIt", `a read saw .* while the write was on its way`, edits{
		{"cluster/group.go", `if err := s.proposer.Settle(ctx); err != nil {`, `if err := ctx.Err(); err != nil {`},
	}},
	// A connection that watches keys may get stale reads, older than what WATCH saw.
	{"stale-reads-while-watching", "transport/resp TestReadModeIsThatOfOneConnection", `after .*STALE:250.*STALE:250.*STALE:250`, edits{
		{"transport/resp/session.go", `mode.Stale && !c.tx.watches()`, `c.mode.Stale`},
	}},
	// MGET reads one key after the other, and may show half of an MSET.
	{"half-an-mset", "cluster TestSimulation", `left .*, and then .* was found`, edits{
		{"cluster/propose/tx.go", `total := 0`, `if true {
		return command.GetEach(tx, keys, maxBytes)
	}
	total := 0`},
	}},
	// Values are served without looking at their checksum.
	{"reads-without-checksum", "tests/integration TestFlippedBitsAreNeverServed", `GET returned`, edits{
		{"bitcask/internal/disk/mapping.go", `binary.LittleEndian.Uint32(head); sum != want {`, `binary.LittleEndian.Uint32(head); false {`},
	}},

	// Writes

	// An entry has effects although it was evaluated in another term than the one in which it is
	// stored.
	{"entries-of-another-term", "fsm TestEntryOfAnotherTermIsToldNotApplied", `a is "stale"`, edits{
		{"bitcask/internal/disk/entry.go", `void := validIn != 0 &&`, `void := false &&`},
	}},
	// The proposer evaluates commands on top of the effects of a lost entry of an earlier term.
	{"overlay-survives-its-term", "cluster/propose TestNothingIsEvaluatedOnTopOfALostEntry", `of a lost entry`, edits{
		{"cluster/propose/proposer.go", `b.overlay, b.epoch = p.newOverlay(), p.epoch`, `b.epoch = p.epoch`},
	}},
	// A write whose leader was lost is reported as not applied.
	{"unknown-is-a-no", "cluster/propose TestOutcomeOfEntriesInFlight", `got .*not applied`, edits{
		{"cluster/propose/errors.go", `leadership was lost while the write was being replicated", ErrUnknown`, `leadership was lost while the write was being replicated", ErrNotApplied`},
	}},
	// A forwarded request is handled however late it arrives, also when its client was told UNKNOWN
	// and has gone on.
	{"late-requests-are-handled", "tests/integration TestUnknownWriteIsNotAppliedLater", `the counter is 3, want 2`, edits{
		{"transport/serve.go", `context.WithDeadline(ctx, s.accepted.Add(f.time))`, `context.WithTimeout(ctx, time.Minute)`},
	}},
	// The proposer does not remember which keys were written to, so a watched key may be created
	// and deleted unseen.
	{"absent-keys-are-not-watched", "cluster/propose TestWatchNoticesEveryWrite", `EXEC answers .empty.; the key has changed: true`, edits{
		{"cluster/propose/tx.go", `return tx.overlay.writtenSince(key, index)`, `return false`},
	}},
	// A script that raises an error or is stopped leaves behind what it wrote before, as in Redis.
	{"failed-script-keeps-its-writes", "command/eval TestErrorTakesBackWhatAScriptDid", `redis.call.'set', 'a', 1. error.'no'.: .*, and there are 2 keys`, edits{
		{"command/eval/engine.go", `return keep && r.stopped == nil && bounded.Refusal() == nil`, `return true`},
	}},
	// A leader whose proposer is stuck in one operation keeps its leadership, and takes no writes.
	{"stuck-proposer-keeps-leading", "cluster TestLeaderWhoseProposerIsStuckIsReplaced", `the stuck node still leads`, edits{
		{"cluster/leadership.go", `looks++; looks == stuckLooks`, `looks++; false`},
	}},
	// Large writes follow each other without a pause, however many small ones wait.
	{"large-writes-without-pauses", "cluster/propose TestFewSmallWritesMeetALargeOne", `small writes waited for a large one, more than one in a hundred`, edits{
		{"cluster/propose/pace.go", `return now.Sub(p.ended) >=`, `return true || now.Sub(p.ended) >=`},
	}},
	// The proposer looks up all keys of a DEL while everybody waits for it.
	{"long-deletes-hold-everybody-up", "internal/server/executor TestDeleteOfManyKeysHoldsNobodyUp", `the proposer looked up [0-9]+ keys`, edits{
		{"internal/server/executor/turns.go", `if len(call.Args) <= heavyKeys ||`, `if true ||`},
	}},
	// Keys expire by the wall clock of the machine that leads.
	{"clock-may-jump", "tests/integration TestClockThatJumpsChangesNoExpiry", `s clock jumped by `, edits{
		{"cluster/internal/clock/clock.go", `return time.Unix(0, c.line.Load().at(c.steady()))`, `return c.wall()`},
	}},
	// The expiry of a new key is counted from the leader's guess of the time, and the right time
	// may be later.
	{"lives-by-a-guess", "cluster TestKeyWrittenWhileAClockIsSlowLivesOn", `live for 4 minutes is gone`, edits{
		{"cluster/propose/proposer.go", `b.now+doubt`, `b.now+0*doubt`},
	}},
	// A stale read is answered while keys are watched, and EXEC overwrites a newer value.
	{"stale-read-under-watch", "transport/resp TestNoStaleReadUnderWatch", `got `, edits{
		{"transport/resp/session.go", `"raftcask|read" && c.tx.watches()`, `""`},
	}},
	// A client that is being closed gets UNKNOWN while its write can still be applied.
	{"unknown-before-the-close", "transport/resp TestClientThatIsClosedGetsNoEarlyUnknown", `the client got`, edits{
		{"internal/dispatch/client.go", `c.from.Disconnect()`, `c.cut(command.ErrGone)
		c.from.Disconnect()`},
	}},
	// All reads of a pipeline judge expiry by the time at which the first one began.
	{"one-time-for-a-pipeline", "cluster TestKeyThatExpiresDuringAPipelineStaysGone", `and GET returns it`, edits{
		{"cluster/propose/tx.go", `tx.now = max(tx.now, tx.store.Now())`, ``},
	}},
	// The cluster's clock jumps when most wall clocks have contradicted it for ten minutes.
	{"clock-follows-a-majority", "cluster TestKeysKeepTheirTimeWhenAClusterWithAWrongClockGrows", `after the correction, the key has`, edits{
		{"cluster/internal/clock/clock.go", `c.wrong = behind`, `c.wrong = min(0, behind)
		c.forward(behind)`},
	}},
	// KEYS leaves out keys that have expired by the leader's clock. By the clock of the next
	// leader, they may still live.
	{"keys-by-the-clock", "cluster TestKeyThatKEYSLeftOutStaysGone", `the key was gone, and is back`, edits{
		{"cluster/propose/tx.go", `!expired(it.ExpireAt, logged)`, `!expired(it.ExpireAt, max(logged, tx.now))`},
	}},
	// Writes reach raft although no majority has room for them.
	{"writes-to-full-disks", "cluster TestReadsGoOnWhileDisksAreFull", `a read is refused|to full disks ended with|not within`, edits{
		{"cluster/fulldisks.go", `return max(s.watchedStore.Fullness(), bitcask.Fullness(s.session.fullness.Load()))`, `return bitcask.HasRoom`},
	}},
	// The cluster follows the median of the wall clocks also when no majority agrees with it.
	{"one-clock-decides", "cluster/internal/clock TestTwoNodesThatDisagree", `the time of day is 1h`, edits{
		{"cluster/internal/clock/clock.go", `agree > voters/2`, `agree > 0`},
	}},

	// What is on disk when a write is acknowledged

	// A leader answers reads after a sync of its log has failed.
	{"reads-after-a-failed-sync", "cluster TestReadAfterAFailedSyncShowsNoValueThatChangesLater", `later the key became`, edits{
		{"cluster/group.go", `s.readyTerm.Store(0)`, ``},
	}},
	// Without a free inode, Open takes the manifest for durable.
	{"manifest-without-inodes", "bitcask TestWriteOnADiskWithoutInodesSurvivesAPowerLoss", `should be "the restart"`, edits{
		{"bitcask/internal/disk/manifest.go", `err := changeName(fs, dir, spares); err != nil`, `err := changeName(fs, dir, nil); err != nil && false`},
	}},
	// The snapshot of a quiet node keeps the segments of deleted keys.
	{"snapshot-pins-for-ever", "cluster TestQuietNodeGivesBackTheDiskOfDeletedKeys", `not given back`, edits{
		{"cluster/snapshots.go", `stats.LogBytes < due && !pinning`, `stats.LogBytes < due`},
	}},
	// A full disk whose keys have all expired stays full.
	{"expired-keys-fill-the-disk", "bitcask TestFullDiskMergesWhenDeletesHaveUsedUpTheirRoom", `deletes are still refused`, edits{
		{"bitcask/merge.go", `s.makeRoom(s.ctx, s.worthNow())`, `s.makeRoom(s.ctx, worthOnFullDisk)`},
	}},
	// After a failed sync of a merge, a node counts as healthy until the next write.
	{"failed-sync-in-the-background", "cluster TestFailedSyncInTheBackgroundEndsAQuietNode", `goes on`, edits{
		{"cluster/session.go", `g.logFailed(err)`, ``},
	}},
	// A node goes on after a failed fsync (fsyncgate).
	{"failed-sync-goes-on", "tests/integration TestFailedSyncEndsItsNode", `a sync of which failed`, edits{
		{"cluster/group.go", `logs.OnFatal, logs.OnDiverged, logs.CanLack = g.logFailed,`, `logs.OnDiverged, logs.CanLack =`},
		{"cluster/session.go", `g.logFailed(err)`, ``},
	}},
	// Entries are acknowledged when they are written, and are never synced.
	{"ack-before-sync", "tests/integration TestPowerCutOfAllNodesLosesNothingAcknowledged", `has ended with exit code 1|was acknowledged`, edits{
		{"bitcask/log.go", `if err := seg.File.Sync(); err != nil {`, `if err := error(nil); err != nil {`},
	}},
	// The directory is not synced after the manifest was replaced or a segment was created.
	{"no-directory-sync", "tests/integration TestPowerCutOfAllNodesLosesNothingAcknowledged", `has ended with exit code 1|was acknowledged`, edits{
		{"bitcask/internal/disk/manifest.go", `if err := fs.SyncDir(dir); err != nil {
		return &SyncError{Err: fmt.Errorf("sync %s: %w", dir, err)}
	}
	return nil`, `return nil`},
		{"bitcask/internal/disk/segment.go", `if err := fs.SyncDir(dir); err != nil {`, `if err := error(nil); err != nil {`},
	}},
	// A leader counts the answers of followers to an entry that is not on its own disk yet.
	{"answers-overtake-the-leaders-disk", "cluster TestPowerCutBetweenWriteAndSync", `the leader can still lose it`, edits{
		{"cluster/internal/saferaft/transport.go", `return t.log.Await(mark)`, `_ = mark
	return nil`},
	}},
	// A deposed leader tells the next leader that it has entries that are not on its disk yet.
	{"deposed-leader-claims-too-much", "cluster TestDeposedLeaderClaimsOnlyWhatItHasSynced", `can still lose`, edits{
		{"cluster/internal/saferaft/overlap.go", `return l.Await(l.Mark())`, `return nil`},
	}},
	// The only voter of a cluster acknowledges writes that are not on its disk yet.
	{"only-voter-syncs-late", "cluster TestOnlyVoterSyncsFirst", `the only voter can still lose it`, edits{
		{"cluster/group.go", `return len(others) > 0`, `return len(others) >= 0`},
	}},
	// A leader commits a smaller configuration that is not on its own disk yet.
	{"shrinks-before-the-sync", "cluster TestOnlyVoterSyncsFirst", `while the cluster shrinks to a voter that can still lose it`, edits{
		{"cluster/internal/saferaft/overlap.go", `entries[0].Type != raft.LogConfiguration && `, ``},
	}},

	// The log and its snapshots

	// Everything that does not parse in the last file is cut off as a torn tail, even if it was
	// synced (FAST'18).
	{"torn-tail-on-doubt", "tests/integration TestCorruptSegmentStopsItsNodeOnly", `damage_test.go:\d+: `, edits{
		{"bitcask/internal/disk/torntail.go", `offset < w.Synced {`, `false {`},
		{"bitcask/internal/disk/torntail.go", `return !promised, err`, `return !promised || true, err`},
	}},
	// The log takes an entry that does not follow its last one.
	{"log-with-a-gap", "bitcask TestNothingIsMissingBehindASnapshot", `entry 13 was taken after a snapshot`, edits{
		{"bitcask/log.go", `if entries[i].Index != last+1 {`, `if i > 0 && entries[i].Index != last+1 {`},
	}},
	// The log does not know the last entry of its snapshot, and refuses the entries after it when a
	// leader sends them again (hashicorp/raft#205).
	{"end-of-a-snapshot-unknown", "fsm TestFollowerGoesOnWhenAnAnswerAfterASnapshotIsLost", `again: the entries after the snapshot were refused`, edits{
		{"fsm/logstore.go", `return l.snapshotEnd(index, out)`, `return raft.ErrLogNotFound`},
	}},
	// A follower does not look into its snapshot for the entry before the first one of its log.
	{"log-begins-unknown", "fsm TestFollowerTakesTheLogFromItsFirstEntryAfterALaterSnapshot", `the log was refused from where it begins`, edits{
		{"fsm/logstore.go", `first == 1 || first != 0 && req.PrevLogEntry >= first {`, `first != 0 && req.PrevLogEntry+1 >= first {`},
	}},
	// A snapshot replaces a log that has the snapshot's last entry and later ones that were
	// acknowledged.
	{"snapshot-takes-back", "fsm TestSnapshotTakesNothingBackThatWasAcknowledged", `entries up to 20 were acknowledged|command timed out|a snapshot was taken`, edits{
		{"fsm/logstore.go", `case held:`, `case held && false:`},
	}},
	// A node whose sync failed cannot store a snapshot that the leader sends, and does not stop.
	{"broken-disk-refuses-snapshots", "fsm TestNodeWhoseSyncFailedStopsOverASnapshot", `the node stops with: <nil>`, edits{
		{"fsm/snapshots.go", `if errors.Is(err, bitcask.ErrPoisoned) {`, `if false {`},
	}},
	// A snapshot is adopted without looking at the checksums of what arrived.
	{"unverified-snapshot", "bitcask TestBrokenStreamLeavesTheStoreAlone", `a stream broken at byte`, edits{
		{"bitcask/adopt.go", `got != want {`, `false {`},
		{"bitcask/internal/disk/frame.go", `if got := chainCRC(r.CRC, b); got != f.CRC {`, `if got := chainCRC(r.CRC, b); false {`},
		{"bitcask/internal/disk/record.go", `binary.LittleEndian.Uint32(b); got != want {`, `binary.LittleEndian.Uint32(b); false {`},
	}},
	// The old files are removed before the manifest names the files of a received snapshot (rqlite
	// #2747, #2759).
	{"half-adopted", "bitcask TestAdoptionSurvivesAPowerLossAtAnyStep", `it cannot be opened|the store holds`, edits{
		{"bitcask/adopt.go", `if err := st.moveFiles(); err != nil {`, `for _, seg := range s.liveSegments() {
			_ = s.fs.Remove(seg.Name)
		}
		if err := st.moveFiles(); err != nil {`},
	}},
	// A merge drops tombstones although another segment holds older records of their keys.
	{"tombstones-go-too-early", "bitcask TestDeletedKeyStaysDeletedAfterPartialMerge", `a deleted key is back`, edits{
		{"bitcask/segment.go", `if s.liveRecords.Load() == s.records.Load() {`, `if true {`},
	}},
	// On a full disk the saved snapshot keeps the files that merges have replaced.
	{"snapshot-keeps-a-full-disk", "bitcask TestFullDiskRecoversAlthoughASnapshotHoldsItsFiles", `merges made no room`, edits{
		{"bitcask/reserve.go", `case s.checkpointKeeps(seg):`, `case false:`},
	}},
	// On a full disk no snapshot is taken, so the log cannot be truncated.
	{"log-keeps-a-full-disk", "cluster TestFullDisksNeedNobody", `not within 1m0s: `, edits{
		{"cluster/snapshots.go", `case stats.DiskFull:`, `case false:`},
	}},

	// Whose data a node has

	// A node starts even if its log, its votes or its snapshot are missing.
	{"start-without-checks", "cluster/datadir TestStartCheckRefusesWhatWasLost", `they were lost`, edits{
		{"cluster/datadir/startcheck.go", `case st.started && !st.hasData():`, `case true:
			return nil
		case st.started && !st.hasData():`},
	}},
	// A node that lost its disk keeps its id, and the vote that an old configuration gives it.
	{"wiped-node-comes-back", "tests/integration TestEmptiedMachinesGetNoVoteUnderTheirOldNames", `acknowledged writes of|not within`, edits{
		{"cluster/datadir/identity.go", `return name + "~" + strings.ToLower(rand.Text()[:random])`, `return name`},
	}},
	// A damaged node stops when a majority answers, even if the nodes of that majority are damaged
	// too.
	{"damaged-nodes-rely-on-each-other", "cluster TestOneDamagedValueOnEachOfTwoNodesStopsNeither", `stopped: bitcask: corrupt`, edits{
		{"cluster/damage.go", `if c.checkSuccessor(id, 0, needed) == nil && c.answers[id].Impaired == "" {`, `if _, answers := c.answers[id]; answers {`},
	}},
	// Nobody compares the digests of two logs.
	{"logs-may-differ", "cluster TestNodeWhoseLogDiffersStops", `the node whose log differs goes on`, edits{
		{"cluster/copies.go", `err = g.logs.CheckEntries(req.PrevLogTerm, req.Entries)`, ``},
	}},
	// A node accepts a snapshot from a log that lacks entries which this node knows to be
	// committed.
	{"snapshot-of-another-log", "cluster TestNodeWhoseLogDiffersStopsWhenTheOthersHaveNoLogLeft", `the node whose log differs goes on`, edits{
		{"fsm/snapshots.go", `logs.checkSnapshot)`, `func([]byte) error { return nil })`},
	}},
	// Two processes run from copies of one directory.
	{"copies-run-on", "tests/integration TestCopyOfANodeStops", `the copy ends with code`, edits{
		{"cluster/copies.go", `case later || term == ownTerm && index == ownIndex && run < n.run:`, `case false && later:`},
	}},
	// Of two copies of a node, the one that has applied more continues, not the one that has
	// acknowledged more.
	{"copy-with-less-goes-on", "cluster TestNodeWithAnUnconfirmedWriteDoesNotYieldToItsCopy", `it stops`, edits{
		{"cluster/copies.go", `if g.logs.GetLog(g.store.LastIndex(), &last) == nil {`, `if false {`},
	}},
	// A node starts with the votes of another one.
	{"swapped-data", "cluster TestSwappedDataIsRefused", `of the other`, edits{
		{"cluster/group.go", `datadir.ClaimVotes(g.stable, dir, g.nodeID)`, `error(nil)`},
	}},
	// A node starts with the log of another one.
	{"log-of-another-node", "cluster TestSwappedDataIsRefused", `cask of the other`, edits{
		{"cluster/group.go", `datadir.ClaimLog(g.stable, dir, g.store)`, `error(nil)`},
	}},

	// Members

	// A node agrees to a second set of founders.
	{"two-promises", "cluster TestNodeKeepsItsPromises", `it agreed to two sets`, edits{
		{"cluster/bootstrap.go", `case id.Prepared != nil && id.Prepared.ClusterID != set.ClusterID:`, `case false:`},
	}},
	// Founding nodes wait for one that has lost its disk.
	{"founders-wait-for-ever", "cluster TestFoundingSurvivesALostDisk", `clusters: map`, edits{
		{"cluster/bootstrap.go", `|| !b.succeeded(silent) {`, `|| true {`},
	}},
	// A removal is not refused when the remaining voters could not commit writes (consul #5922).
	{"quorum-may-shrink", "cluster TestRemovalThatWouldLoseQuorumIsRefused", `administer_test.go:\d+: `, edits{
		{"cluster/administer.go", `if err := c.checkRemoval(id); err != nil {`, `if err := c.checkRemoval(id); err != nil && false {`},
	}},
	// A node is told that it was removed before its removal is committed.
	{"removed-before-it-is-committed", "cluster TestRemovalThatIsNotCommittedHarmsNobody", `takes itself for removed`, edits{
		{"cluster/electorate.go", `if err := s.barrier(ctx); err != nil {
		return fmt.Errorf("cannot find out`, `if err := ctx.Err(); err != nil {
		return fmt.Errorf("cannot find out`},
	}},
	// Every standby immediately becomes a voter (consul #5922).
	{"votes-for-everybody", "tests/integration TestShortLivedNodesDoNotStopTheCluster", `write \d+ of k\d-`, edits{
		{"cluster/electorate.go", `lost, ready := len(e.lost), len(e.standbys)`, `lost, ready := len(e.lost), len(e.standbys)
			if ready > 0 {
				return nil, e.standbys[:1]
			}`},
	}},
	// A node counts as healthy whenever it answers, even while it gets no entries.
	{"answers-without-entries", "cluster TestHealthNoticesAFollowerWithoutReplication", `health_test.go:\d+: `, edits{
		{"cluster/internal/saferaft/silence.go", `last := t.Replicated.Get()`, `last := time.Now()`},
	}},
	// A node answers for another one that had its address before.
	{"anybody-answers", "tests/integration TestNodeDoesNotAnswerForTheOneThatLivedThere", `two of five nodes acknowledged a write`, edits{
		{"transport/hello.go", `if h.To != p.cfg.NodeID {`, `if false {`},
	}},
	// A node judges by itself whether it is ready, and does not ask the leader.
	{"ready-alone", "tests/integration TestRollingRestartByReadyzNeverStopsWrites", `with a full disk is not ready`, edits{
		{"internal/server/server.go", `return s.view.Fit(time.Now())`, `return nil`},
	}},
	// The leader raises the feature level although a client has just stored a key with the reserved
	// prefix, so that key disappears.
	{"level-hides-a-stray", "cluster TestStrayThatArrivesWithThePromisesIsNotHidden", `has the level, although`, edits{
		{"cluster/level.go", `tx.CountKeys().Strays > 0`, `false`},
	}},
	// The leader adds a node that cannot read what the cluster writes.
	{"old-node-joins", "tests/integration TestOldVersionCannotEnterARaisedCluster", `has agreed to feature level`, edits{
		{"cluster/level.go", `if supported >= promised {`, `if true {`},
		{"cluster/electorate.go", `if a.OK && a.MaxLevel < level {`, `if false {`},
	}},

	// Clients and users

	// The SDK asks nodes of any cluster, so keys of a recovered cluster seem to be missing.
	{"client-mixes-clusters", "client TestKeyIsNotReportedMissingByAnotherCluster", `client: the key does not exist`, edits{
		{"client/topology.go", `if t.cluster != v.cluster {`, `if false {`},
	}},
	// A node that has just started checks clients against the users that it knew when it stopped.
	{"users-of-yesterday", "internal/dispatch TestRestartedNodeLetsNobodyInByOldUsers", `got .*OK`, edits{
		{"internal/dispatch/login.go", `if !c.d.backend.UsersKnown(c.port) {`, `if false {`},
	}},
	// A script may do more than the user who runs it.
	{"scripts-may-do-everything", "tests/integration TestUsersCountOnAllNodes", `script with another key`, edits{
		{"internal/dispatch/login.go", `Limited: limited`, `Limited: limited && false`},
	}},
	// FLUSHALL deletes the users too, and with them all passwords.
	{"flushall-deletes-users", "tests/integration TestUsersCountOnAllNodes", `after a restart`, edits{
		{"command/key.go", `kept[i] = value`, `if string(key) != string(UsersKey) {
			kept[i] = value
		}`},
	}},

	// Pub/Sub and tracking

	// A message of a script or transaction that was not applied is delivered all the same.
	{"notes-outlive-rollback", "cluster/propose TestNotesShareTheFateOfTheirWrites", `Try takes its own back`, edits{
		{"cluster/propose/overlay.go", `in.notes = in.notes[:u.notes]`, ``},
	}},
	// A NOLOOP client does not hear of another's write that shares an entry with its own.
	{"noloop-hides-others", "cluster/propose TestClientWithNoLoopHearsOfAnotherClientsWrite", `the key has one writer`, edits{
		{"cluster/propose/notes.go", `seen && before != writer || ef.expired`, `seen && before != writer && false || ef.expired`},
	}},
	// Listeners stay connected although entries have left the log before the hub has read them.
	{"silent-gap", "internal/dispatch/pubsub TestNobodyIsLeftWithAGap", `wrong listeners are disconnected`, edits{
		{"internal/dispatch/pubsub/hub.go", `h.dropAllLocked(&h.stats.Gap, err)`, ``},
	}},
	// A full table forgets a key, and the client keeps its value for ever.
	{"tracking-forgets-silently", "internal/dispatch/pubsub TestFullTableInvalidatesWhatItForgets", `keys invalidated`, edits{
		{"internal/dispatch/pubsub/tracking.go", `l.tellLocked(Invalid, key)`, `_ = key`},
	}},

	// Streams, and moving from Redis

	// XREADGROUP delivers from its first streams although its reply is refused.
	{"refused-reply-delivers", "command TestTooLongAReplyDeliversNothing", `entries are pending`, edits{
		{"command/stream_read.go", `if entries := g.deliverNew(&r, &size); len(entries) > 0 {`, `if entries := g.deliverNew(&r, &size); len(entries) > 0 {
				g.saveIfChanged()`},
	}},
	// A claimed entry stays with its old consumer too.
	{"claim-keeps-old-owner", "command TestGroupsAgreeWithAModel", `step \d+: `, edits{
		{"command/stream_tree.go", `if p.ownerNumber != 0 {`, `if p.ownerNumber < 0 {`},
	}},
	// A small payload makes the leader unpack hundreds of megabytes.
	{"payload-unpacks-freely", "command/internal/rdb TestSmallPayloadAllocatesLittle", `one long string`, edits{
		{"command/internal/rdb/collection.go", `if n > uint64(d.maxBytes-d.unpacked) {`, `if false {`},
	}},
	// A collection that leaves Redis while it is copied arrives as its first part.
	{"import-publishes-a-part", "cmd/internal/fromredis TestPartOfAKeyNeverPassesForTheWhole", `the source has lost the key`, edits{
		{"cmd/internal/fromredis/import.go", `if err == nil && kind != k.kind {`, `if err == nil && kind == nil {`},
	}},
	// A blocking pop of the SDK hangs up when its context ends, and the element is lost.
	{"pop-hangs-up", "client TestPopReturnsWhatTheNodeTookAfterTheContextEnded", `context canceled`, edits{
		{"client/collections.go", `context.WithTimeout(context.WithoutCancel(ctx), wait`, `context.WithTimeout(ctx, wait`},
	}},

	// Receipts, and reads on followers

	// A message that arrives after its sender has settled it still runs.
	{"settled-message-runs", "internal/server/executor TestWriteLeavesALeaderThatHangs", `want "1"`, edits{
		{"internal/server/executor/received.go", `case last.Number > c.ticket.Number, last.Number == c.ticket.Number && last.Closed:`, `case last.Closed && false:`},
	}},
	// Only a message's last entry has the receipt, although its first one may be committed alone.
	{"receipt-in-last-entry", "internal/server/executor TestForwardedWritesCountExactly", `client \d, `, edits{
		{"cluster/propose/request.go", `tx.seal()`, `if r.evaluated == r.end { tx.seal() }; tx.witness = nil`},
	}},
	// FLUSHALL deletes the receipts, so a repeated write runs again.
	{"flush-drops-receipts", "internal/server/executor TestFlushKeepsReceipts", `want \(integer\) 2`, edits{
		{"cluster/propose/receipts.go", `_, leveled := tx.Lookup(keyspace.Level); !leveled`, `true`},
	}},
	// A receipt for which FLUSHALL had no room looks like a write that never ran.
	{"dropped-receipt-proves", "internal/server/executor TestFullDisksTakeDeletesAndFlushWithReceipts", `want NORECEIPT`, edits{
		{"cluster/propose/receipts.go", `tx.Lookup([]byte(kind)); dropped`, `tx.Lookup([]byte(kind)); dropped && false`},
	}},
	// A follower reports an expired key as missing, and no entry deletes the key.
	{"follower-expires-alone", "internal/server/executor TestExpiredKeyIsLeftToTheLeader", `slower clock`, edits{
		{"internal/server/executor/here.go", `r.SawExpired() || reply.IsErr()`, `reply.IsErr()`},
	}},
	// A follower reads before it has applied the read index.
	{"follower-reads-behind", "internal/server TestFollowerThatLagsLeavesReadsToTheLeader", `cannot apply the last write`, edits{
		{"cluster/readindex.go", `applied < point.index {`, `false {`},
	}},
	// A follower that has caught up shows data to a user who has just lost the right to it.
	{"read-by-old-users", "internal/dispatch TestReadIsJudgedByTheUsersThatItsDataHas", `want \(error\) TRYAGAIN`, edits{
		{"internal/dispatch/batch.go", `&& !c.mayStill(calls)`, `&& false`},
	}},
	// A leader answers a read before it has applied a write that a follower has shown.
	{"leader-reads-behind", "cluster TestLeaderAnswersNoReadBeforeItShowsWhatAFollowerShows", `would answer with the old value`, edits{
		{"cluster/feed.go", `if index <= g.AppliedIndex() {`, `if true {`},
	}},
	// A read takes the answer to a question that had left before the read began.
	{"answer-to-an-earlier-question", "cluster/internal/confirm TestReadIsServedByARoundThatBeganAfterIt", `a round that had begun before it`, edits{
		{"cluster/internal/confirm/coalesce.go", `now.err = ask()`, `c.mu.Lock(); c.next = now; c.mu.Unlock()
		now.err = ask()
		c.mu.Lock(); c.next = nil; c.mu.Unlock()`},
	}},
	// A leader that is cut off names a read index without asking the majority.
	{"read-index-unconfirmed", "cluster TestLeaderThatIsCutOffKnowsNoAge", `would be told`, edits{
		{"cluster/staleness.go", `held == nil || !held() {`, `held == nil && false {`},
	}},
	// A follower that has helped to elect the next leader reads by the word of the deposed one.
	{"claim-of-any-term", "cluster/internal/confirm TestClaimHoldsOnlyWithTheLeadersTermAndVoters", `a later term: `, edits{
		{"cluster/internal/confirm/witnesses.go", `term == c.Term &&`, `term != 0 &&`},
	}},
	// A follower counts a majority among voters that the cluster no longer has.
	{"claim-of-any-voters", "cluster/internal/confirm TestClaimHoldsOnlyWithTheLeadersTermAndVoters", `fewer voters: `, edits{
		{"cluster/internal/confirm/witnesses.go", `sorted(c.Voters))`, `sorted(append(voters, self)))`},
	}},
	// A read replica counts itself towards the majority.
	{"replica-as-witness", "cluster/internal/confirm TestFollowerNeedsAMajorityOfWitnesses", `a replica and the leader: `, edits{
		{"cluster/internal/confirm/witnesses.go", `counted := len(c.Voters) - len(others)`, `counted := 2`},
	}},
	// A follower and a leader that are cut off from the majority together answer reads.
	{"read-without-witnesses", "cluster TestReadOnAFollowerNeedsAMajorityButNoRound", `two of five`, edits{
		{"cluster/readindex.go", `|| missed == nil {`, `|| missed == nil || true {`},
	}},
	// Reads fail while the voter that was the quickest is silent, although a majority would answer.
	{"only-the-quickest-are-asked", "cluster/internal/confirm TestLostVoterDelaysOneReadALittle", `not confirmed|the first read took`, edits{
		{"cluster/internal/confirm/poll.go", `time.NewTimer(askRestAfter)`, `time.NewTimer(time.Hour)`},
	}},
	// After a read error, half a LEASE REVOKE is applied, and its keys never end.
	{"half-a-command", "cluster/propose TestReadErrorLeavesNoHalfCommandAndLosesNoAcknowledgedOne", `has changed data`, edits{
		{"command/command.go", `t.Abort()`, `_ = t`},
	}},
	// A write is taken back because a key's lease cannot be read, and is acknowledged all the same.
	{"ok-after-a-read-error", "cluster/propose TestReadErrorLeavesNoHalfCommandAndLosesNoAcknowledgedOne", `has changed nothing`, edits{
		{"cluster/propose/tx.go", `tx.refusal = fmt.Errorf("%w: %w", ErrNotApplied, err)`, `_ = tx.fail(fmt.Errorf("%w", err))`},
	}},
	// A command's error takes the deletion of an expired key back, so the key can return.
	{"error-revives-an-expired-key", "cluster/propose TestErrorReplyKeepsAnExpiredKeyDeleted", `could come back`, edits{
		{"cluster/propose/tx.go", `if tx.wrote {`, `if true {`},
	}},
	// A read or a read index by the lease does not wait for a write that was reported as unknown.
	{"lease-overtakes-unknown-writes", "cluster TestReadAfterAnUnknownWriteSettlesIt", `a read by the lease does not wait`, edits{
		{"cluster/group.go", `|| s.proposer.Settle(ctx) != nil`, ``},
	}},
	// A follower whose clock is behind shows a key that has expired at the leader.
	{"follower-keeps-its-own-time", "internal/server/executor TestExpiredKeyIsLeftToTheLeader", `got "v"; "v"; "v"`, edits{
		{"cluster/propose/readtime.go", `tx.now = max(tx.now, now)`, ``},
	}},
	// A follower answers reads below feature level 1, where the leader's own reads may lag.
	{"follower-reads-below-the-level", "tests/integration TestBelowTheLevelFollowersForwardAsBefore", `[1-9]\d* reads on the follower`, edits{
		{"internal/server/executor/executor.go", `if e.hasLevel() {`, `if e.hasLevel() || first(calls, command.Write) == len(calls) {`},
	}},
	// A deposed leader acknowledges a write although another entry has taken its place.
	{"fate-of-another-entry", "cluster TestDeposedLeaderLearnsThatItsWriteWasDropped", `the write ended with <nil>`, edits{
		{"cluster/fate.go", `return log.Term == term &&`, `return true ||`},
	}},
	// A deposed leader does not look for its writes in the next leader's log.
	{"fate-stays-unknown", "cluster TestDeposedLeaderLearnsThatItsWriteWasDropped", `the write ended with .*outcome unknown`, edits{
		{"cluster/propose/doubt.go", `p.opts.Fate == nil`, `true`},
	}},
	// A write whose entry ends a snapshot counts as dropped, and runs again.
	{"fate-at-the-end-of-a-snapshot", "cluster TestWriteAtTheEndOfASnapshotIsNotReportedAsDropped", `is reported as dropped`, edits{
		{"cluster/fate.go", `log.Type != raft.LogCommand`, `false`},
	}},
	// Clients that a long reply has pushed out of a shared message queue up behind the next one.
	{"long-replies-crowd-out", "internal/server/executor TestClientsWithLongRepliesCrowdNobodyOut", `could not be reached`, edits{
		{"internal/server/executor/forward.go", `if !p.leftOut {`, `if true {`},
	}},
	// A client whose time is almost over shares a message, and the others are refused with it.
	{"one-deadline-for-all", "internal/server/executor TestClientWhoseTimeEndsFailsNobodyElse", `got TRYAGAIN`, edits{
		{"internal/server/executor/forward.go", `time.Until(deadline) < sharedTime`, `false`},
	}},

	// The feed, collections, leases and the HTTP port

	// FLUSHALL shares an entry with earlier writes, so watchers never hear of these.
	{"flush-swallows-writes", "cluster/propose TestEveryWriteStaysInTheLog", `the log has .*, want \[a=0\]\[flush\]`, edits{
		{"cluster/propose/request.go", `tx.cleared && used`, `tx.cleared && used && false`},
	}},
	// The nodes of a collection that is deleted or replaced stay for ever.
	{"nodes-without-a-head", "cluster/propose TestOneHeadReachesEachNodeAfterAnyCommands", `<nil> \[`, edits{
		{"cluster/propose/collections.go", `if kind&keyspace.HasNodes == 0 {`, `if true {`},
	}},
	// A read of a collection sees some nodes before a write, and some after it.
	{"collection-at-two-moments", "cluster/propose TestReadOfACollectionSeesOneMoment", `the read answered`, edits{
		{"cluster/propose/collections.go", `ok && tx.pin == nil`, `ok && false`},
	}},
	// A new leader ends leases that their holders could not renew during the election.
	{"leases-end-with-an-election", "cluster/propose TestLeaseEndsInOneEntryAndNotRightAfterAnElection", `before its holder could renew it`, edits{
		{"cluster/propose/leases.go", `if fresh {`, `if fresh && false {`},
	}},
	// A page of another site reads and writes through its visitor's browser.
	{"other-sites-get-in", "internal/web TestWhoGetsIn", `a page of another site: 200`, edits{
		{"internal/web/admit.go", `case fromOtherSite(r):`, `case fromOtherSite(r) && false:`},
	}},
}
