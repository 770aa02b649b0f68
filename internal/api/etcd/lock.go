package etcd

// The services Lock and Election keep a queue as etcd's libraries do, so both exclude each other.
// Each candidate has the key NAME/LEASE, with the lease in hexadecimal digits. The key that was
// created first holds the lock, or leads. Only the keys have any state, so it survives a failover.

import (
	"bytes"
	"errors"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/raftcask/raftcask/internal/api/etcd/lockpb"
	"github.com/raftcask/raftcask/internal/api/etcd/spans"
	"github.com/raftcask/raftcask/internal/data/mvcc"
	"github.com/raftcask/raftcask/internal/dispatch"
)

// These are etcd's errors.
var (
	errExpired     = status.Error(codes.Unknown, "mutex: session is expired")
	errNotLeader   = status.Error(codes.Unknown, "election: not leader")
	errNobodyLeads = status.Error(codes.Unknown, "election: no leader")
	errNoLeaderKey = status.Error(codes.Unknown, `"leader" field must be provided`)
)

const (
	// defaultTTL is that of the lease which a request without one gets, in seconds.
	defaultTTL = 60
	// leaveTime is how long a node that is out of touch tries to take a waiter out of its queue.
	leaveTime = time.Second
)

// described is unary for the messages of package lockpb.
func described(request protoreflect.Name, answer func(*call, lockpb.Message) (lockpb.Message, error)) func(*call) error {
	return func(c *call) error {
		err := exchange(c, lockpb.New(request), answer)
		if errors.Is(err, rpctypes.ErrGRPCLeaseNotFound) { // in etcd it passes through a client, and loses its code
			return status.Error(codes.Unknown, rpctypes.ErrLeaseNotFound.Error())
		}
		return err
	}
}

func queueOf(name []byte) mvcc.Span { return mvcc.WithPrefix(fmt.Appendf(nil, "%s/", name)) }

func firstIn(queue mvcc.Span) mvcc.Request {
	return mvcc.Request{Span: queue, Query: mvcc.Query{Limit: 1, SortBy: mvcc.ByCreate, Order: mvcc.Ascending}}
}

// ifEqual returns a transaction that runs one operation if a field of its key has a value.
func ifEqual(field mvcc.Field, value int64, op mvcc.Request) *mvcc.Request {
	return &mvcc.Request{Verb: mvcc.Txn, If: []mvcc.Compare{{Span: op.Span, Field: field, Number: value}}, Then: []mvcc.Request{op}}
}

func (c *call) lock(r lockpb.Message) (lockpb.Message, error) {
	own, revision, err := c.take(r.Bytes("name"), r.Int("lease"), nil, errExpired)
	return lockpb.New("LockResponse").With("header", c.header(revision)).With("key", own.Key), err
}

func (c *call) campaign(r lockpb.Message) (lockpb.Message, error) {
	own, _, err := c.take(r.Bytes("name"), r.Int("lease"), r.Bytes("value"), errNotLeader)
	leader := lockpb.New("LeaderKey").With("name", r.Bytes("name")).With("key", own.Key).With("rev", own.Create).With("lease", own.Lease)
	return lockpb.New("CampaignResponse").With("header", c.header(own.Mod)).With("leader", leader), err
}

// take joins a queue, and waits until its key is the first. It returns lost if that key is deleted.
//
// A call that ends earlier deletes its key. The client may have asked again by then, with the same
// lease, and may hold the lock. So unlike in etcd, each call writes the key, and deletes it only if
// no other call has written it since; see giveUp.
func (c *call) take(name []byte, lease int64, value []byte, lost error) (own mvcc.KeyValue, revision int64, err error) {
	if lease == 0 {
		granted, err := c.grant(&pb.LeaseGrantRequest{TTL: defaultTTL})
		if err != nil {
			return own, 0, err
		}
		lease = granted.ID
	}
	queue, key := queueOf(name), mvcc.Span{Key: fmt.Appendf(nil, "%s/%x", name, lease)}
	result, err := c.checked(linearizable, &mvcc.Request{Verb: mvcc.Txn, Then: []mvcc.Request{
		{Verb: mvcc.Put, Span: key, Value: value, Lease: lease}, {Span: key}, firstIn(queue),
	}})
	if result == nil {
		return own, 0, err
	}
	own, revision = result.Results[1].KVs[0], result.Revision
	first := result.Results[2].KVs[0].Create == own.Create
	if err == nil && !first {
		revision, err = c.awaitFirst(queue, &own, lost)
	}
	if err == nil && c.ctx.Err() != nil {
		err = c.whyEnded()
	}
	if heldBefore := first && own.Version > 1; err != nil && !heldBefore {
		mode := linearizable
		if status.Code(err) == codes.Unavailable {
			mode.Within = leaveTime
		}
		_, _ = c.do(mode, giveUp(queue, &own)) // otherwise the key ends with its lease
	}
	return own, revision, err
}

// giveUp returns the transaction that takes a waiter's key out of its queue. If an earlier call has
// written that key too, it stays once it is the first: that call may have handed out the lock.
func giveUp(queue mvcc.Span, own *mvcc.KeyValue) *mvcc.Request {
	r := ifEqual(mvcc.ByMod, own.Mod, mvcc.Request{Verb: mvcc.Delete, Span: mvcc.Span{Key: own.Key}})
	if own.Version > 1 {
		isFirst := mvcc.Compare{Span: queue, Field: mvcc.ByCreate, Relation: mvcc.Greater, Number: own.Create - 1}
		r.Then = []mvcc.Request{{Verb: mvcc.Txn, If: []mvcc.Compare{isFirst}, Else: r.Then}}
	}
	return r
}

// awaitFirst watches only the key just before its own, so an unlock wakes one waiter.
func (c *call) awaitFirst(queue mvcc.Span, own *mvcc.KeyValue, lost error) (revision int64, err error) {
	sub := c.server.tail.subscribe()
	defer sub.close()
	defer sub.remove(sub.add(mvcc.Span{Key: own.Key}))
	var watched []byte
	var entry *spans.Entry[*subscription]
	unwatch := func() {
		if entry != nil {
			sub.remove(entry)
		}
	}
	defer unwatch()
	look := &mvcc.Request{Verb: mvcc.Txn, Then: []mvcc.Request{
		{Span: mvcc.Span{Key: own.Key}},
		{Span: queue, Query: mvcc.Query{Limit: 1, SortBy: mvcc.ByCreate, Order: mvcc.Descending, MaxCreate: own.Create - 1, KeysOnly: true}},
	}}
	for {
		result, err := c.do(linearizable, look)
		if c.release(); err != nil {
			return 0, err
		}
		now, ahead := result.Results[0].KVs, result.Results[1].KVs
		switch {
		case len(now) == 0 || now[0].Create != own.Create:
			return 0, lost
		case len(ahead) == 0:
			return result.Revision, nil
		case !bytes.Equal(ahead[0].Key, watched):
			unwatch()
			watched = ahead[0].Key
			if entry = sub.add(mvcc.Span{Key: watched}); sub.seen > result.Revision { // the key may have gone in between
				continue
			}
		}
		if err := c.awaitGone(sub, &ahead[0]); err != nil {
			return 0, err
		}
	}
}

// awaitGone returns nil when the key ahead may have gone. A node that lags would have that event
// late, and the whole queue would wait for it. So it asks the leader meanwhile.
func (c *call) awaitGone(sub *subscription, ahead *mvcc.KeyValue) error {
	mode := linearizable
	mode.Within = leaveTime
	for {
		select {
		case <-sub.woken:
			c.server.cfg.Dispatcher.Pace()
			return nil
		case <-c.troubled:
		case <-c.ctx.Done():
			return c.whyEnded()
		case <-c.server.closing:
			return rpctypes.ErrGRPCStopped
		}
		if c.server.contact.behind.Load() == 0 {
			continue
		}
		result, err := c.do(mode, &mvcc.Request{Span: mvcc.Span{Key: ahead.Key}, Query: mvcc.Query{KeysOnly: true}})
		if c.release(); err == nil && (len(result.KVs) == 0 || result.KVs[0].Create != ahead.Create) {
			return nil
		}
	}
}

// change runs a request, and answers with its header.
func (c *call) change(r *mvcc.Request, unmet error) (out lockpb.Message, err error) {
	result, err := c.checked(linearizable, r)
	switch {
	case err != nil:
		return out, err
	case unmet != nil && !result.Succeeded:
		return out, unmet
	}
	return lockpb.New("HeaderResponse").With("header", c.header(result.Revision)), nil
}

func (c *call) unlock(r lockpb.Message) (lockpb.Message, error) {
	return c.change(&mvcc.Request{Verb: mvcc.Delete, Span: mvcc.Span{Key: r.Bytes("key")}}, nil)
}

func (c *call) proclaim(r lockpb.Message) (lockpb.Message, error) {
	leader, given := r.Leader()
	if !given {
		return r, errNoLeaderKey
	}
	// Without a lease in the request, the key keeps its own.
	put := mvcc.Request{Verb: mvcc.Put, Span: mvcc.Span{Key: leader.Bytes("key")}, Value: r.Bytes("value"), Lease: leader.Int("lease"), KeepLease: leader.Int("lease") == 0}
	return c.change(ifEqual(mvcc.ByCreate, leader.Int("rev"), put), errNotLeader)
}

func (c *call) resign(r lockpb.Message) (lockpb.Message, error) {
	leader, given := r.Leader()
	if !given {
		return r, errNoLeaderKey
	}
	return c.change(ifEqual(mvcc.ByCreate, leader.Int("rev"), mvcc.Request{Verb: mvcc.Delete, Span: mvcc.Span{Key: leader.Bytes("key")}}), nil)
}

func (c *call) leader(r lockpb.Message) (lockpb.Message, error) {
	result, err := c.do(linearizable, new(firstIn(queueOf(r.Bytes("name")))))
	switch {
	case err != nil:
		return r, err
	case len(result.KVs) == 0:
		return r, errNobodyLeads
	}
	return c.leaderResponse(result.Revision, &result.KVs[0]), nil
}

func (c *call) leaderResponse(revision int64, kv *mvcc.KeyValue) lockpb.Message {
	return lockpb.New("LeaderResponse").With("header", c.header(revision)).With("kv", keyValue(kv))
}

// observer tells a client of each leader of an election, and of each value that it proclaims.
type observer struct {
	*call
	queue    mvcc.Span
	leader   mvcc.KeyValue // has no Key while nobody leads
	revision int64         // at which leader was read
}

func (c *call) observe() error {
	r := lockpb.New("LeaderRequest")
	if err := c.receiveOnly(r); err != nil {
		return err
	}
	o, sub := &observer{call: c, queue: queueOf(r.Bytes("name"))}, c.server.tail.subscribe()
	defer sub.close()
	defer sub.remove(sub.add(o.queue))
	err := o.read(linearizable, 0)
	for err == nil {
		if sub.look(0); sub.next <= sub.seen {
			sub.next, err = o.follow(sub.next)
		} else {
			err = await(c, sub.woken)
		}
	}
	return err
}

// follow looks at some whole revisions, and returns the next one.
func (o *observer) follow(from int64) (next int64, err error) {
	for at := (mvcc.Place{Revision: from}); ; {
		b, err := o.server.tail.read(at)
		if b.compacted != 0 {
			return b.compacted, o.read(linearizable, 0)
		}
		for _, e := range b.events {
			if err == nil && e.revision > o.revision && o.queue.Has(e.key) && (o.leader.Key == nil || bytes.Equal(e.key, o.leader.Key)) {
				err = o.read(serializable, e.revision)
			}
		}
		switch {
		case err == nil && b.next == at:
			return from, o.pause(retryPause)
		case err != nil || b.next.Number == 0:
			return b.next.Revision, err
		}
		at = b.next
	}
}

// read sends the leader of a revision, or the present one, unless the client knows it.
func (o *observer) read(mode dispatch.Mode, revision int64) error {
	r := firstIn(o.queue)
	r.Revision = revision
	result, err := o.do(mode, &r)
	if o.release(); errors.Is(err, rpctypes.ErrGRPCCompacted) {
		return o.read(linearizable, 0)
	} else if err != nil {
		return err
	}
	before := o.leader
	if o.leader, o.revision = (mvcc.KeyValue{}), revision; revision == 0 {
		o.revision = result.Revision
	}
	if len(result.KVs) == 0 {
		return nil
	}
	if o.leader = result.KVs[0]; o.leader.Mod == before.Mod && bytes.Equal(o.leader.Key, before.Key) {
		return nil
	}
	return o.wire.send(o.leaderResponse(o.revision, &o.leader))
}
