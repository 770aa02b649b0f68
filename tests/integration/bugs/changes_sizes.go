package main

// The lease clock, flushes by a marker, and work on all data in the background.
var sizeChanges = []change{
	// The time of an outage counts against a lease.
	{"outage-counts-against-leases", "cluster/propose TestOutageDoesNotCountAgainstALease", `has taken the lock`, edits{
		{"internal/data/leaseclock/leaseclock.go", `return c.Ticked + rested - c.Behind + counted`, `return now + 0*counted`},
	}},
	// A lease ends although the cluster has just become unable to take its renewal.
	{"lease-ends-without-a-tick", "cluster/propose TestRenewalThatIsHeldUpIsNotTooLate", `sent in time got`, edits{
		{"cluster/propose/expiry_leases.go", `len(timers) > 0 && now.Before(ticks.due)`, `false`},
	}},
	// A lease ends before the renewals that were held up have come again.
	{"no-grace-after-a-stall", "cluster/propose TestRenewalThatIsHeldUpIsNotTooLate", `sent in time got`, edits{
		{"cluster/propose/expiry_leases.go", `delay, _ := ticks.worst(time.Now())`, `delay := time.Duration(0)`},
	}},
	// Each election spares all leases again, so a dead holder keeps its lock.
	{"elections-keep-dead-leases", "cluster/propose TestDeadHoldersLockComesFreeInARestlessCluster", `still taken`, edits{
		{"internal/command/lease_clock.go", `case !ticks && grace >= time.Second:`, `case ticks && grace >= time.Second:`},
	}},
	// A write that follows FLUSHDB at once sees the flushed keys.
	{"pending-flush-is-not-seen", "cluster/propose TestFlushedDatabaseBehavesLikeAnEmptyOne", `in database`, edits{
		{"cluster/propose/tx_flush.go", `return ok && o.flushing(scope)`, `return ok && o.flushing(scope) && false`},
	}},
	// A key that is written in the entry of the marker, before FLUSHDB, survives.
	{"flush-spares-pending-keys", "cluster/propose TestFlushedDatabaseBehavesLikeAnEmptyOne", `in database`, edits{
		{"cluster/propose/tx_flush.go", `ok && s == scope {`, `ok && s == scope && false {`},
	}},
	// The sweep removes the marker of a later flush, whose keys then come back after a restart.
	{"sweep-removes-a-newer-marker", "cluster/propose TestFlushDuringTheSweepBringsNoKeyBack", `would come back`, edits{
		{"cluster/propose/tx_flush.go", `found && m.Version == versions[scope]`, `found && m.Version >= versions[scope]`},
	}},
	// Flushed keys come back when a node restarts, or gets a snapshot.
	{"restart-forgets-a-flush", "bitcask/engine TestFlushedKeysStayGoneAfterAMergeARestartAndASalvage", `flushed key`, edits{
		{"bitcask/engine/open_loader.go", `defer l.keys.LoadFlushes()`, ``},
	}},
	// A DELPREFIX that has deleted keys says that nothing was applied.
	{"half-a-delprefix-is-not-applied", "internal/dispatch TestDelPrefixInStepsTellsItsTrueOutcome", `UNKNOWN DELPREFIX`, edits{
		{"internal/dispatch/run_steps.go", `reply.IsErr() && deleted == 0`, `reply.IsErr() && deleted >= 0`},
	}},
	// Flushed keys come back in a salvaged store.
	{"salvage-forgets-a-flush", "bitcask/engine TestFlushedKeysStayGoneAfterAMergeARestartAndASalvage", `flushed key`, edits{
		{"bitcask/internal/repair/salvage.go", `expireAt = 1`, `expireAt = 0`},
	}},
	// A key that is deleted while the store sorts its keys comes back into their order.
	{"sorter-brings-keys-back", "bitcask/internal/order TestBatchBringsNoRemovedKeyBack", `the set has`, edits{
		{"bitcask/internal/order/order.go", `s.batch.removed[string(key)] = struct{}{}`, ``},
	}},
	// So does a key of a database that is flushed meanwhile.
	{"sorter-undoes-a-flush", "bitcask/internal/order TestBatchBringsNoRemovedKeyBack", `the set has`, edits{
		{"bitcask/internal/order/order.go", `s.batch.noteRange(from, to)`, ``},
	}},
	// A walk shows the timers of leases that a flush has deleted.
	{"walk-shows-flushed-timers", "bitcask/engine TestWalkShowsNoTimerOfAFlushedLease", `shows the timers`, edits{
		{"bitcask/engine/visible_order.go", `if it.Stale {`, `if false {`},
	}},
	// A continuous backup gives up entries that a node has which is down for a moment.
	{"gap-beside-a-silent-node", "cmd/internal/backup TestBackupHasNoGapIfTheNodeWithItsEntriesIsBrieflyDown", `GAP`, edits{
		{"cmd/internal/backup/follow.go", `tooOld+refused == len(reasons)`, `true`},
	}},
	// A continuous backup relies on a whole copy whose name a killed run has not synced.
	{"backup-trusts-unsynced-names", "cmd/internal/backup TestBackupThatGoesOnAfterAKillOutlivesAPowerCut", `nothing can be restored`, edits{
		{"bitcask/internal/backup/dir.go", `h != nil { // the last run`, `false { // the last run`},
	}},
	// A continuous backup appends behind entries that a failed sync has left only in the cache.
	{"backup-appends-behind-a-hole", "cmd/internal/backup TestBackupThatGoesOnAfterAFailedSyncOutlivesAPowerCut", `a checksum is wrong`, edits{
		{"cmd/internal/backup/continuous.go", `io.NewSectionReader(w.file, 0, math.MaxInt64)`, `io.NewSectionReader(w.file, 0, 0)`},
	}},
	// A backup takes over a copy whose sync has failed.
	{"backup-trusts-a-failed-sync", "bitcask/engine TestBackupAfterAFailedSyncOutlivesAPowerCut", `a complete backup and a power cut`, edits{
		{"bitcask/internal/backup/backup.go", `file, 0, meta.Size); err != nil`, `file, 0, 0); err != nil`},
	}},
	// A power cut takes a new directory whose name was once synced in vain.
	{"store-stays-after-a-failed-sync", "bitcask/engine TestNewDirectoryOutlivesAFailedSyncOfItsName", `after a power cut|there is no MANIFEST`, edits{
		{"bitcask/engine/store.go", `vfs.MakeDir(s.fs, dir)`, `s.fs.MkdirAll(dir)`},
	}},
	// A backup does not notice that the cluster takes writes.
	{"backup-never-yields", "cmd/internal/cli TestLongCommandYieldsOnlyWhileClientsWrite", `rests for 0s`, edits{
		{"cmd/internal/cli/yield.go", `index != y.index`, `false`},
	}},
}
