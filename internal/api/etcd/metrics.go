package etcd

// The port's own /metrics has etcd's names, for the dashboards and alerts that were made for etcd.
// The HTTP port has the metrics that begin with raftcask_etcd_.

import (
	"context"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

type metrics struct {
	handler http.Handler
	methods map[*method]*methodMetrics

	calls, handled *prometheus.CounterVec
	seconds        *prometheus.HistogramVec

	conns, streams, slow, pending    prometheus.Gauge
	failed, sentBytes, receivedBytes prometheus.Counter
	watches                          atomic.Int64
	events                           atomic.Uint64
}

// methodMetrics saves looking the labels up for each call.
type methodMetrics struct {
	name               string   // without its package
	labels             []string // as grpcLabels
	started, succeeded prometheus.Counter
}

var grpcLabels = []string{"grpc_type", "grpc_service", "grpc_method"}

// mostScrapes limits the requests for /metrics that run at the same time.
const mostScrapes = 8

func newMetrics(s *Server) *metrics {
	registry := prometheus.NewRegistry()
	gauge := func(name, help string) prometheus.Gauge {
		g := prometheus.NewGauge(prometheus.GaugeOpts{Name: name, Help: help})
		registry.MustRegister(g)
		return g
	}
	counter := func(name, help string) prometheus.Counter {
		c := prometheus.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
		registry.MustRegister(c)
		return c
	}
	m := &metrics{
		handler: promhttp.HandlerFor(registry, promhttp.HandlerOpts{MaxRequestsInFlight: mostScrapes}),
		methods: map[*method]*methodMetrics{},
		calls: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "raftcask_etcd_calls_total", Help: "Calls of etcd's API that have ended, by method and gRPC code.",
		}, []string{"method", "code"}),
		conns:   prometheus.NewGauge(prometheus.GaugeOpts{Name: "raftcask_etcd_connections", Help: "Connections to the port for etcd's API."}),
		handled: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "grpc_server_handled_total", Help: "Calls that have ended."}, append([]string{"grpc_code"}, grpcLabels...)),
		seconds: prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: "grpc_server_handling_seconds", Help: "Time of a call that waits for no event."}, grpcLabels),
		streams: gauge("etcd_debugging_mvcc_watch_stream_total", "Streams of watches."),
		slow:    gauge("etcd_debugging_mvcc_slow_watcher_total", "Watches that catch up from an earlier revision."),
		pending: gauge("etcd_server_proposals_pending", "Writes through this port that are not answered yet."),
		failed:  counter("etcd_server_proposals_failed_total", "Writes through this port that found no leader, or timed out."),

		sentBytes:     counter("etcd_network_client_grpc_sent_bytes_total", "Bytes sent to the clients of this port."),
		receivedBytes: counter("etcd_network_client_grpc_received_bytes_total", "Bytes received from the clients of this port."),
	}
	started := prometheus.NewCounterVec(prometheus.CounterOpts{Name: "grpc_server_started_total", Help: "Calls that have begun."}, grpcLabels)
	for _, list := range [][]*method{methods, families, {unknown}} {
		for _, row := range list {
			service, name, _ := strings.Cut(strings.TrimPrefix(row.name, "/"), "/")
			kind := map[trait]string{0: "unary", sendsMany: "server_stream", receivesMany | sendsMany: "bidi_stream"}[row.traits&(receivesMany|sendsMany)]
			m.methods[row] = &methodMetrics{
				name: row.name[strings.LastIndexByte(row.name, '.')+1:], labels: []string{kind, service, name},
				started: started.WithLabelValues(kind, service, name), succeeded: m.handled.WithLabelValues(codes.OK.String(), kind, service, name),
			}
		}
	}
	registry.MustRegister(started, m.handled, m.seconds, nodeCollector{s},
		collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return m
}

func (m *metrics) begin(row *method) time.Time {
	m.methods[row].started.Inc()
	return time.Now()
}

func (m *metrics) end(row *method, began time.Time, err error) {
	own, code := m.methods[row], status.Code(err).String()
	if m.calls.WithLabelValues(own.name, code).Inc(); err == nil {
		own.succeeded.Inc()
	} else {
		m.handled.WithLabelValues(append([]string{code}, own.labels...)...).Inc()
	}
	if !row.is(sendsMany | follows) { // waiting for a lock is no reason for an alert
		m.seconds.WithLabelValues(own.labels...).Observe(time.Since(began).Seconds())
	}
}

// Metrics returns the port's metrics for the HTTP port.
func (s *Server) Metrics() []prometheus.Collector {
	m := s.metrics
	m.calls.WithLabelValues(m.methods[methods[0]].name, codes.OK.String()) // so that the metric exists before the first call
	return []prometheus.Collector{
		m.calls, m.conns,
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "raftcask_etcd_watches", Help: "Watches of etcd's API on this node."},
			func() float64 { return float64(m.watches.Load()) }),
		prometheus.NewCounterFunc(prometheus.CounterOpts{Name: "raftcask_etcd_events_total", Help: "Events that watches of etcd's API have sent."},
			func() float64 { return float64(m.events.Load()) }),
	}
}

// nodeCollector reads the node's values for each scrape.
type nodeCollector struct{ *Server }

// Describe sends nothing, so the registry checks the metrics only when they are collected.
func (nodeCollector) Describe(chan<- *prometheus.Desc) {}

func (s nodeCollector) Collect(to chan<- prometheus.Metric) {
	const gauge, counter = prometheus.GaugeValue, prometheus.CounterValue
	add := func(kind prometheus.ValueType, name, help string, labels prometheus.Labels, value float64) {
		to <- prometheus.MustNewConstMetric(prometheus.NewDesc("etcd_"+name, help, nil, labels), kind, value)
	}
	histogram := func(name, help string, labels prometheus.Labels, h Histogram) {
		to <- prometheus.MustNewConstHistogram(prometheus.NewDesc("etcd_"+name, help, nil, labels), h.Count, h.Seconds, h.Buckets)
	}
	truth := map[bool]float64{true: 1}
	hex := func(id string) string { return strconv.FormatUint(number(id), 16) }
	node := s.cfg.Cluster.Status(context.Background())
	state, _ := s.cfg.History.State()
	_, self, _ := s.cfg.Cluster.Identity()
	add(gauge, "server_id", "1; the label names this node.", prometheus.Labels{"server_id": hex(self)}, 1)
	add(gauge, "server_version", "1; the label has the version of the API.", prometheus.Labels{"server_version": Version}, 1)
	add(gauge, "cluster_version", "1; the label has the version of the API.", prometheus.Labels{"cluster_version": Version[:strings.LastIndexByte(Version, '.')]}, 1)
	add(gauge, "server_has_leader", "1 if this node knows a leader.", nil, truth[node.Leader != ""])
	add(gauge, "server_is_leader", "1 if this node leads.", nil, truth[node.Leader == self])
	add(gauge, "server_is_learner", "1 if this node has no vote.", nil, truth[node.Learner])
	add(counter, "server_leader_changes_seen_total", "How often this node has learned of a new leader.", nil, float64(s.contact.leaders.Load()))
	add(gauge, "server_proposals_committed_total", "Last log entry known to be committed.", nil, float64(node.Commit))
	add(gauge, "server_proposals_applied_total", "Last log entry that reads can see.", nil, float64(node.Applied))
	add(gauge, "server_quota_backend_bytes", "Size of the store when its file system is full.", nil, float64(node.QuotaBytes))
	add(gauge, "mvcc_db_total_size_in_bytes", "Size of the store.", nil, float64(node.DiskBytes))
	add(gauge, "mvcc_db_total_size_in_use_in_bytes", "The same, because a defragmentation would free nothing.", nil, float64(node.DiskBytes))
	add(gauge, "debugging_mvcc_keys_total", "Keys.", nil, float64(state.Keys))
	add(gauge, "debugging_mvcc_current_revision", "Revision on this node.", nil, float64(state.Revision))
	add(gauge, "debugging_mvcc_compact_revision", "Oldest revision that clients can read.", nil, float64(state.Compacted))
	add(gauge, "debugging_mvcc_watcher_total", "Watches on this node.", nil, float64(s.metrics.watches.Load()))
	add(counter, "debugging_mvcc_events_total", "Events that watches have sent.", nil, float64(s.metrics.events.Load()))
	histogram("disk_wal_fsync_duration_seconds", "Time of one sync of the log.", nil, node.Syncs)
	histogram("disk_backend_commit_duration_seconds", "The same, because the log is the store.", nil, node.Syncs)
	for _, peer := range s.cfg.Cluster.Peers() {
		labels := prometheus.Labels{"To": hex(peer.ID)}
		add(counter, "network_peer_sent_bytes_total", "Bytes sent to a node.", labels, float64(peer.SentBytes))
		add(counter, "network_peer_received_bytes_total", "Bytes received from a node.", prometheus.Labels{"From": hex(peer.ID)}, float64(peer.ReceivedBytes))
		add(counter, "network_peer_sent_failures_total", "Requests for its state that a node has not answered.", labels, float64(peer.Unanswered))
		histogram("network_peer_round_trip_time_seconds", "Time of a heartbeat to a node, while this one has led.", labels, peer.RoundTrips)
	}
}
