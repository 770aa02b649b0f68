package main

// The log and its snapshots.
var logChanges = []change{
	// Everything that does not parse in the last file is cut off as a torn tail, even if it was
	// synced (FAST'18).
	{"torn-tail-on-doubt", "tests/integration TestCorruptSegmentStopsItsNodeOnly", `damage_test.go:\d+: `, edits{
		{"bitcask/internal/disk/torntail.go", `offset < w.Synced {`, `false {`},
		{"bitcask/internal/disk/torntail.go", `return !promised, err`, `return !promised || true, err`},
	}},
	// The log takes an entry that does not follow its last one.
	{"log-with-a-gap", "bitcask/engine TestNothingIsMissingBehindASnapshot", `entry 13 was taken after a snapshot`, edits{
		{"bitcask/engine/log_index.go", `if entries[i].Index != last+1 {`, `if i > 0 && entries[i].Index != last+1 {`},
	}},
	// The log does not know the last entry of its snapshot, and refuses the entries after it when a
	// leader sends them again (hashicorp/raft#205).
	{"end-of-a-snapshot-unknown", "fsm TestFollowerGoesOnWhenAnAnswerAfterASnapshotIsLost", `again: the entries after the snapshot were refused`, edits{
		{"fsm/logstore.go", `return l.snapshotEnd(index, out)`, `return raft.ErrLogNotFound`},
	}},
	// A follower does not look into its snapshot for the entry before the first one of its log.
	{"log-begins-unknown", "fsm TestFollowerTakesTheLogFromItsFirstEntryAfterALaterSnapshot", `the log was refused from where it begins`, edits{
		{"fsm/logstore.go", `first == 1 || afterFirst {`, `afterFirst || first != 0 && req.PrevLogEntry+1 >= first {`},
	}},
	// A snapshot replaces a log that has the snapshot's last entry and later ones that were
	// acknowledged.
	{"snapshot-takes-back", "fsm TestSnapshotTakesNothingBackThatWasAcknowledged", `entries up to 20 were acknowledged|command timed out|a snapshot was taken`, edits{
		{"fsm/logstore.go", `case held:`, `case held && false:`},
	}},
	// A node whose sync failed cannot store a snapshot that the leader sends, and does not stop.
	{"broken-disk-refuses-snapshots", "fsm TestNodeWhoseSyncFailedStopsOverASnapshot", `the node stops with: <nil>`, edits{
		{"fsm/snapshots.go", `if errors.Is(err, engine.ErrPoisoned) {`, `if false {`},
	}},
	// A snapshot is adopted without looking at the checksums of what arrived.
	{"unverified-snapshot", "bitcask/engine TestBrokenStreamLeavesTheStoreAlone", `a stream broken at byte`, edits{
		{"bitcask/engine/checkpoint_receive.go", `got != want {`, `false {`},
		{"bitcask/internal/disk/frame.go", `if got := chainCRC(r.CRC, b); got != f.CRC {`, `if got := chainCRC(r.CRC, b); false {`},
		{"bitcask/internal/disk/record.go", `binary.LittleEndian.Uint32(b); got != want {`, `binary.LittleEndian.Uint32(b); false {`},
	}},
	// The old files are removed before the manifest names the files of a received snapshot (rqlite
	// #2747, #2759).
	{"half-adopted", "bitcask/engine TestAdoptionSurvivesAPowerLossAtAnyStep", `it cannot be opened|the store holds`, edits{
		{"bitcask/engine/checkpoint_adopt.go", `if err := st.moveFiles(); err != nil {`, `for _, seg := range s.visible.liveSegments() {
			_ = s.fs.Remove(seg.Name)
		}
		if err := st.moveFiles(); err != nil {`},
	}},
	// A merge drops tombstones although another segment holds older records of their keys.
	{"tombstones-go-too-early", "bitcask/engine TestDeletedKeyStaysDeletedAfterPartialMerge", `a deleted key is back`, edits{
		{"bitcask/engine/segment.go", `if s.liveRecords.Load() == s.records.Load() {`, `if true {`},
	}},
	// On a full disk the saved snapshot keeps the files that merges have replaced.
	{"snapshot-keeps-a-full-disk", "bitcask/engine TestFullDiskRecoversAlthoughASnapshotHoldsItsFiles", `merges made no room`, edits{
		{"bitcask/engine/merge_fulldisk.go", `case s.files.checkpointKeeps(seg):`, `case false:`},
	}},
	// On a full disk no snapshot is taken, so the log cannot be truncated.
	{"log-keeps-a-full-disk", "cluster TestFullDisksNeedNobody", `not within 1m0s: `, edits{
		{"cluster/group_snapshots.go", `case stats.DiskFull:`, `case false:`},
	}},
}
