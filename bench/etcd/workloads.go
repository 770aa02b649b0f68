package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	etcd "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"

	"github.com/raftcask/raftcask/bench/internal/rounds"
	"github.com/raftcask/raftcask/bench/internal/testbed"
)

const (
	callers  = 64
	listKeys = 10_000
	pageKeys = 500
	watchers = 1000
)

type workload struct {
	name string
	// prepare writes the keys, and connects the clients. These end with ctx.
	prepare func(context.Context, *cluster, options) (round, error)
	once    bool
}

// round runs a workload for a time, and returns its figure.
type round func(length time.Duration) (float64, error)

var workloads = []workload{
	{name: "updates a second (compare and put, 1 KiB), 64 callers on one connection", prepare: updates(1)},
	{name: "the same, a connection each", prepare: updates(callers)},
	{name: "linearizable gets a second, 64 callers on one connection", prepare: gets},
	{name: "keys a second in lists of 10,000, in pages of 500", prepare: lists},
	{name: "events a second to 1,000 watchers on 10 connections", prepare: events},
	{name: "µs from the start of a put to its event at a single watcher, median", prepare: eventDelay},
	{name: "puts a second beside 3,000 clients with an idle watch, 64 callers", prepare: idle(3000, 1)},
	{name: "the same beside 50,000 idle prefixes on one stream", prepare: idle(1, 50_000)},
	{name: "longest pause of writes while history is given back, in ms", prepare: pause, once: true},
}

// value cannot be compressed.
func value(bytes int) string {
	b := make([]byte, bytes)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b) // never fails
	return string(b)
}

// calls returns a round that is rounds.Rate.
func calls(ctx context.Context, n int, do func(caller int) error) round {
	return func(length time.Duration) (float64, error) { return rounds.Rate(ctx, n, length, do) }
}

// connect returns n clients of the leader, which end with ctx.
func connect(ctx context.Context, c *cluster, n int) (clients []*etcd.Client, err error) {
	for range n {
		client, err := testbed.DialEtcd(c.Leader.EtcdAddr)
		if err != nil {
			return nil, err
		}
		context.AfterFunc(ctx, func() { _ = client.Close() }) // all requests were answered
		if _, err := client.Get(ctx, "key"); err != nil {
			return nil, err
		}
		clients = append(clients, client)
	}
	return clients, nil
}

// updates is what Kubernetes sends to change an object.
func updates(connections int) func(context.Context, *cluster, options) (round, error) {
	return func(ctx context.Context, c *cluster, _ options) (round, error) {
		clients, err := connect(ctx, c, connections)
		revisions, object := make([]int64, callers), value(1<<10)
		return calls(ctx, callers, func(i int) error {
			key := fmt.Sprintf("/update/%d/%d", connections, i)
			r, err := clients[i%connections].Txn(ctx).If(etcd.Compare(etcd.ModRevision(key), "=", revisions[i])).
				Then(etcd.OpPut(key, object)).Else(etcd.OpGet(key)).Commit()
			if err != nil {
				return err
			}
			if revisions[i] = r.Header.Revision; !r.Succeeded {
				return errors.New("a comparison has failed")
			}
			return nil
		}), err
	}
}

// fill makes so many puts, which go round so many keys. It repeats those that fail.
func (c *cluster) fill(ctx context.Context, prefix string, puts, keys, valueBytes int) error {
	together, object := max(min(100, keys, 1<<20/valueBytes), 1), value(valueBytes)
	all, ctx := errgroup.WithContext(ctx)
	all.SetLimit(4)
	for first := 0; first < puts && ctx.Err() == nil; first += together {
		all.Go(func() error {
			var ops []etcd.Op
			for i := first; i < min(first+together, puts); i++ {
				ops = append(ops, etcd.OpPut(fmt.Sprintf("%s%08d", prefix, i%keys), object))
			}
			return c.await(ctx, func() error { _, err := c.client.Txn(ctx).Then(ops...).Commit(); return err })
		})
	}
	return all.Wait()
}

func gets(ctx context.Context, c *cluster, _ options) (round, error) {
	return calls(ctx, callers, func(int) error {
		r, err := c.client.Get(ctx, fmt.Sprintf("/list/%08d", rand.IntN(listKeys)))
		if err == nil && len(r.Kvs) != 1 {
			err = errors.New("a key is missing")
		}
		return err
	}), c.fill(ctx, "/list/", listKeys, listKeys, 1<<10)
}

// lists reads as Kubernetes does: all pages at the revision of the first.
func lists(ctx context.Context, c *cluster, _ options) (round, error) {
	list := func(int) error {
		from, revision := "/list/", int64(0)
		for range listKeys / pageKeys {
			r, err := c.client.Get(ctx, from, etcd.WithRange("/list0"), etcd.WithLimit(pageKeys), etcd.WithRev(revision))
			if err != nil || len(r.Kvs) != pageKeys {
				return errors.Join(errors.New("a page is short"), err)
			}
			from, revision = string(r.Kvs[pageKeys-1].Key)+"\x00", cmp.Or(revision, r.Header.Revision)
		}
		return nil
	}
	return func(length time.Duration) (float64, error) {
		perSecond, err := rounds.Rate(ctx, 1, length, list)
		return perSecond * listKeys, err
	}, c.fill(ctx, "/list/", listKeys, listKeys, 1<<10)
}

// eventDelay has one put in flight at a time.
func eventDelay(ctx context.Context, c *cluster, _ options) (round, error) {
	responses := c.client.Watch(ctx, "/single", etcd.WithCreatedNotify())
	created := <-responses
	return func(length time.Duration) (float64, error) {
		var delays rounds.Figures
		_, err := rounds.Rate(ctx, 1, length, func(int) error {
			began, put := time.Now(), make(chan error, 1)
			failed, fail := context.WithCancel(ctx)
			defer fail()
			go func() {
				_, err := c.client.Put(ctx, "/single", "value")
				if put <- err; err != nil {
					fail() // no event will come
				}
			}()
			var r etcd.WatchResponse
			select {
			case r = <-responses:
			case <-failed.Done():
			}
			if len(r.Events) != 1 {
				return errors.Join(errors.New("an event is missing"), r.Err(), <-put)
			}
			delays = append(delays, float64(time.Since(began).Microseconds()))
			return <-put
		})
		if err != nil || len(delays) == 0 {
			return 0, cmp.Or(err, ctx.Err())
		}
		return delays.Median(), nil
	}, created.Err()
}

// events counts until every watcher has had every put of eight writers.
func events(ctx context.Context, c *cluster, _ options) (round, error) {
	clients, err := connect(ctx, c, 10)
	if err != nil {
		return nil, err
	}
	var received, written atomic.Int64
	for i := range watchers {
		responses := clients[i%len(clients)].Watch(ctx, "/event/", etcd.WithPrefix(), etcd.WithCreatedNotify())
		<-responses
		go func() {
			for r := range responses {
				received.Add(int64(len(r.Events)))
			}
		}()
	}
	object := value(256)
	return func(length time.Duration) (float64, error) {
		received.Store(0)
		written.Store(0)
		began := time.Now()
		_, err := rounds.Rate(ctx, 8, length, func(i int) error {
			for written.Load()-received.Load()/watchers > 200 && time.Since(began) < length { // so that the end comes soon
				time.Sleep(time.Millisecond)
			}
			written.Add(1)
			_, err := c.client.Put(ctx, fmt.Sprint("/event/", i), object)
			return err
		})
		if err != nil {
			return 0, err
		}
		err = c.await(ctx, func() error {
			if missing := written.Load()*watchers - received.Load(); missing != 0 {
				return fmt.Errorf("%d events are missing", missing)
			}
			return nil
		})
		return float64(received.Load()) / time.Since(began).Seconds(), err
	}, nil
}

// idle measures puts beside clients that watch prefixes which nobody writes.
func idle(clients, prefixes int) func(context.Context, *cluster, options) (round, error) {
	return func(ctx context.Context, c *cluster, _ options) (round, error) {
		var all errgroup.Group
		all.SetLimit(callers)
		for i := range clients {
			all.Go(func() error { return watchQuietly(ctx, c, fmt.Sprint("/quiet/", i, "/"), prefixes) })
		}
		object := value(256)
		return calls(ctx, callers, func(i int) error {
			_, err := c.client.Put(ctx, fmt.Sprint("/busy/", i), object)
			return err
		}), all.Wait()
	}
}

// watchQuietly opens a connection with so many watches, which ends with ctx.
func watchQuietly(ctx context.Context, c *cluster, prefix string, watches int) error {
	clients, err := connect(ctx, c, 1)
	if err != nil {
		return err
	}
	stream, err := pb.NewWatchClient(clients[0].ActiveConnection()).Watch(ctx)
	if err != nil {
		return err
	}
	go func() {
		for i := range watches {
			create := &pb.WatchCreateRequest{Key: fmt.Append(nil, prefix, i, "/"), RangeEnd: fmt.Append(nil, prefix, i, "0")}
			_ = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}) // Recv gets the error
		}
	}()
	for range watches {
		if r, err := stream.Recv(); err != nil || r.Canceled {
			return errors.Join(err, fmt.Errorf("a watch is refused: %s", r.GetCancelReason()))
		}
	}
	return nil
}

// pause writes while the history is compacted and each node is defragmented, until the leader's
// files have shrunk by half of the history.
func pause(ctx context.Context, c *cluster, o options) (round, error) {
	return func(time.Duration) (float64, error) { return c.longestPause(ctx, o.historyMiB) }, nil
}

func (c *cluster) longestPause(ctx context.Context, historyMiB int) (float64, error) {
	const valueBytes = 16 << 10
	if err := c.fill(ctx, "/history/", historyMiB*(1<<20/valueBytes), 1000, valueBytes); err != nil {
		return 0, err
	}
	before, err := c.client.Status(ctx, c.Leader.EtcdAddr)
	if err != nil {
		return 0, err
	}
	freed := make(chan error, 1)
	go func() { freed <- c.giveBack(ctx, before.Header.Revision, before.DbSize-int64(historyMiB)<<19) }()
	longest, last := time.Duration(0), time.Now()
	for len(freed) == 0 {
		if _, err := c.client.Put(ctx, "/pause", "v"); err == nil { // a failure is part of a pause
			longest, last = max(longest, time.Since(last)), time.Now()
		}
	}
	return float64(max(longest, time.Since(last)).Microseconds()) / 1000, <-freed
}

// leastHistory is what raftcask's log may keep after a compaction, with its default settings.
const leastHistory = 512 << 20

func (c *cluster) giveBack(ctx context.Context, revision, goalBytes int64) error {
	if _, err := c.client.Compact(ctx, revision, etcd.WithCompactPhysical()); err != nil {
		return err
	}
	for _, n := range c.Nodes {
		if _, err := c.client.Defragment(ctx, n.EtcdAddr); err != nil {
			return err
		}
	}
	return c.await(ctx, func() error {
		status, err := c.client.Status(ctx, c.Leader.EtcdAddr)
		if err == nil && status.DbSize > max(goalBytes, leastHistory) {
			err = fmt.Errorf("the files still have %d bytes", status.DbSize)
		}
		return err
	})
}
