package cluster

import (
	"time"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/internal/sys/vitals"
)

const (
	snapshotCheck = 500 * time.Millisecond
	snapshotRetry = 5 * time.Second // pause after a failed snapshot

	defaultSnapshotBytes = 256 * mib
	// maxTrailingEntries limits the memory for the places of a grown log to 32 MiB.
	maxTrailingEntries = 4 << 20
)

// snapshotter takes a snapshot whenever the log has grown by a number of bytes. raft's own trigger
// counts entries, but an entry may hold one operation or 512 KiB of them. On a full disk, it takes
// a snapshot immediately and keeps less of the log, because merges cannot free what the log still
// needs. It also replaces a snapshot that keeps many merged segments on disk, because the log of a
// quiet node may not grow for a long time.
type snapshotter struct {
	group     *Group
	left      int64 // bytes of log that the last snapshot left behind
	kept      int64 // how many it was meant to leave
	notBefore time.Time
}

func (t *snapshotter) run() { every(t.group.ctx, snapshotCheck, t.look) }

func (t *snapshotter) look() {
	g := t.group
	limits := &g.cfg.Limits
	stats := g.store.Stats()
	due := max(limits.SnapshotBytes, t.left+(limits.SnapshotBytes-limits.TrailingBytes)/2)
	t.left = min(t.left, stats.LogBytes)
	pinning := !stats.DiskFull && stats.PinnedBytes > max(limits.SnapshotBytes/16, stats.LiveBytes/4)
	s := g.instance()
	trailing := trailingBytes(limits, &stats, func() vitals.Use { return g.cfg.Host.Space(g.cfg.Dir) })
	shrunk := min(t.kept, t.left) > 2*trailing // the data or the free space is much less now
	switch {
	case s == nil || time.Now().Before(t.notBefore):
		return
	case s.raft.AppliedIndex() < g.AppliedIndex(): // after a restart, raft still has to apply a part of the log
		return
	case stats.DiskFull:
		trailing = min(trailing, stats.LogBytes/4) // not 0: followers that lack entries may have no room for a snapshot
	case stats.LogBytes < due && !pinning && !shrunk:
		return
	}
	taken, err := s.snapshots.Take(pinning || shrunk)
	if err != nil {
		t.notBefore = time.Now().Add(snapshotRetry)
		g.log.Info("no snapshot yet: taking one has failed, so the log grows until the next try", "log_bytes", stats.LogBytes, "error", err)
	}
	if err == nil && taken {
		g.counters.Snapshots.Add(1)
		// Drop entries that the snapshot covers, but keep what raft still has to apply after a
		// restart.
		g.supervisor.whileRunning(s, func() { g.logs.Compact(s.raft.AppliedIndex(), trailing) })
		t.left, t.kept = g.store.Stats().LogBytes, trailing
	}
}

// trailingBytes returns how much log a snapshot leaves. A follower that has missed more needs a copy
// of all data. So the default grows to a third of the data, while that takes at most a quarter of
// the room that the volume has for the log.
func trailingBytes(limits *Limits, stats *engine.Stats, volume func() vitals.Use) int64 {
	isDefault := limits.SnapshotBytes == defaultSnapshotBytes && limits.TrailingBytes == defaultSnapshotBytes/2
	entryBytes := stats.LogBytes / int64(max(stats.LogEntries, 1))
	grown := min(stats.LiveBytes/3, entryBytes*maxTrailingEntries)
	if !isDefault || stats.DiskFull || grown <= limits.TrailingBytes {
		return limits.TrailingBytes
	}
	if v := volume(); v.Limit > 0 {
		grown = min(grown, (v.Limit-v.Used+stats.LogBytes)/4)
	}
	return max(grown, limits.TrailingBytes)
}
