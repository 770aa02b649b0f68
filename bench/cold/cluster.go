package main

import (
	"errors"
	"fmt"
	"strings"

	"github.com/raftcask/raftcask/bench/internal/testbed"
)

// cluster is three nodes of raftcask or of etcd.
type cluster struct{ *testbed.Cluster }

func (c cluster) isEtcd() bool { return c.Leader.RespAddr == "" }

func (c cluster) atLeader() []string { return []string{c.Leader.RespAddr} }

func (c cluster) evict() (err error) {
	for _, n := range c.Nodes {
		err = errors.Join(err, evict(n.PID(), n.Dir))
	}
	return err
}

// metric returns 0 if the node does not report the metric.
func metric(n *testbed.Node, name string) (value float64) {
	text, _ := n.Get("/metrics")
	_, text, _ = strings.Cut(text, "\n"+name)
	_, text, _ = strings.Cut(text, " ")
	_, _ = fmt.Sscan(text, &value)
	return value
}
