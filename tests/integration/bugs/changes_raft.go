package main

// Raft and its transport.
var raftChanges = []change{
	// The transport keeps raft's handler for heartbeats, which answers them beside the main thread
	// (hashicorp/raft#695).
	{"heartbeat-fast-path", "cluster/internal/saferaft TestHeartbeatsTakeTheMainPath", `a heartbeat was handled beside raft's main thread`, edits{
		{"cluster/internal/saferaft/heartbeat.go", `(ignored func(rpc raft.RPC)) {}`, `(ignored func(rpc raft.RPC)) { t.NetworkTransport.SetHeartbeatHandler(ignored) }`},
	}},
	// The term and the candidate of a vote are two writes (hashicorp/raft#661).
	{"vote-in-two-writes", "cluster/internal/votes TestCrashBetweenTheTwoWritesOfAVote", `voted for .* in term`, edits{
		{"cluster/internal/votes/votes.go", `s.heldTerm, s.held = value, true`, `s.heldTerm, s.held = value, true
			if s.stored.candidate != nil {
				s.stored.voteTerm = value
				return s.db.Set(keyBallot, s.stored.encode())
			}`},
	}},
	// A follower commits up to the end of its log, even entries that it has not compared with the
	// leader's log (hashicorp/raft v1.7.3).
	{"unproven-commit", "cluster/internal/saferaft TestEntriesOfADeposedLeaderAreNotCommitted", `wanted 5`, edits{
		{"cluster/internal/saferaft/receive.go", `boundCommit(req)`, ``},
	}},
	// Raft is not restarted after a snapshot has replaced the end of the log, and still relies on
	// the entries that are gone (hashicorp/raft#697).
	{"no-restart-after-install", "cluster TestLogThatRaftBelievesInIsNotThere", `the old leader does not catch up|restarts, the status shows|not within \S+: n\d shows`, edits{
		{"cluster/group_instance.go", `s.setStuck(reason)
	<-s.shutDown`, `_ = reason`},
	}},
	// A deposed leader sends the next leader's entries in its own old term (hashicorp/raft v1.7.3).
	{"deposed-leader-sends-entries", "cluster/internal/saferaft TestDeposedLeaderSendsNoEntries", `no longer leads`, edits{
		{"cluster/internal/saferaft/resume.go", `if !t.logs.Leads(req.Term) {`, `if false {`},
	}},
	// A node that returns to the address that gossip still has is not looked for there.
	{"old-address-is-forgotten", "tests/integration TestNodeThatReturnsToItsOldAddressIsFound", `is ready`, edits{
		{"cluster/internal/gossip/addresses.go", `m.PeerAddr != b.known[id].PeerAddr`, `id == ""`},
	}},
	// Raft takes requests after it was told to shut down, while a snapshot is being adopted
	// (hashicorp/raft v1.7.3).
	{"requests-during-shutdown", "cluster TestStopDuringASnapshotLosesNoWrite", `the write of 2 was acknowledged`, edits{
		{"cluster/group_instance.go", `_ = s.transport.Close() // never fails
	done := s.raft.Shutdown()`, `done := s.raft.Shutdown()
	_ = s.transport.Close()`},
	}},
	// Raft transfers the leadership, and refuses all writes while the other node does not answer
	// (hashicorp/raft#696).
	{"transfer-by-raft", "cluster TestLeadershipTransferThatHangs", `a write beside the transfer`, edits{
		{"cluster/leader.go", `s.transport.TimeoutNow(raft.ServerID(to), raft.ServerAddress(to), &raft.TimeoutNowRequest{RPCHeader: header}, &raft.TimeoutNowResponse{})`, `s.raft.LeadershipTransferToServer(raft.ServerID(to), raft.ServerAddress(to)).Error()
		_ = header`},
	}},
	// A node refuses a candidate whose promotion it has missed (hashicorp/raft v1.7.3).
	{"votes-by-an-old-configuration", "cluster TestNodeThatMissedAPromotionVotesForTheNewVoter", `nobody leads`, edits{
		{"cluster/group_replicas.go", `if s == nil {
		return candidate`, `if s == nil || true {
		return candidate`},
	}},
	// A candidate needs as many votes as before two voters were added (hashicorp/raft v1.7.3).
	{"votes-of-a-minority", "cluster TestNewVotersCountInAnElection", `two of five voters have elected a leader`, edits{
		{"cluster/internal/saferaft/candidate.go", `news.LeaderID != "" &&`, `news.LeaderID == "nobody" &&`},
	}},
	// A snapshot brings new voters to a candidate, which does not count them (hashicorp/raft v1.7.3).
	{"voters-in-a-snapshot", "cluster TestNewVotersInASnapshotCountInAnElection", `two of five voters have elected a leader`, edits{
		{"cluster/internal/saferaft/candidate.go", `news.LeaderID != "" &&`, `news.LeaderID == "nobody" &&`},
	}},
	// New nodes found a cluster although the nodes of --join that they cannot reach may have one.
	{"founding-while-cut-off", "cluster TestNodesThatAreCutOffFoundNoSecondCluster", `want one of`, edits{
		{"cluster/member_bootstrap.go", `b.unseen() >= quorumOf(b.expect)`, `false`},
	}},
	// A node agrees to found a cluster although it misses the nodes of its own --join.
	{"agreeing-while-cut-off", "cluster TestNodeThatMissesItsSeedsAgreesToNoFounding", `want one of`, edits{
		{"cluster/member_bootstrap.go", `case b.suspectsCluster():`, `case false:`},
	}},
	// An init founds a cluster although nodes of --join do not answer.
	{"init-while-cut-off", "cluster TestInitsUnderFaultsLeaveOneCluster", `round \d+: clusters`, edits{
		{"cluster/member_init.go", `if b.suspectsCluster() {`, `if false {`},
		{"cluster/member_bootstrap.go", `return b.unseen() >=`, `return b.expect > 0 && b.unseen() >=`},
	}},
	// The founders of an init go on without a lost one, which may have founded another cluster.
	{"init-without-the-lost", "cluster TestLostFounderOfAnInitIsNotSkippedBesideOtherNodes", `clusters: map`, edits{
		{"cluster/member_bootstrap.go", `return others > len(lost)`, `return false`},
	}},
	// New nodes forget a cluster as soon as its last member stops.
	{"cluster-is-forgotten", "cluster TestNodesThatMetAClusterFoundNoSecondOne", `founds a second cluster`, edits{
		{"cluster/member_bootstrap.go", `|| len(b.met()) > 0`, ``},
	}},
	// A change of the voters begins while raft still stores the one before.
	{"lease-over-two-changes", "cluster TestLeaseOutlastsNoTwoChanges", `a change began before`, edits{
		{"cluster/group_instance.go", `changing: semaphore.NewWeighted(1)`, `changing: semaphore.NewWeighted(2)`},
	}},
	// A late order to take over makes a standby the leader (hashicorp/raft v1.7.3).
	{"leader-without-a-vote", "cluster TestStandbyReadsNoOldValueAfterALateTransfer", `by its lease`, edits{
		{"cluster/internal/saferaft/candidate.go", `news == raft.Candidate &&`, `false &&`},
	}},
	// Two transfers of the leadership run at the same time.
	{"two-transfers-at-once", "cluster TestTwoTransfersAtOnceTakeTurns", `successors were elected`, edits{
		{"cluster/group_instance.go", `transferring: semaphore.NewWeighted(1)`, `transferring: semaphore.NewWeighted(2)`},
	}},
	// A node accepts a snapshot of a later term than its sender's (hashicorp/raft v1.7.3).
	{"snapshot-of-a-later-term", "cluster TestDeposedLeadersSnapshotMakesNoSecondLeader", `n1 leads in term \d+, and n2 in term \d+`, edits{
		{"cluster/group_replicas.go", `if req.LastLogTerm > req.Term {`, `if false {`},
	}},
	// A node learns that it loses its vote before this is committed. Then it neither leads, nor
	// votes for a node that lacks the change (hashicorp/raft v1.7.3).
	{"removal-is-known-too-early", "cluster TestLeaderThatDiesDuringARemovalIsReplaced", `nobody leads`, edits{
		{"cluster/internal/saferaft/removal.go", `for change != 0 {`, `for change > 1<<62 {`},
	}},
	// A candidate remembers a dead leader, and therefore refuses its vote (hashicorp/raft v1.7.3).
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
}
