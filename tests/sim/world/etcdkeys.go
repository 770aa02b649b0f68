package world

// Several clients send random requests for a few of etcd's keys, and watch these keys
// (etcdwatches.go). Package ledger checks all that they get.

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/raftcask/raftcask/internal/api/etcd/snapshot"
	"github.com/raftcask/raftcask/tests/internal/workload"
	"github.com/raftcask/raftcask/tests/sim/ledger"
)

// keyUsers is the program.
type keyUsers struct {
	*program
	ledger   *ledger.Ledger
	compacts bool
	groupsIn int // a stream begins a group of watches one time in so many

	mu     sync.Mutex
	values int     // so far; each put has another one
	leases []int64 // the latest ones
}

func useEtcdKeys(p *program) {
	u := &keyUsers{program: p, ledger: ledger.New(), groupsIn: 10, compacts: rand.IntN(2) == 0 || p.plan.focus == onEtcd && !oneIn(3)}
	u.ledger.LargeDeletions = p.plan.shrunk
	u.ledger.OthersCompact, u.ledger.LeaseSlack = p.compacted.Load, workload.ClockSlack
	if p.plan.timeMayBeLost() {
		u.ledger.LeaseSlack = time.Hour
	}
	visitors, watchers, replayPause := 3, 1, 25*time.Second
	if p.plan.focus == onEtcd {
		visitors, watchers, replayPause, u.groupsIn = 8, 3, time.Second, 2
	}
	for range visitors {
		p.repeat(200*time.Millisecond, u.visit)
	}
	for range 2 {
		p.repeat(100*time.Millisecond, u.teach)
	}
	for range watchers {
		p.repeat(time.Second, u.watch)
	}
	p.repeat(replayPause, u.compactAndReplay)
	p.finals = append(p.finals, u.check)
}

// visit uses one node for a while. Calls come in bursts, at the same moments as those of the other
// clients, so that they overlap.
func (u *keyUsers) visit() {
	const beat = time.Second
	c := dialEtcd(u.net, u.anyMachine())
	defer c.close()
	for beats := 5 + rand.IntN(20); beats > 0 && !u.ending.Load(); beats-- {
		time.Sleep(time.Until(time.Now().Truncate(beat).Add(beat)) + upTo(2*u.plan.syncTime))
		for range rand.IntN(5) {
			began, timeout := time.Now(), 2*time.Second
			if oneIn(4) { // the node gives up first
				timeout = u.plan.leaderWait + 5*time.Second
			} else if oneIn(12) { // the client leaves while its call runs
				timeout = upTo(4 * u.plan.syncTime)
			}
			if within(timeout, func(ctx context.Context) error { return u.act(ctx, c) }) != nil && time.Since(began) >= time.Second {
				return
			}
		}
	}
}

// recorded makes a call, and tells the ledger.
func recorded[Request, Response proto.Message](ctx context.Context, u *keyUsers, c etcdConn,
	call func(context.Context, Request, ...grpc.CallOption) (Response, error), request Request,
) (Response, error) {
	end := u.ledger.Begin(c.to.index+1, request)
	response, err := call(ctx, request)
	end(response, err)
	return response, err
}

func (u *keyUsers) act(ctx context.Context, c etcdConn) (err error) {
	if rand.IntN(4) == 0 {
		ctx = clientv3.WithRequireLeader(ctx)
	}
	kv, d := pb.NewKVClient(c), u.newDraft()
	switch n := rand.IntN(100); {
	case n < 20:
		_, err = recorded(ctx, u, c, kv.Put, d.put(someKey()))
	case n < 26:
		_, err = recorded(ctx, u, c, kv.DeleteRange, d.deletion())
	case n < 54:
		_, err = recorded(ctx, u, c, kv.Txn, d.txn(2))
	case n < 76:
		_, err = recorded(ctx, u, c, kv.Range, d.read())
	case n < 79:
		err = u.listInPages(ctx, c)
	case n < 81 && !c.isJSON:
		r := d.read()
		_, err = recorded(ctx, u, c, c.rangeStream, &pb.RangeRequest{Key: r.Key, RangeEnd: r.RangeEnd, Revision: r.Revision, Limit: r.Limit, KeysOnly: r.KeysOnly})
	case n < 82 && u.compacts:
		err = u.compactAt(ctx, c, d.someRevision())
	case n == 82:
		_, err = recorded(ctx, u, c, c.readSnapshot, &pb.RangeRequest{Key: []byte(keyPrefix), RangeEnd: []byte(keysEnd)})
	case n == 83:
		u.compareHashes(ctx, d.someRevision())
	default:
		err = u.useLease(ctx, c, d.someLease())
	}
	return err
}

func (u *keyUsers) compactAt(ctx context.Context, c etcdConn, revision int64) error {
	u.compactedBelow.Store(max(u.compactedBelow.Load(), revision))
	_, err := recorded(ctx, u, c, pb.NewKVClient(c).Compact, &pb.CompactionRequest{Revision: revision, Physical: rand.IntN(2) == 0})
	return err
}

// listInPages reads all keys at one revision, as Kubernetes does.
func (u *keyUsers) listInPages(ctx context.Context, c etcdConn) error {
	for from, revision := []byte(keyPrefix), int64(0); ; {
		page, err := recorded(ctx, u, c, pb.NewKVClient(c).Range, &pb.RangeRequest{Key: from, RangeEnd: []byte(keysEnd), Revision: revision, Limit: 1 + rand.Int64N(3)})
		if err != nil || !page.More || len(page.Kvs) == 0 {
			return err
		}
		if from = append(slices.Clone(page.Kvs[len(page.Kvs)-1].Key), 0); revision == 0 {
			revision = page.Header.Revision
		}
	}
}

// rangeStream joins the messages of a RangeStream.
func (c etcdConn) rangeStream(ctx context.Context, r *pb.RangeRequest, _ ...grpc.CallOption) (*pb.RangeResponse, error) {
	stream, err := pb.NewKVClient(c).RangeStream(ctx, r)
	whole := &pb.RangeResponse{}
	for err == nil {
		var part *pb.RangeStreamResponse
		if part, err = stream.Recv(); err == nil {
			proto.Merge(whole, part.RangeResponse)
		}
	}
	if errors.Is(err, io.EOF) {
		return whole, nil
	}
	return nil, err
}

// readSnapshot answers a range from a snapshot. A file that cannot be read gives revision 0, to
// which the ledger objects.
func (c etcdConn) readSnapshot(ctx context.Context, r *pb.RangeRequest, _ ...grpc.CallOption) (*pb.RangeResponse, error) {
	c.token = c.to.w.security.operator.etcdToken
	stream, err := pb.NewMaintenanceClient(c).Snapshot(clientv3.WithRequireLeader(ctx), &pb.SnapshotRequest{})
	var data []byte
	for err == nil {
		var part *pb.SnapshotResponse
		part, err = stream.Recv()
		data = append(data, part.GetBlob()...)
	}
	if !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("snapshot: %v", err) //nolint:errorlint // the error is no refusal of the range
	}
	out := &pb.RangeResponse{}
	file, err := snapshot.Open(bytes.NewReader(data), int64(len(data)))
	for err == nil {
		kv, failure := file.Next()
		if err = failure; err == nil && kv == nil {
			out.Header, out.Count = &pb.ResponseHeader{Revision: file.Revision}, int64(len(out.Kvs))
			break
		}
		if err == nil && ledger.InSpan(kv.Key, r.Key, r.RangeEnd) {
			out.Kvs = append(out.Kvs, &mvccpb.KeyValue{Key: kv.Key, Value: kv.Value, CreateRevision: kv.Create, ModRevision: kv.Mod, Version: kv.Version, Lease: kv.Lease})
		}
	}
	return out, nil
}

// compareHashes asks each node for the checksum of its own keys at a revision.
func (u *keyUsers) compareHashes(ctx context.Context, revision int64) {
	var first *pb.HashKVResponse
	for _, m := range u.machines {
		c := dialEtcd(u.net.asOperator(), m)
		sum, err := pb.NewMaintenanceClient(c).HashKV(ctx, &pb.HashKVRequest{Revision: revision})
		switch c.close(); {
		case err != nil:
		case first == nil:
			first = sum
		case sum.Hash != first.Hash:
			u.object(etcdAnswers, "the checksums of revision %d differ: {%v} and {%v}", revision, first, sum)
		default:
			u.checked(etcdAnswers)
		}
	}
}

func (u *keyUsers) useLease(ctx context.Context, c etcdConn, id int64) (err error) {
	leases := pb.NewLeaseClient(c)
	switch n := rand.IntN(16); {
	case n < 4 || id == 0:
		id = 1 + rand.Int64N(1<<62)
		u.mu.Lock()
		u.leases = append(u.leases[max(len(u.leases)-2, 0):], id)
		u.mu.Unlock()
		_, err = recorded(ctx, u, c, leases.LeaseGrant, &pb.LeaseGrantRequest{ID: id, TTL: 3 + rand.Int64N(8)})
	case n < 9:
		_, err = recorded(ctx, u, c, c.renew, &pb.LeaseKeepAliveRequest{ID: id})
	case n < 13:
		_, err = recorded(ctx, u, c, leases.LeaseTimeToLive, &pb.LeaseTimeToLiveRequest{ID: id, Keys: rand.IntN(4) > 0})
	case n < 15:
		_, err = recorded(ctx, u, c, leases.LeaseRevoke, &pb.LeaseRevokeRequest{ID: id})
	default:
		_, err = recorded(clientv3.WithRequireLeader(ctx), u, c, leases.LeaseLeases, &pb.LeaseLeasesRequest{})
	}
	return err
}

func (c etcdConn) renew(ctx context.Context, r *pb.LeaseKeepAliveRequest, _ ...grpc.CallOption) (*pb.LeaseKeepAliveResponse, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := pb.NewLeaseClient(c).LeaseKeepAlive(ctx)
	if err != nil {
		return nil, err
	}
	return firstOf(stream, r)
}

// check waits until the ledger has all revisions so far, and checks the history.
func (u *keyUsers) check() {
	var last int64
	u.await(etcdEvents, "a last put, and its event", func() error {
		if last == 0 {
			c := dialEtcd(u.desk, u.anyMachine())
			defer c.close()
			if err := within(2*time.Second, func(ctx context.Context) error {
				put, err := recorded(ctx, u, c, pb.NewKVClient(c).Put, u.newDraft().put(someKey()))
				last = put.GetHeader().GetRevision()
				return err
			}); err != nil {
				return err
			}
		}
		if through, _ := u.ledger.Latest(); through < last {
			return fmt.Errorf("the watches are at revision %d of %d", through, last)
		}
		return nil
	})
	answers, events := u.ledger.Check()
	u.countOperations(answers.Checked)
	u.pronounce(etcdAnswers, answers)
	u.pronounce(etcdEvents, events)
}

func (u *keyUsers) pronounce(j checker, v ledger.Verdict) {
	for range v.Checked {
		u.checked(j)
	}
	for range v.Excused {
		u.excused(j)
	}
	for _, fault := range v.Faults[:min(len(v.Faults), 5)] {
		u.object(j, "%s", fault)
	}
}
