package cluster

import (
	"testing"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/internal/sys/vitals"
)

func TestTrailingLogGrowsWithTheData(t *testing.T) {
	for name, c := range map[string]struct{ setting, live, free, entryBytes, want int64 }{ // in MiB
		"little data":   {128, 300, 100_000, 4096, 128},
		"much data":     {128, 9000, 100_000, 4096, 3000},
		"little room":   {128, 9000, 1800, 4096, 500},
		"no room":       {128, 9000, 0, 4096, 128},
		"small entries": {128, 9000, 100_000, 128, 512},
		"a setting":     {64, 9000, 100_000, 4096, 64},
	} {
		limits := Limits{SnapshotBytes: defaultSnapshotBytes, TrailingBytes: c.setting * mib}
		stats := engine.Stats{LiveBytes: c.live * mib, LogBytes: 200 * mib, LogEntries: uint64(200 * mib / c.entryBytes)}
		got := trailingBytes(&limits, &stats, func() vitals.Use { return vitals.Use{Used: c.live * mib, Limit: (c.live + c.free) * mib} })
		if got != c.want*mib {
			t.Errorf("%s: %d MiB, want %d", name, got/mib, c.want)
		}
	}
}
