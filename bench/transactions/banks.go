package main

import (
	"context"
	"errors"
	"io"

	etcd "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"github.com/raftcask/raftcask/bench/internal/testbed"
	"github.com/raftcask/raftcask/client"
)

// bank is the client of one system. It is safe for concurrent use.
type bank interface {
	io.Closer
	get(ctx context.Context, key string) (string, error)
	set(ctx context.Context, key, value string) error
	// update replaces the values of two keys in one transaction. It calls fn again after a
	// conflict.
	update(ctx context.Context, first, second string, fn change) error
}

// change computes two new values from the old ones.
type change func(first, second string) (string, string, error)

type sdkBank struct{ *client.Client }

func openSDK(c *testbed.Cluster) (bank, error) {
	db, err := client.New(client.Options{Addrs: c.Addrs()})
	return sdkBank{db}, err
}

func (db sdkBank) get(ctx context.Context, key string) (string, error) {
	value, err := db.Get(ctx, key)
	return string(value), err
}

func (db sdkBank) set(ctx context.Context, key, value string) error {
	return db.Set(ctx, key, []byte(value))
}

func (db sdkBank) update(ctx context.Context, first, second string, fn change) error {
	_, err := db.Transact(ctx, func(s *client.Snapshot, b *client.Batch) error {
		values, err := s.MGet(first, second)
		if err != nil {
			return err
		}
		x, y, err := fn(string(values[0]), string(values[1]))
		if err != nil {
			return err
		}
		b.Set(first, []byte(x))
		b.Set(second, []byte(y))
		return nil
	})
	return err
}

type stmBank struct{ *etcd.Client }

// openSTM uses only the leader, because a follower would add a hop to each request.
func openSTM(c *testbed.Cluster) (bank, error) {
	db, err := c.Leader.Endpoint().DialEtcd()
	return stmBank{db}, err
}

func (db stmBank) get(ctx context.Context, key string) (string, error) {
	found, err := db.Get(ctx, key)
	if err != nil {
		return "", err
	}
	if len(found.Kvs) == 0 {
		return "", errors.New("key not found")
	}
	return string(found.Kvs[0].Value), nil
}

func (db stmBank) set(ctx context.Context, key, value string) error {
	_, err := db.Put(ctx, key, value)
	return err
}

func (db stmBank) update(ctx context.Context, first, second string, fn change) error {
	_, err := concurrency.NewSTM(db.Client, func(s concurrency.STM) error {
		x, y, err := fn(s.Get(first), s.Get(second))
		if err != nil {
			return err
		}
		s.Put(first, x)
		s.Put(second, y)
		return nil
	}, concurrency.WithAbortContext(ctx), concurrency.WithPrefetch(first, second))
	return err
}
