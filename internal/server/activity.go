package server

import (
	"time"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/internal/dispatch"
	"github.com/raftcask/raftcask/internal/sys/vitals"
)

// activityMeter makes the part of the vitals from which the charts of the console come.
type activityMeter struct {
	started      time.Time
	older, newer dispatch.Totals // of the last two measurements
}

func (m *activityMeter) measure(now dispatch.Totals, engine *engine.Stats) vitals.Activity {
	p99 := now.WriteTime(&m.older, 0.99)
	m.older, m.newer = m.newer, now
	return vitals.Activity{
		Started: m.started.UTC(), UptimeMS: time.Since(m.started).Milliseconds(),
		Reads: now.Reads, Writes: now.Writes, Refused: now.Refused, Unknown: now.Unknown, FinalRefusals: now.FinalRefusals,
		WriteP99US: p99.Microseconds(),
		Syncs:      engine.Syncs.Count, SyncUS: int64(engine.Syncs.Seconds * 1e6), Merges: engine.Merges,
	}
}
