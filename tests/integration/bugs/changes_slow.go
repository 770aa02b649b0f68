package main

// Slow disks.
var slowChanges = []change{
	// Nobody gets a lock while the node of the first waiter catches up.
	{"queue-waits-for-a-lagging-node", "internal/server TestLockPassesToAWaiterWhoseNodeLags", `has passed after`, edits{
		{"internal/etcd/contact.go", `case c.resumes, m.is(cleansUp):`, `case c.resumes:`},
	}},
	// A write that was held waits for its node's slow disk, although the leader could take it.
	{"held-write-waits-for-its-disk", "internal/dispatch TestHeldWriteGoesToTheNextLeaderBeforeItsSlowNodeHasCaughtUp", `INCR n`, edits{
		{"internal/dispatch/hold.go", `context.WithTimeout(ctx, untakenQuestion)`, `context.WithTimeout(ctx, time.Hour)`},
	}},
	// Time limits are those of a fast disk, so renewals are refused.
	{"limits-ignore-slow-disks", simulation, `slow disks keep locks|slow disks answer`, edits{
		{"cluster/pace.go", `max(commitsPerWrite*commit-g.cfg.Timing.Heartbeat, 0)`, `0 * commit`},
	}},
	// A slow leader stays, and everybody waits for its disk.
	{"slow-leader-stays", simulation, `slow leader hands over`, edits{
		{"cluster/pace.go", `return enough && v.of[id]`, `return false && enough && v.of[id]`},
	}},
	// A slow leader is replaced by one that is as slow.
	{"leader-judged-alone", "cluster/internal/saferaft TestLeaderStaysIfTheOthersAreAsSlow", `may not lead`, edits{
		{"cluster/internal/saferaft/disklog/watch.go", ` + syncsPerAppend*time.Duration(w.others.Load())`, ``},
	}},
	// Watchers hear nothing at a leader whose disk hangs, while another one takes writes.
	{"hung-leader-keeps-watchers", "cluster TestWatcherLeavesALeaderWhoseDiskHangs", `still waits`, edits{
		{"cluster/pace.go", ` && g.watch.Stalled() == nil`, ``},
	}},
	// Renewals that have waited for a slow leader are refused just before the next one leads.
	{"slack-falls-early", "cluster TestRenewalThatWaitedForASlowLeaderOutlastsASplitVote", `slack is gone`, edits{
		{"cluster/pace.go", `case electing &&`, `case electing && false &&`},
	}},
	// A segment is sealed on a throttled disk, and all writes wait for five more syncs.
	{"slow-disk-rotates", "bitcask TestThrottledDiskPutsOffTheNextSegment", `took`, edits{
		{"bitcask/log.go", ` && !s.sealsLater(at+need)`, ``},
	}},
	// When the disks of distant nodes become slow, a renewal waits for three syncs.
	{"renewal-waits-for-the-overlap", "cluster/propose TestRenewalWaitsForNoThirdSyncWhenDistantDisksBecomeSlow", `before the renewal`, edits{
		{"cluster/propose/overlap.go", `return p.renewalJoinsLocked()`, `return false`},
	}},
	// On slow disks, many renewals keep a queue of entries in flight, and each takes four syncs.
	{"renewals-overlap-for-ever", "cluster/propose TestManyRenewalsOnSlowDisksReturnToOneEntryInFlight", `five syncs`, edits{
		{"cluster/propose/overlap.go", ` && p.departures.joined < maxJoining`, ``},
	}},
}
