// Package metrics shows a node to Prometheus. Its collectors keep no state: each scrape reads the
// counters of the node's parts. Only those of raft and memberlist, which push their events, are
// kept here (libraries.go).
package metrics

import (
	"context"
	"errors"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/internal/api/resp"
	"github.com/raftcask/raftcask/internal/dispatch"
	"github.com/raftcask/raftcask/internal/dispatch/redeliver"
	"github.com/raftcask/raftcask/internal/executor"
	"github.com/raftcask/raftcask/internal/server/admin/view"
)

// Sources are the parts of a node that the collectors read. All fields are required.
type Sources struct {
	Name, Version, DataDir string

	Node       *cluster.Node
	View       *view.View
	Port       *resp.Server
	Dispatcher *dispatch.Dispatcher
	Forwarding *executor.Counters
	Long       func() executor.LongCommand
	Ready      func(context.Context) error // the check behind /readyz

	Sweeper *redeliver.Sweeper
}

// NewRegistry returns a registry with the standard metrics of a Go process, and those of raft and
// memberlist.
func NewRegistry() *prometheus.Registry {
	registry := prometheus.NewRegistry()
	registry.MustRegister(
		collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
		libraryMetrics(),
	)
	return registry
}

// Register adds the metrics of a node.
func Register(registry prometheus.Registerer, s Sources) error {
	return errors.Join(
		registry.Register(nodeCollector{s}),
		registry.Register(feedCollector{s}),
		registry.Register(diskCollector{func() []cluster.Status { return s.View.Latest().Nodes }}),
		registry.Register(hubCollector{s.Dispatcher.Hub()}),
	)
}
