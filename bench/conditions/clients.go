package main

import (
	"context"
	"io"
	"time"

	"github.com/redis/go-redis/v9"
	etcd "go.etcd.io/etcd/client/v3"

	"github.com/raftcask/raftcask/bench/internal/testbed"
)

const readKey = "read"

// client uses one node by its own protocol. It is safe for concurrent use.
type client interface {
	io.Closer
	// write gives keys a value with one request.
	write(ctx context.Context, keys []string, value string) error
	// read is linearizable.
	read(ctx context.Context, key string) error
	// lock takes a lock that nobody has, for lockTime.
	lock(ctx context.Context, key string) (renewal, error)
}

// renewal gives a lock another lockTime.
type renewal func(ctx context.Context) error

// mostConnections is more than can wait in a run of the default length, so go-redis queues nothing.
const mostConnections = 2000

func connect(n *testbed.Node) (client, error) {
	if n.RespAddr != "" {
		return redisClient{redis.NewClient(&redis.Options{
			Addr: n.RespAddr, PoolSize: mostConnections, MaxRetries: -1, ReadTimeout: -1, WriteTimeout: -1, ContextTimeoutEnabled: true,
		})}, nil
	}
	c, err := testbed.DialEtcd(n.EtcdAddr)
	if err != nil {
		return nil, err
	}
	return etcdClient{c}, nil
}

// redisClient repeats nothing and has no time-outs of its own, so each error is the server's.
type redisClient struct{ *redis.Client }

func (c redisClient) write(ctx context.Context, keys []string, value string) error {
	if len(keys) == 1 {
		return c.Set(ctx, keys[0], value, 0).Err()
	}
	pipeline := c.Pipeline()
	for _, key := range keys {
		pipeline.Set(ctx, key, value, 0)
	}
	_, err := pipeline.Exec(ctx)
	return err
}

func (c redisClient) read(ctx context.Context, key string) error { return c.Get(ctx, key).Err() }

func (c redisClient) lock(ctx context.Context, key string) (renewal, error) {
	ms := lockTime.Milliseconds()
	if err := c.Do(ctx, "SET", key, "me", "NX", "PX", ms).Err(); err != nil {
		return nil, err
	}
	return func(ctx context.Context) error { return c.Do(ctx, "SET", key, "me", "IFEQ", "me", "PX", ms).Err() }, nil
}

type etcdClient struct{ *etcd.Client }

// write uses a transaction for several keys, because etcd has no pipelines.
func (c etcdClient) write(ctx context.Context, keys []string, value string) error {
	if len(keys) == 1 {
		_, err := c.Put(ctx, keys[0], value)
		return err
	}
	puts := make([]etcd.Op, len(keys))
	for i, key := range keys {
		puts[i] = etcd.OpPut(key, value)
	}
	_, err := c.Txn(ctx).Then(puts...).Commit()
	return err
}

func (c etcdClient) read(ctx context.Context, key string) error {
	_, err := c.Get(ctx, key)
	return err
}

func (c etcdClient) lock(ctx context.Context, key string) (renewal, error) {
	lease, err := c.Grant(ctx, int64(lockTime/time.Second))
	if err != nil {
		return nil, err
	}
	if _, err := c.Put(ctx, key, "me", etcd.WithLease(lease.ID)); err != nil {
		return nil, err
	}
	return func(ctx context.Context) error {
		_, err := c.KeepAliveOnce(ctx, lease.ID)
		return err
	}, nil
}
