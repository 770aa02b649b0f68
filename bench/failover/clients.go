package main

import (
	"context"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/raftcask/raftcask/bench/internal/testbed"
)

// etcdWriteTimeout is how long a client of etcd waits before it sends the next write. etcd keeps a
// write that it has passed to a dead leader waiting for 7 s, long after the election.
const etcdWriteTimeout = 100 * time.Millisecond

// connect returns a system's client of one node. The SDK ignores the node, and finds the leader.
func connect(system string, c *testbed.Cluster, n *testbed.Node) (writer, error) {
	switch system {
	case sdk:
		return connectSDK(c.Addrs())
	case "etcd":
		return connectEtcd(n.EtcdAddr)
	}
	db := redis.NewClient(&redis.Options{Addr: n.RespAddr, MaxRetries: -1}) // every error counts
	return writer{func(ctx context.Context, key, value string) error { return db.Set(ctx, key, value, 0).Err() }, db.Close}, nil
}

func connectEtcd(addr string) (writer, error) {
	c, err := testbed.DialEtcd(addr)
	return writer{func(ctx context.Context, key, value string) error {
		ctx, cancel := context.WithTimeout(ctx, etcdWriteTimeout)
		defer cancel()
		_, err := c.Put(ctx, key, value)
		return err
	}, c.Close}, err
}
