package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/raftcask/raftcask/internal/api/etcd"
)

// Heartbeats returns how long raft's heartbeats to each node have taken, by the node's id.
func Heartbeats() map[string]etcd.Histogram {
	registry := prometheus.NewRegistry()
	registry.MustRegister(libraryMetrics())
	families, _ := registry.Gather() // it returns what it can
	byNode := map[string]etcd.Histogram{}
	for _, family := range families {
		if family.GetName() != "raft_replication_heartbeat" {
			continue
		}
		for _, m := range family.GetMetric() {
			millis := m.GetHistogram()
			h := etcd.Histogram{Count: millis.GetSampleCount(), Seconds: millis.GetSampleSum() / 1000, Buckets: map[float64]uint64{}}
			for _, b := range millis.GetBucket() {
				h.Buckets[b.GetUpperBound()/1000] = b.GetCumulativeCount()
			}
			for _, label := range m.GetLabel() {
				byNode[label.GetValue()] = h
			}
		}
	}
	return byNode
}
