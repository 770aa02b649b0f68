package server

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/sys/vitals"
)

func TestNodeThatNobodyReachesNamesTheSetting(t *testing.T) {
	t.Parallel()
	withRack(t, 3, nil, func(r *rack) {
		const warning = "none has reached it at its advertised address"
		m := r.roles()[1]
		r.kill(m)
		r.start(m)
		time.Sleep(4 * unreachedLooks * settingsEvery)
		if strings.Contains(r.log.String(), warning) {
			r.t.Fatal("a node that the others reach has warned")
		}
		r.kill(m)
		m.change = func(cfg *Config) { cfg.Peer.Advertise = m.ip.String() + ":1" }
		r.start(m)
		r.await("the node is up", func() bool { return m.server.Load() != nil })
		m.server.Load().reach.asked.Store(true) // as when a request is faster than the gossip
		r.await("the log warns", func() bool { return strings.Contains(r.log.String(), warning) })
		r.await("doctor gets the setting", func() bool {
			return slices.ContainsFunc(m.server.Load().latestVitals().Ignored, func(f vitals.Ignored) bool {
				return f.Harmful && strings.Contains(f.Remedy, "--peer-advertise")
			})
		})
	})
}
