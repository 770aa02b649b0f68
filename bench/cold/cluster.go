package main

import (
	"errors"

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
