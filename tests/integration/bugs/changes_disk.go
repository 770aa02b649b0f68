package main

// What is on disk when a write is acknowledged.
var diskChanges = []change{
	// A leader answers reads after a sync of its log has failed.
	{"reads-after-a-failed-sync", "cluster TestReadAfterAFailedSyncShowsNoValueThatChangesLater", `later the key became`, edits{
		{"cluster/group.go", `s.readyTerm.Store(0)`, ``},
	}},
	// The members of a group are told that their writes are durable although the sync has failed.
	{"group-ignores-its-sync", "bitcask/engine TestFailedSyncFailsItsWholeGroup", `put \d: <nil>`, edits{
		{"bitcask/engine/write_group.go", `if w.err == nil {`, `if w == members[0] {`},
	}},
	// A put whose copy into the mapped window has failed counts as written.
	{"window-ignores-a-fault", "bitcask/engine TestPutsGoOnWhenTheWindowFails", `frame header checksum`, edits{
		{"bitcask/engine/log_window.go", `return err == nil`, `return true`},
	}},
	// Without a free inode, Open takes the manifest for durable.
	{"manifest-without-inodes", "bitcask/engine TestWriteOnADiskWithoutInodesSurvivesAPowerLoss", `should be "the restart"`, edits{
		{"bitcask/internal/disk/manifest.go", `err := changeName(fs, dir, spares); err != nil`, `err := changeName(fs, dir, nil); err != nil && false`},
	}},
	// Open takes the hint of a copy of the store, whose segment has the same uid and size.
	{"hint-of-a-copy", "bitcask/engine TestHintOfACopyNeitherHidesNorDestroysValues", `the store holds|record of another key`, edits{
		{"bitcask/internal/disk/hint_origin.go", `h.CRC == r.last.crc && `, ``},
	}},
	// Open believes a hint of release 0.12 without comparing it with the last frame.
	{"old-hint-of-a-copy", "bitcask/engine TestHintOfACopyNeitherHidesNorDestroysValues", `the store holds|record of another key`, edits{
		{"bitcask/internal/disk/hint_origin.go", ` && r.describes(listed[0], &f, &p)`, ``},
	}},
	// The snapshot of a quiet node keeps the segments of deleted keys.
	{"snapshot-pins-for-ever", "cluster TestQuietNodeGivesBackTheDiskOfDeletedKeys", `not given back`, edits{
		{"cluster/group_snapshots.go", `stats.LogBytes < due && !pinning`, `stats.LogBytes < due`},
	}},
	// A full disk whose keys have all expired stays full.
	{"expired-keys-fill-the-disk", "bitcask/engine TestFullDiskMergesWhenDeletesHaveUsedUpTheirRoom", `deletes are still refused`, edits{
		{"bitcask/engine/merge.go", `m.makeRoom(s.ctx, m.worthNow())`, `m.makeRoom(s.ctx, worthOnFullDisk)`},
	}},
	// After a failed sync of a merge, a node counts as healthy until the next write.
	{"failed-sync-in-the-background", "cluster TestFailedSyncInTheBackgroundEndsAQuietNode", `goes on`, edits{
		{"cluster/group_supervisor.go", `g.logFailed(err)`, ``},
	}},
	// A node goes on after a failed fsync (fsyncgate).
	{"failed-sync-goes-on", "tests/integration TestFailedSyncEndsItsNode", `a sync of which failed`, edits{
		{"cluster/group.go", `logs.OnFatal, logs.OnDiverged, logs.CanLack = g.logFailed,`, `logs.OnDiverged, logs.CanLack =`},
		{"cluster/group_supervisor.go", `g.logFailed(err)`, ``},
	}},
	// Entries are acknowledged when they are written, and are never synced.
	{"ack-before-sync", "tests/integration TestPowerCutOfAllNodesLosesNothingAcknowledged", `it has damaged data|has ended with exit code 1|was acknowledged`, edits{
		{"bitcask/engine/log_sync.go", `if err := seg.File.Sync(); err != nil {`, `if err := error(nil); err != nil {`},
	}},
	// A snapshot that is sent unmerged lacks the index of the last clear, so it brings flushed keys
	// back.
	{"snapshot-forgets-clear", "bitcask/engine TestFlushedKeyStaysDeletedInAnUnmergedSnapshot", `"old":"1"`, edits{
		{"bitcask/engine/checkpoint.go", `Cleared: point.cleared, Time: point.time,`, `Time: point.time,`},
	}},
	// The directory is not synced after the manifest was replaced or a segment was created.
	{"no-directory-sync", "bitcask/engine TestCrashSoak", `soak_test.go.*(missing|does not exist|no such file|acknowledged|corrupt)`, edits{
		{"bitcask/internal/disk/manifest.go", `if err := d.Sync(); err != nil {
		return &SyncError{Err: fmt.Errorf("sync %s: %w", dir, err)}
	}
	return nil`, `return nil`},
		{"bitcask/internal/disk/segment.go", `if err := SyncDir(fs, dir); err != nil {`, `if err := error(nil); err != nil {`},
	}},
	// A leader counts the answers of followers to an entry that is not on its own disk yet.
	{"answers-overtake-the-leaders-disk", "cluster TestPowerCutBetweenWriteAndSync", `the leader can still lose it`, edits{
		{"cluster/internal/saferaft/transport.go", `return t.log.Await(seq)`, `_ = seq
	return nil`},
	}},
	// A deposed leader tells the next leader that it has entries that are not on its disk yet.
	{"deposed-leader-claims-too-much", "cluster TestDeposedLeaderClaimsOnlyWhatItHasSynced", `can still lose`, edits{
		{"cluster/internal/saferaft/disklog/log.go", `return l.Await(l.WriteSeq())`, `return nil`},
	}},
	// The only voter of a cluster acknowledges writes that are not on its disk yet.
	{"only-voter-syncs-late", "cluster TestOnlyVoterSyncsFirst", `the only voter can still lose it`, edits{
		{"cluster/group.go", `return len(others) > 0`, `return len(others) >= 0`},
	}},
	// A leader commits a smaller configuration that is not on its own disk yet.
	{"shrinks-before-the-sync", "cluster TestOnlyVoterSyncsFirst", `while the cluster shrinks to a voter that can still lose it`, edits{
		{"cluster/internal/saferaft/disklog/log.go", `entries[0].Type != raft.LogConfiguration && `, ``},
	}},
	// A power cut takes a directory that a killed first start has made, with all that was written since.
	{"parents-stay-unsynced", "internal/server TestNodeThatWasKilledInItsFirstStartKeepsItsWritesAfterAPowerCut", `the write is lost|never: `, edits{
		{"bitcask/internal/disk/manifest.go", `fs.SyncDir(up)`, `error(nil)`},
	}},
	// After a power loss, sealed segments take their preallocated space again.
	{"seal-skips-its-sync", "bitcask/engine TestSealedSegmentsWasteNoDiskAfterAPowerLoss", `bytes of the disk, but holds`, edits{
		{"bitcask/engine/log_append.go", `syncSegment(a.active, math.MaxInt64); err != nil`, `syncSegment(a.active, a.allocated); err != nil`},
	}},
}
