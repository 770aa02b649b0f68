package main

import (
	"context"
	"path/filepath"
	"time"

	etcd "go.etcd.io/etcd/client/v3"

	"github.com/raftcask/raftcask/bench/internal/testbed"
)

// cluster is the nodes of one system, with a client of the leader.
type cluster struct {
	*testbed.Cluster
	name   string
	client *etcd.Client
}

// The names of the systems.
const (
	ours    = "raftcask"
	theirs  = "etcd"
	earlier = "before"
)

func startCluster(ctx context.Context, o options, name string) (*cluster, error) {
	setup := testbed.Options{Bin: o.raftcask, Dir: filepath.Join(o.dir, name), Port: o.port}
	switch name {
	case theirs:
		setup.System, setup.Bin, setup.Port = testbed.Etcd, o.etcd, o.port+testbed.Ports
	case earlier:
		setup.Bin, setup.Port = o.before, o.port+2*testbed.Ports
	}
	nodes, err := testbed.Start(ctx, setup)
	if err != nil {
		return nil, err
	}
	client, err := testbed.DialEtcd(nodes.Leader.EtcdAddr)
	if err != nil {
		nodes.Close()
		return nil, err
	}
	return &cluster{nodes, name, client}, nil
}

func (c *cluster) await(ctx context.Context, try func() error) error {
	return c.Leader.Await(ctx, 5*time.Minute, try)
}

func (c *cluster) stop() {
	_ = c.client.Close() // all requests were answered
	c.Close()
}
