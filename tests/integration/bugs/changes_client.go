package main

// Clients and users.
var clientChanges = []change{
	// The SDK asks nodes of any cluster, so keys of a recovered cluster seem to be missing.
	{"client-mixes-clusters", "client TestKeyIsNotReportedMissingByAnotherCluster", `client: the key does not exist`, edits{
		{"client/topology.go", `if t.cluster != v.cluster {`, `if false {`},
	}},
	// One late failure of a dial makes the SDK distrust a leader that answers.
	{"failed-dial-counts-for-ever", "client TestWriteGoesOnAtALeaderWhoseLastDialHasFailed", `INCR gave`, edits{
		{"client/topology_leader.go", `n.reached = true`, ``},
	}},
	// A node that lacks a leader keeps each renewal for long, and the holder runs out of time.
	{"lost-node-keeps-holders", "internal/server TestHolderThatComesBackToAFailingNodeIsSentAwayAtOnce", `the second renewal`, edits{
		{"internal/dispatch/run_hold.go", `c.hurried = c.d.lacksLeader()`, ``},
	}},
	// A renewal waits for the slow disk of a deposed leader, while its lease ends at the next one.
	{"renewal-stays-at-a-deposed-leader", "internal/server TestRenewalAtALeaderWhoseDiskBecomesSlowGoesToTheNextLeader", `the renewal .* got`, edits{
		{"internal/executor/renewals.go", `end(errDeposed)`, `return`},
	}},
	// The SDK waits at a dead leader, because it puts off the dial to the next one.
	{"next-leader-stays-down", "client TestWriteGoesOnAtALeaderThatWasLongDown", `INCR gave`, edits{
		{"client/topology_leader.go", `v.term > t.term && now.Before(next.downUntil)`, `false`},
	}},
	// All spare renewals of the SDK go to a deposed leader that still answers.
	{"spares-go-to-one-node", "client TestRenewalLeavesADeposedLeaderForAFollower", `the lock is lost`, edits{
		{"client/topology_pick.go", `if w.spare {`, `if false {`},
	}},
	// The watches of a stream stay at a cut-off node for one that was canceled long ago.
	{"stream-stays-for-a-canceled-watch", "internal/server TestWatchesStayAtACutOffNodeOnlyWhileOneOfThemWouldRepeat", `the stream has stayed`, edits{
		{"internal/api/etcd/resume.go", `now.Sub(s.began) < leastStay {`, `now.Sub(s.began) < leastStay || now.Before(s.outageDeadline) {`},
	}},
	// A watch leaves a lagging node without a progress notification, and repeats an event elsewhere.
	{"watch-leaves-a-lagging-node-unwarned", "internal/server TestWatchThatLeavesALaggingNodeRepeatsNoEvent", `resumes with`, edits{
		{"internal/api/etcd/resume.go", ` && !s.server.contact.endsCallsSoon()`, ``},
		{"internal/api/etcd/resume.go", `why = s.whyEnded()`, `why = nil`}, // the notice after the node has ended the call
	}},
	// The same, if the node lacks the revision in which the watch began.
	{"watch-ahead-of-its-node-gets-no-notice", "internal/server TestWatchThatLeavesALaggingNodeRepeatsNoEvent", `resumes with`, edits{
		{"internal/api/etcd/watch.go", `next = max(next, w.resume+1)`, ``},
	}},
	// The same, if the node had lagged for long when the watch began.
	{"new-watch-leaves-unwarned", "internal/server TestWatchThatBeginsAtANodeThatHasLongLaggedRepeatsNoEvent", `resumes with`, edits{
		{"internal/api/etcd/contact.go", `c.warnings < leaveTicks`, `false`},
		{"internal/api/etcd/resume.go", `why = s.whyEnded()`, `why = nil`}, // the notice after the node has ended the call
	}},
	// All spare renewals of the SDK go to a node that refuses at once.
	{"spares-stay-with-a-refusal", "client TestRenewalLeavesANodeThatRefusesAtOnce", `the lock is lost`, edits{
		{"client/topology_pick.go", ` + o.tried[n]`, ``},
	}},
	// A deposed leader renews for a client that has long left, and so shortens an acknowledged lock.
	{"renewal-outlives-its-client", "internal/server TestRenewalWhoseClientHasLeftIsNotPassedOn", `a rival got`, edits{
		{"internal/executor/renewals.go", `budget.Client.Watch()`, `func() {}`},
	}},
	// A node that has just started checks clients against the users that it knew when it stopped.
	{"users-of-yesterday", "internal/dispatch TestRestartedNodeLetsNobodyInByOldUsers", `got .*OK`, edits{
		{"internal/dispatch/access_login.go", `if !c.usersKnown(c.port) {`, `if false {`},
	}},
	// A script may do more than the user who runs it.
	{"scripts-may-do-everything", "tests/integration TestUsersCountOnAllNodes", `script with another key`, edits{
		{"internal/dispatch/access_login.go", `Limited: limited`, `Limited: limited && false`},
	}},
	// FLUSHALL deletes the users too, and with them all passwords.
	{"flushall-deletes-users", "tests/integration TestUsersCountOnAllNodes", `after a restart`, edits{
		{"internal/command/key.go", `kept[i] = value`, `if string(key) != string(UsersKey) {
			kept[i] = value
		}`},
	}},
	// A node that lags says OK to a change of the users, and goes on with the old ones.
	{"users-change-without-the-node", "internal/server TestNodeThatLagsHasAUserWhenItHasChangedIt", `goes by the old password`, edits{
		{"internal/server/accounts/accounts.go", `max(a.Timeout(), executor.LeaderWait)`, `executor.LeaderWait`},
	}},
	// A node that lags refuses the password of a new user.
	{"new-users-are-unknown", "internal/server TestNewUserLogsInAtANodeThatLags", `WRONGPASS.*want ".OK"`, edits{
		{"internal/dispatch/access_login.go", `sure = c.compareUsers(c.ctx, arrived.Add(usersSyncTimeout))`, `sure = c.d.backend.UsersKnown(c.ctx)`},
	}},
	// A distant node that lags never learns that its users are up to date, and refuses commands.
	{"users-are-compared-in-a-fixed-time", "internal/server TestSessionIsRenewedAtADistantNodeThatLags", `the renewal got`, edits{
		{"internal/server/accounts/accounts.go", `executor.LeaderWait+a.slack()`, `executor.LeaderWait`},
	}},
	// Between distant nodes, clients of Sentinel and of Redis Cluster find no leader.
	{"leader-must-answer-in-a-fixed-time", "internal/server TestDistantNodesNameTheirLeader", `names no leader`, edits{
		{"internal/server/admin/topology/topology.go", `ctx, cancel := context.WithCancel(ctx)`, `ctx, cancel := context.WithTimeout(ctx, 250*time.Millisecond)`},
	}},
	// A distant node never notices the end of an outage, and disconnects its subscribers.
	{"late-answer-ends-no-outage", "internal/server TestSubscriberOfADistantNodeOutlivesAnOutage", `the subscriber has heard`, edits{
		{"internal/dispatch/pubsub/hub.go", `known && age < time.Since(began)`, `known && age < time.Since(began) && false`},
	}},
	// A job that is popped from full disks is lost with its leader.
	{"full-disks-keep-no-job", "internal/executor TestJobTakenFromFullDisksOutlivesItsAnswer", `GETDEL`, edits{
		{"cluster/propose/tx_receipts.go", `return max(left, receipt.FullReplyBytes)`, `return min(left, receipt.SmallReplyBytes)`},
	}},
	// etcd's Go client gets an event again after the node of its watch has stopped or was removed.
	{"watch-ends-without-a-notice", "internal/server TestWatchOfANodeThatLeavesRepeatsNoEvent", `resumes with`, edits{
		{"internal/api/etcd/watch.go", `s.prepareResume(err)`, `_ = err`},
	}},
	// The last progress notification lets etcd's Go client skip an event that was never sent.
	{"notice-follows-a-failed-delivery", "internal/server TestWatchWhoseNodeIsRemovedDuringADeliveryMissesNoEvent", `never got`, edits{
		{"internal/api/etcd/resume.go", ` || s.unsent`, ``},
	}},
	// The receipt of a follower takes the room that full disks keep for elections.
	{"followers-receipt-grows-on-full-disks", "internal/executor TestFollowersPopsLeaveFullDisksTheirRoomForElections", `entry \d+ has`, edits{
		{"internal/executor/received.go", `return fullReceiptBytes`, `return maxReceiptBytes`},
	}},
}
