package timeline

import (
	"math"

	"github.com/raftcask/raftcask/internal/sys/vitals"
)

// meter turns the counters of one node into its share of the points.
type meter struct {
	last          vitals.Activity
	writes, reads int64 // per second, between the node's last two measurements
	syncUS        int64
}

// add adds the node's share to a point. A node measures once a second, on its own schedule. So the
// same measurement may arrive twice: then its rates still hold, and its counts are not added again.
func (m *meter) add(p *Point, now *vitals.Activity) {
	last := m.last
	if m.last = *now; !now.Started.Equal(last.Started) {
		*m = meter{last: *now} // a new process counts from zero
	} else if ms := now.UptimeMS - last.UptimeMS; ms > 0 {
		perSecond := func(n uint64) int64 { return int64(math.Round(float64(n) * 1000 / float64(ms))) }
		m.writes, m.reads, m.syncUS = perSecond(now.Writes-last.Writes), perSecond(now.Reads-last.Reads), 0
		if now.Syncs > last.Syncs {
			m.syncUS = (now.SyncUS - last.SyncUS) / int64(now.Syncs-last.Syncs)
		}
		p.Refused += now.Refused - last.Refused
		p.Unknown += now.Unknown - last.Unknown
	}
	p.Writes += m.writes
	p.Reads += m.reads
	p.WriteP99US, p.SyncUS = max(p.WriteP99US, now.WriteP99US), max(p.SyncUS, m.syncUS)
}
