package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	etcd "go.etcd.io/etcd/client/v3"

	"github.com/raftcask/raftcask/bench/internal/testbed"
)

func loadEtcd(ctx context.Context, server testbed.Endpoint, keys int) error {
	c, err := server.DialEtcd()
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }() // all requests were answered
	value := strings.Repeat("x", valueBytes)
	const batch = 100 // etcd takes at most 128 operations in a transaction
	for first := 0; first < keys; first += batch {
		var puts []etcd.Op
		for i := first; i < first+batch; i++ {
			puts = append(puts, etcd.OpPut(key(i), value))
		}
		if _, err := c.Txn(ctx).Then(puts...).Commit(); err != nil {
			return err
		}
	}
	return verifyEtcd(ctx, server, keys)
}

// verifyEtcd checks that etcd has so many keys. It does not check the length of the values:
// etcdDriver does that when it reads them.
func verifyEtcd(ctx context.Context, server testbed.Endpoint, keys int) error {
	c, err := server.DialEtcd()
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }() // all requests were answered
	all, err := c.Get(ctx, keyPrefix, etcd.WithPrefix(), etcd.WithCountOnly())
	if err == nil && all.Count != int64(keys) {
		err = fmt.Errorf("it has %d keys, want %d", all.Count, keys)
	}
	return err
}

// etcdDriver drives etcd with its own client.
type etcdDriver struct {
	*etcd.Client
	value string
}

func connectEtcd(_ context.Context, server testbed.Endpoint, value string) (driver, error) {
	c, err := server.DialEtcd()
	return etcdDriver{c, value}, err
}

// request writes several keys in one transaction, because etcd has no pipelines.
func (c etcdDriver) request(command string, keys []int) (err error) {
	ctx, cancel := context.WithTimeout(c.Ctx(), time.Minute)
	defer cancel()
	if command == transaction {
		keys = []int{keys[0], otherKey(keys[0])}
	}
	switch {
	case command == "get":
		var found *etcd.GetResponse
		if found, err = c.Get(ctx, key(keys[0])); err == nil && (len(found.Kvs) != 1 || string(found.Kvs[0].Value) != c.value) {
			err = fmt.Errorf("%s has another value", key(keys[0]))
		}
	case len(keys) == 1:
		_, err = c.Put(ctx, key(keys[0]), c.value)
	default:
		var puts []etcd.Op
		for _, i := range keys {
			puts = append(puts, etcd.OpPut(key(i), c.value))
		}
		_, err = c.Txn(ctx).Then(puts...).Commit()
	}
	return err
}
