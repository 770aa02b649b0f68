package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	etcd "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"golang.org/x/sync/errgroup"

	"github.com/raftcask/raftcask/bench/internal/testbed"
)

const (
	txnOps      = 128 // the most that etcd takes
	pageKeys    = 500 // as in Kubernetes
	leaseLength = 900 // in seconds
)

// etcdClient is a client of etcd's API. Its calls end with ctx.
type etcdClient struct {
	*etcd.Client
	ctx     context.Context
	session *concurrency.Session
	// first and last are the revisions of the first and the last write that made the data.
	first, last int64
	revision    int64        // of the latest put
	lease       etcd.LeaseID // of the latest grant
}

var etcdGroups = []callGroup[*etcdClient]{
	{manyKeys.named("etcd keys"), (*etcdClient).putKeys, []call[*etcdClient]{
		{name: "Range of one", do: func(c *etcdClient, v *values) error { return c.get(v.key()) }},
		{name: "Range of one, serializable", do: func(c *etcdClient, v *values) error { return c.get(v.key(), etcd.WithSerializable()) }},
		{name: "Range of 10", do: etcdRange(etcd.WithLimit(10))},
		{name: "Range of 10 from any key", do: func(c *etcdClient, v *values) error { return c.get(v.key(), etcd.WithFromKey(), etcd.WithLimit(10)) }},
		{name: "Range of the last key", do: etcdRange(etcd.WithLastKey()...)},
		{name: "Range of the oldest key", do: etcdRange(etcd.WithFirstCreate()...)},
		{name: "Range of the count", do: etcdRange(etcd.WithCountOnly())},
		{name: "Range of all", do: etcdRange()},
		{name: "Range of all names", do: etcdRange(etcd.WithKeysOnly())},
		{name: "Range of all in pages", do: etcdPages((*etcdClient).page)},
		{name: "RangeStream of all", do: func(c *etcdClient, _ *values) error { return errorOf(c.stream(keyPrefix, etcd.WithPrefix())) }},
		{name: "RangeStream of all in pages", do: etcdPages((*etcdClient).stream)},
		{name: "Watch of all history", do: func(c *etcdClient, _ *values) error { return c.watch(c.first, c.last) }},
		{name: "Watch of one event", prepare: putAny, do: watchLatest},
		{name: "Put", do: putAny},
		{name: "Put with the previous value", do: func(c *etcdClient, v *values) error { return c.put(v.key(), shortValue, etcd.WithPrevKV()) }},
		{name: "Range of 10 after a Put", prepare: putAny, do: etcdRange(etcd.WithLimit(10))},
		{name: "Txn of a key", do: func(c *etcdClient, v *values) error { return c.putIf(etcd.ModRevision(v.key()), v.key()) }},
		{name: "Txn with a comparison of all", do: func(c *etcdClient, v *values) error {
			return c.putIf(etcd.ModRevision(keyPrefix).WithPrefix(), v.key())
		}},
		{name: "DeleteRange of one", prepare: putOther, do: etcdDelete("other")},
		{name: "DeleteRange of a prefix", prepare: putOther, do: etcdDelete("o", etcd.WithPrefix())},
		{name: "Lock and Unlock", do: (*etcdClient).lock},
		{name: "Campaign and Resign", do: (*etcdClient).campaign},
		{name: "Status", do: func(c *etcdClient, _ *values) error { return errorOf(c.Status(c.ctx, c.Endpoints()[0])) }},
		{name: "HashKV of all", do: func(c *etcdClient, _ *values) error { return errorOf(c.HashKV(c.ctx, c.Endpoints()[0], 0)) }},
		{name: "Snapshot of all", do: (*etcdClient).snapshot},
		{name: "Compact after a Put", prepare: putAny, do: func(c *etcdClient, _ *values) error { return c.compact(c.revision) }},
		{name: "DeleteRange of all", prepare: (*etcdClient).putKeys, do: etcdDelete(keyPrefix, etcd.WithPrefix())},
	}},
	{sizes{"etcd history", 10, 5000, "versions"}, (*etcdClient).putVersions, []call[*etcdClient]{
		{name: "Range of the latest", do: etcdRange()},
		{name: "Range of any version", do: func(c *etcdClient, v *values) error { return c.get(keyPrefix, etcd.WithRev(c.first+int64(v.random))) }},
		{name: "Watch of the latest", do: func(c *etcdClient, _ *values) error { return c.watch(c.last, c.last) }},
		{name: "Watch of all", do: func(c *etcdClient, _ *values) error { return c.watch(c.first, c.last) }},
		{name: "Put", do: func(c *etcdClient, _ *values) error { return c.put(keyPrefix, shortValue) }},
	}},
	{longValue.named("etcd value"), putLong, []call[*etcdClient]{
		{name: "Range", do: etcdRange()},
		{name: "Range of the name", do: etcdRange(etcd.WithKeysOnly())},
		{name: "Range of the count", do: etcdRange(etcd.WithCountOnly())},
		{name: "Put", do: putLong},
		{name: "Put of the same value", do: func(c *etcdClient, _ *values) error { return c.put(keyPrefix, "", etcd.WithIgnoreValue()) }},
		{name: "Txn with its revision", do: func(c *etcdClient, _ *values) error { return c.putIf(etcd.ModRevision(keyPrefix), "other") }},
		{name: "Watch of one event", prepare: putLong, do: watchLatest},
		{name: "DeleteRange", prepare: putLong, do: etcdDelete(keyPrefix)},
	}},
	// This group is the last one, because its leases stay.
	{manyLeases.named("etcd leases"), (*etcdClient).grantMany, []call[*etcdClient]{
		{name: "LeaseKeepAlive", do: func(c *etcdClient, _ *values) error { return errorOf(c.KeepAliveOnce(c.ctx, c.lease)) }},
		{name: "LeaseTimeToLive", do: func(c *etcdClient, _ *values) error { return errorOf(c.TimeToLive(c.ctx, c.lease)) }},
		{name: "LeaseTimeToLive of all keys", do: func(c *etcdClient, _ *values) error {
			return errorOf(c.TimeToLive(c.ctx, c.lease, etcd.WithAttachedKeys()))
		}},
		{name: "LeaseLeases of all", do: func(c *etcdClient, _ *values) error { return errorOf(c.Leases(c.ctx)) }},
		{name: "Put", do: func(c *etcdClient, v *values) error { return c.put(v.key(), shortValue, etcd.WithLease(c.lease)) }},
		{name: "LeaseRevoke", prepare: (*etcdClient).grant, do: (*etcdClient).revoke},
		{name: "LeaseRevoke of all keys", prepare: (*etcdClient).putLeased, do: (*etcdClient).revoke},
		{name: "LeaseGrant", do: (*etcdClient).grant},
	}},
}

// etcdCommandGroups has the commands that show etcd's keys in the Redis protocol.
var etcdCommandGroups = []callGroup[*user]{
	{manyKeys.named("ETCD"), (*user).putEtcdKeys, []call[*user]{
		{name: "INFO", do: func(u *user, _ *values) error { return errorOf(u.Do(u.ctx, "ETCD", "INFO")) }},
		{name: "GET", do: func(u *user, v *values) error { return errorOf(u.Do(u.ctx, "ETCD", "GET", v.key())) }},
		{name: "KEYS of 10", do: func(u *user, _ *values) error { return errorOf(u.Do(u.ctx, "ETCD", "KEYS", keyPrefix, "COUNT", 10)) }},
	}},
}

func (u *user) putEtcdKeys(v *values) error {
	client, err := testbed.DialEtcd(u.server.EtcdAddr)
	if err != nil {
		return err
	}
	c := &etcdClient{Client: client, ctx: u.ctx}
	return errors.Join(c.putKeys(v), client.Close())
}

// measureEtcd measures etcdGroups.
func (s *sweep) measureEtcd(ctx context.Context) (rows []row, err error) {
	if !s.chooses(emptyRows(etcdGroups)) {
		return nil, nil
	}
	err = s.withServers(ctx, testbed.Options{System: testbed.Etcd, Bin: s.etcd}, func(servers []server) error {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		var callers []caller[*etcdClient]
		for _, server := range servers {
			c, err := dialEtcd(ctx, server.EtcdAddr)
			if err != nil {
				return err
			}
			callers = append(callers, caller[*etcdClient]{server.role, server.meter, c, c.clear})
		}
		rows, err = measureCalls(ctx, s, etcdGroups, callers)
		return err
	})
	return rows, err
}

// dialEtcd returns a client that ends with ctx.
func dialEtcd(ctx context.Context, addr string) (*etcdClient, error) {
	client, err := testbed.DialEtcd(addr)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = client.Close() }) // nobody wants its replies any more
	session, err := concurrency.NewSession(client, concurrency.WithTTL(leaseLength))
	return &etcdClient{Client: client, ctx: ctx, session: session}, err
}

func etcdRange(options ...etcd.OpOption) action[*etcdClient] {
	options = append(slices.Clone(options), etcd.WithPrefix())
	return func(c *etcdClient, _ *values) error { return c.get(keyPrefix, options...) }
}

func etcdDelete(key string, options ...etcd.OpOption) action[*etcdClient] {
	return func(c *etcdClient, _ *values) error { return errorOf(c.Delete(c.ctx, key, options...)) }
}

// etcdPages lists all keys at one revision, as Kubernetes does.
func etcdPages(get func(*etcdClient, string, ...etcd.OpOption) (*etcd.GetResponse, error)) action[*etcdClient] {
	return func(c *etcdClient, _ *values) error {
		for from := keyPrefix; ; {
			page, err := get(c, from, etcd.WithRange(etcd.GetPrefixRangeEnd(keyPrefix)), etcd.WithLimit(pageKeys), etcd.WithRev(c.last))
			if err != nil || !page.More {
				return err
			}
			from = string(page.Kvs[len(page.Kvs)-1].Key) + "\x00"
		}
	}
}

func (c *etcdClient) page(key string, options ...etcd.OpOption) (*etcd.GetResponse, error) {
	return c.Get(c.ctx, key, options...)
}

func (c *etcdClient) stream(key string, options ...etcd.OpOption) (*etcd.GetResponse, error) {
	parts, err := c.GetStream(c.ctx, key, options...)
	if err != nil {
		return nil, err
	}
	return etcd.GetStreamToGetResponse(parts)
}

func putAny(c *etcdClient, v *values) error      { return c.put(v.key(), shortValue) }
func putOther(c *etcdClient, _ *values) error    { return c.put("other", shortValue) }
func putLong(c *etcdClient, v *values) error     { return c.put(keyPrefix, v.text()) }
func watchLatest(c *etcdClient, _ *values) error { return c.watch(c.revision, c.revision) }

// clear deletes all keys and their history.
func (c *etcdClient) clear() error {
	if err := putOther(c, nil); err != nil { // a delete of nothing makes no revision
		return err
	}
	reply, err := c.Delete(c.ctx, "", etcd.WithPrefix())
	if err != nil {
		return err
	}
	c.first = reply.Header.Revision + 1
	return c.compact(reply.Header.Revision)
}

func (c *etcdClient) compact(revision int64) error {
	return errorOf(c.Compact(c.ctx, revision, etcd.WithCompactPhysical()))
}

func (c *etcdClient) get(key string, options ...etcd.OpOption) error {
	return errorOf(c.page(key, options...))
}

func (c *etcdClient) put(key, value string, options ...etcd.OpOption) error {
	reply, err := c.Put(c.ctx, key, value, options...)
	if err == nil {
		c.revision = reply.Header.Revision
	}
	return err
}

// putIf puts a key if a revision is positive.
func (c *etcdClient) putIf(revision etcd.Cmp, key string) error {
	reply, err := c.Txn(c.ctx).If(etcd.Compare(revision, ">", 0)).Then(etcd.OpPut(key, shortValue)).Commit()
	if err == nil && !reply.Succeeded {
		return errors.New("the comparison has failed")
	}
	return err
}

func (c *etcdClient) putKeys(v *values) error { return c.putKeysWith(v) }

func (c *etcdClient) putKeysWith(v *values, options ...etcd.OpOption) error {
	return v.inParts(txnOps, func(keys []string) error {
		var puts []etcd.Op
		for _, key := range keys {
			puts = append(puts, etcd.OpPut(key, shortValue, options...))
		}
		reply, err := c.Txn(c.ctx).Then(puts...).Commit()
		if err == nil {
			c.last = reply.Header.Revision
		}
		return err
	})
}

func (c *etcdClient) putVersions(v *values) error {
	c.last = c.first + int64(v.n) - 1
	return concurrently(v.n, func() error { return errorOf(c.Put(c.ctx, keyPrefix, shortValue)) })
}

// grantMany makes n leases without keys, and one with n keys.
func (c *etcdClient) grantMany(v *values) error {
	if err := concurrently(v.n, func() error { return errorOf(c.Grant(c.ctx, leaseLength)) }); err != nil {
		return err
	}
	return c.putLeased(v)
}

func (c *etcdClient) putLeased(v *values) error {
	if err := c.grant(v); err != nil {
		return err
	}
	return c.putKeysWith(v, etcd.WithLease(c.lease))
}

func (c *etcdClient) grant(*values) error {
	reply, err := c.Grant(c.ctx, leaseLength)
	if err == nil {
		c.lease = reply.ID
	}
	return err
}

func (c *etcdClient) revoke(*values) error { return errorOf(c.Revoke(c.ctx, c.lease)) }

// watch reads the events of some revisions.
func (c *etcdClient) watch(first, last int64) error {
	ctx, cancel := context.WithTimeout(c.ctx, replyTimeout)
	defer cancel()
	for reply := range c.Watch(ctx, keyPrefix, etcd.WithPrefix(), etcd.WithRev(first)) {
		if err := reply.Err(); err != nil {
			return err
		}
		if n := len(reply.Events); n > 0 && reply.Events[n-1].Kv.ModRevision >= last {
			return nil
		}
	}
	return fmt.Errorf("the watch has ended before revision %d", last)
}

func (c *etcdClient) lock(*values) error {
	mutex := concurrency.NewMutex(c.session, "lock")
	if err := mutex.Lock(c.ctx); err != nil {
		return err
	}
	return mutex.Unlock(c.ctx)
}

func (c *etcdClient) campaign(*values) error {
	election := concurrency.NewElection(c.session, "election")
	if err := election.Campaign(c.ctx, shortValue); err != nil {
		return err
	}
	return election.Resign(c.ctx)
}

func (c *etcdClient) snapshot(*values) error {
	reply, err := c.SnapshotWithVersion(c.ctx)
	if err != nil {
		return err
	}
	return errors.Join(errorOf(io.Copy(io.Discard, reply.Snapshot)), reply.Snapshot.Close())
}

// concurrently makes n writes, which share their syncs.
func concurrently(n int, write func() error) error {
	var all errgroup.Group
	all.SetLimit(64)
	for range n {
		all.Go(write)
	}
	return all.Wait()
}
