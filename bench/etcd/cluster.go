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

func startCluster(ctx context.Context, o options, system testbed.System) (*cluster, error) {
	name, bin, port := "raftcask", o.raftcask, o.port
	if system == testbed.Etcd {
		name, bin, port = "etcd", o.etcd, o.port+testbed.Ports
	}
	nodes, err := testbed.Start(ctx, testbed.Options{System: system, Bin: bin, Dir: filepath.Join(o.dir, name), Port: port})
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
