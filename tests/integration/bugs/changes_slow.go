package main

const leaderhealth = "cluster/internal/leaderhealth/leaderhealth.go"

// Slow disks, and leaders that get little done.
var slowChanges = []change{
	// Nobody gets a lock while the node of the first waiter catches up.
	{"queue-waits-for-a-lagging-node", "internal/server TestLockPassesToAWaiterWhoseNodeLags", `has passed after`, edits{
		{"internal/api/etcd/contact.go", `case c.resumes, m.is(cleansUp):`, `case c.resumes:`},
	}},
	// A write that was held waits for its node's slow disk, although the leader could take it.
	{"held-write-waits-for-its-disk", "internal/dispatch TestHeldWriteGoesToTheNextLeaderBeforeItsSlowNodeHasCaughtUp", `INCR n`, edits{
		{"internal/dispatch/run_hold.go", `context.WithTimeout(ctx, leaderTermTimeout)`, `context.WithTimeout(ctx, time.Hour)`},
	}},
	// Time limits are those of a fast disk, so renewals are refused.
	{"limits-ignore-slow-disks", "internal/server TestConsulSessionIsRenewedAtAFollowerWhenAllDisksBecomeSlow", `the renewal got`, edits{
		{"cluster/pace.go", `max(commitsPerWrite*commit-p.heartbeat, 0)`, `0 * commit`},
	}},
	// A slow leader stays, and everybody waits for its disk.
	{"slow-leader-stays", simulation, `slow leader hands over|"stuttering disk" began`, edits{
		{leaderhealth, `found && l.Syncs >`, `false && found && l.Syncs >`},
		{leaderhealth, `found && l.SteadySyncs >`, `false && found && l.SteadySyncs >`},
	}},
	// A slow leader is replaced by one that is as slow.
	{"leader-measured-alone", "cluster/internal/leaderhealth TestVerdicts", `all disks hang`, edits{
		{leaderhealth, `l.Hang > c.Stall+stallFactor*took`, `l.Hang > c.Stall+0*took`},
	}},
	// A leader whose link loses large packets stays, and nothing is committed.
	{"leader-without-commits-stays", "internal/server TestLeaderWithABadNetworkIsReplaced", `still in office`, edits{
		{leaderhealth, `found && l.Wait >`, `false && found && l.Wait >`},
	}},
	// Leaders take turns, although all links are as bad.
	{"links-are-not-tried", "internal/server TestLeaderStaysIfNoOtherWouldDoBetter", `elections`, edits{
		{"cluster/leader_progress.go", `p.trial(leader)`, `p.suspicion(leader)`},
	}},
	// On slow disks, a dead holder's lease lasts twice as long.
	{"lease-clock-loses-on-slow-disks", "internal/server TestLeaseEndsOnTimeOnSlowDisks", `has ended after`, edits{
		{"internal/data/leaseclock/leaseclock.go", `maxTickMillis + 2*c.Commit`, `int64(maxTickMillis)`},
	}},
	// One new segment makes a leader's disk look often slow, and a dead holder's lease ends late.
	{"one-delay-counts-twice", "cluster/internal/saferaft/disklog TestOneDelayOfALeadersDiskIsReportedOnce", `the delays are`, edits{
		{"cluster/internal/saferaft/disklog/watch.go", `diskOp{what, w.now, n > 0}`, `diskOp{what, w.now, false}`},
	}},
	// The line of a lock waits for a follower.
	{"lock-waits-at-any-node", "internal/server TestUnwellFollowerDelaysNoLock", `the slowest took`, edits{
		{"client/internal/handover/watch.go", `ctx.Value(key{}) != nil`, `false`},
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
	{"slow-disk-rotates", "bitcask/engine TestThrottledDiskPutsOffTheNextSegment", `took`, edits{
		{"bitcask/engine/log_append.go", ` && !a.sealsLater(at+need)`, ``},
	}},
	// When the disks of distant nodes become slow, a renewal waits for three syncs.
	{"renewal-waits-for-the-overlap", "cluster/propose TestRenewalWaitsForNoThirdSyncWhenDistantDisksBecomeSlow", `before the renewal`, edits{
		{"cluster/propose/entry_renewals.go", `return crowded &&`, `return false && crowded &&`},
	}},
	// On slow disks, many renewals keep a queue of entries in flight, and each takes four syncs.
	{"renewals-overlap-for-ever", "cluster/propose TestManyRenewalsOnSlowDisksShareFewEntries", `five syncs`, edits{
		{"cluster/propose/entry_renewals.go", ` && !time.Now().Before(b.nextPass)`, ``},
	}},
}
