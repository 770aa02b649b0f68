package main

// Pub/Sub and tracking.
var pubsubChanges = []change{
	// A message of a script or transaction that was not applied is delivered all the same.
	{"notes-outlive-rollback", "cluster/propose TestNotesShareTheFateOfTheirWrites", `Try takes its own back`, edits{
		{"cluster/propose/tx_overlay.go", `in.notes = in.notes[:u.notes]`, ``},
	}},
	// A NOLOOP client does not hear of another's write that shares an entry with its own.
	{"noloop-hides-others", "cluster/propose TestClientWithNoLoopHearsOfAnotherClientsWrite", `the key has one writer`, edits{
		{"cluster/propose/tx_notes.go", `seen && before != writer`, `seen && before != writer && false`},
	}},
	// Listeners stay connected although entries have left the log before the hub has read them.
	{"silent-gap", "internal/dispatch/pubsub TestNobodyIsLeftWithAGap", `wrong listeners are disconnected`, edits{
		{"internal/dispatch/pubsub/hub.go", `h.dropLocked(&h.stats.Gap, err, func(*Listener) bool { return true })`, ``},
	}},
	// While disks are slow, a cache gets no invalidations, and does not know it.
	{"slow-disks-keep-caches", "internal/dispatch/pubsub TestCacheIsEmptiedWhileSlowDisksKeepTheNodeBehind", `want \["all"\]`, edits{
		{"internal/dispatch/pubsub/hub.go", `isOld && wasOld`, `isOld && wasOld && false`},
	}},
	// The subscribers of a node that has died are counted for ever.
	{"dead-subscribers-count", "internal/dispatch/pubsub TestOtherNodesCountASubscriptionOnceItHasSpread", `without a connection`, edits{
		{"internal/dispatch/pubsub/remote.go", "h.forget(counts)\n\t\tclear(token)", `clear(token)`},
	}},
	// A full table forgets a key, and the client keeps its value for ever.
	{"tracking-forgets-silently", "internal/dispatch/pubsub TestFullTableInvalidatesWhatItForgets", `keys invalidated`, edits{
		{"internal/dispatch/pubsub/tracking.go", `l.tellLocked(Message{Kind: Invalid, Payload: key})`, `_ = key`},
	}},
	// A message passes a subscription that its session has read, and not parsed yet.
	{"read-input-is-not-awaited", "internal/sys/rawtcp TestAwaitWaitsForInputThatHasArrived", `Await has not waited`, edits{
		{"internal/sys/rawtcp/intake_linux.go", `syscall.EPOLLIN | syscall.EPOLLOUT | edges`, `syscall.EPOLLIN | edges`},
	}},
	// A message waits 20 ms for a client that has long had its answer.
	{"idle-client-is-awaited", "internal/sys/rawtcp TestMessageDoesNotWaitForAClientThatWasServedMeanwhile", `an idle connection`, edits{
		{"internal/sys/rawtcp/intake.go", `l.drained.Store(l.began)`, ``},
	}},
}
