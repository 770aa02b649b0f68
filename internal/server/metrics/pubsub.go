package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/raftcask/raftcask/internal/dispatch/pubsub"
)

// hubCollector reads the numbers of Pub/Sub and tracking for each scrape.
type hubCollector struct{ hub *pubsub.Hub }

// Describe sends nothing, so the registry checks the metrics only when they are collected.
func (hubCollector) Describe(chan<- *prometheus.Desc) {}

func (c hubCollector) Collect(to chan<- prometheus.Metric) {
	const gauge, counter = prometheus.GaugeValue, prometheus.CounterValue
	add := func(kind prometheus.ValueType, name, help string, value float64) {
		to <- prometheus.MustNewConstMetric(prometheus.NewDesc("raftcask_"+name, help, nil, nil), kind, value)
	}
	s := c.hub.Stats()
	add(gauge, "pubsub_clients", "Clients of this node that have a subscription.", float64(s.Subscribers))
	add(gauge, "pubsub_channels", "Channels and shard channels that have a subscriber on this node.", float64(s.Channels+s.ShardChannels))
	add(gauge, "pubsub_patterns", "Patterns that have a subscriber on this node.", float64(s.Patterns))
	add(counter, "pubsub_messages_total", "Messages and keyspace events for the subscribers of this node, once for each subscription.", float64(s.Messages))
	add(gauge, "tracking_clients", "Clients of this node that have switched CLIENT TRACKING on.", float64(s.Trackers))
	add(gauge, "tracking_keys", "Keys that this node tracks for its clients.", float64(s.TrackedKeys))
	add(counter, "tracking_invalidations_total", "Invalidations for the tracking clients of this node.", float64(s.Invalidations))
	disconnects := prometheus.NewDesc("raftcask_pubsub_disconnects_total",
		"Subscribers and tracking clients that were disconnected because they could miss something; reason is slow, gap or cut_off.", []string{"reason"}, nil)
	for reason, n := range map[string]uint64{"slow": s.Slow, "gap": s.Gap, "cut_off": s.CutOff} {
		to <- prometheus.MustNewConstMetric(disconnects, counter, float64(n), reason)
	}
}
