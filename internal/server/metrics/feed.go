package metrics

import "github.com/prometheus/client_golang/prometheus"

// feedCollector reads the numbers of the feed, and of those who wait on it, for each scrape.
type feedCollector struct{ Sources }

// Describe sends nothing, so the registry checks the metrics only when they are collected.
func (feedCollector) Describe(chan<- *prometheus.Desc) {}

func (s feedCollector) Collect(to chan<- prometheus.Metric) {
	const gauge, counter = prometheus.GaugeValue, prometheus.CounterValue
	group := prometheus.Labels{"group": "0"}
	add := func(kind prometheus.ValueType, name, help string, labels prometheus.Labels, value float64) {
		to <- prometheus.MustNewConstMetric(prometheus.NewDesc("raftcask_"+name, help, nil, labels), kind, value)
	}
	stats := s.Node.Group().Feed().Stats()
	add(gauge, "blocked_clients", "Clients that wait in CHANGES or another blocking command.", nil, float64(s.Dispatcher.Blocked()))
	add(counter, "watch_events_total", "Events that CHANGES has returned.", group, float64(stats.Events))
	add(counter, "watch_too_old_total", "Calls of CHANGES whose cursor had left this node's log. --trailing-bytes keeps more of the log.", group, float64(stats.TooOld))
	add(counter, "waits_cut_off_total", "Waits for changes that ended because this node reached no leader.", group, float64(stats.CutOff))
}
