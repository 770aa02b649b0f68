package etcd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

// TestRandomRequestsGetEtcdsAnswers sends the same requests to etcd and to a follower, and compares
// responses, errors and events.
func TestRandomRequestsGetEtcdsAnswers(t *testing.T) {
	t.Parallel()
	ctx, g := testContext(t), &generator{Rand: harness.NewRand(t), revision: 1}
	theirs, ours := startEtcd(t), connect(t, start(t, 3).Follower())
	var watches [][2]clientv3.WatchChan
	failed := 0
	for i := range 1500 {
		if i%300 == 0 { // watches begin before, at and after compactions
			opts := []clientv3.OpOption{clientv3.WithFromKey(), clientv3.WithRev(max(g.compacted+1, g.revision-20))}
			opts = append(opts, [][]clientv3.OpOption{nil, {clientv3.WithFilterPut()}, {clientv3.WithPrevKV()}}[i/300%3]...)
			watches = append(watches, [2]clientv3.WatchChan{theirs.Watch(ctx, "a", opts...), ours.Watch(ctx, "a", opts...)})
		}
		method, request, empty := g.request()
		if _, compacts := request.(*pb.CompactionRequest); compacts { // it would race with the watches
			compareEvents(t, ctx, theirs, ours, watches)
		}
		want, wantErr := invoke(ctx, theirs, method, request, empty)
		got, err := invoke(ctx, ours, method, request, empty)
		if fmt.Sprint(err) != fmt.Sprint(wantErr) || !proto.Equal(got, want) {
			t.Fatalf("request %d, %s %v:\nraftcask: %v, %v\netcd:     %v, %v", i, method, request, got, err, want, wantErr)
		}
		if err != nil {
			failed++
			continue
		}
		g.revision = max(g.revision, headerOf(want).GetRevision())
		if compaction, ok := request.(*pb.CompactionRequest); ok {
			g.compacted = compaction.Revision
		}
	}
	compareEvents(t, ctx, theirs, ours, watches)
	if t.Logf("%d requests failed alike; revision %d, compacted %d", failed, g.revision, g.compacted); failed == 0 || failed > 750 || g.compacted == 0 {
		t.Error("the generator misses errors, successes or compactions")
	}
}

func headerOf(m proto.Message) *pb.ResponseHeader {
	return m.(interface{ GetHeader() *pb.ResponseHeader }).GetHeader() //nolint:errcheck // a panic fails the test
}

// invoke returns a response without what must differ.
func invoke(ctx context.Context, c *clientv3.Client, method string, request, empty proto.Message) (proto.Message, error) {
	response := proto.Clone(empty)
	var err error
	if method == "KV/RangeStream" {
		err = mergeStream(ctx, c.ActiveConnection(), request.(*pb.RangeRequest), response)
	} else {
		err = c.ActiveConnection().Invoke(ctx, "/etcdserverpb."+method, request, response, grpc.MaxCallRecvMsgSize(64<<20))
	}
	if h := headerOf(response); h != nil {
		h.ClusterId, h.MemberId, h.RaftTerm = 0, 0, 0
	}
	switch r := response.(type) {
	case *pb.LeaseTimeToLiveResponse:
		r.TTL = min(r.TTL, 1)
		slices.SortFunc(r.Keys, slices.Compare)
	case *pb.LeaseLeasesResponse:
		slices.SortFunc(r.Leases, func(a, b *pb.LeaseStatus) int { return int(a.ID - b.ID) })
	}
	return response, err
}

func mergeStream(ctx context.Context, conn *grpc.ClientConn, r *pb.RangeRequest, into proto.Message) error {
	stream, err := pb.NewKVClient(conn).RangeStream(ctx, r, grpc.MaxCallRecvMsgSize(64<<20))
	for err == nil {
		var part *pb.RangeStreamResponse
		if part, err = stream.Recv(); err == nil {
			proto.Merge(into, part.RangeResponse)
		}
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// compareEvents reads each pair of watches up to a deletion that it makes on both sides.
func compareEvents(t *testing.T, ctx context.Context, theirs, ours *clientv3.Client, watches [][2]clientv3.WatchChan) { //nolint:revive // t comes first
	t.Helper()
	for _, c := range []*clientv3.Client{theirs, ours} {
		must(c.Put(ctx, "~end", ""))(t)
		must(c.Delete(ctx, "~end"))(t)
	}
	for i, pair := range watches {
		var events [2][]*mvccpb.Event
		for side, responses := range pair {
			for n := 0; n == 0 || string(events[side][n-1].Kv.Key) != "~end" || events[side][n-1].Type != mvccpb.Event_DELETE; n = len(events[side]) {
				r, ok := <-responses
				if !ok || r.Err() != nil {
					t.Fatalf("watch %d of side %d has ended: %v", i, side, r.Err())
				}
				events[side] = append(events[side], r.Events...)
			}
		}
		for j, want := range events[0] {
			if j >= len(events[1]) || !proto.Equal(events[1][j], want) {
				t.Fatalf("watch %d, event %d: raftcask has %v, etcd %v", i, j, events[1][min(j, len(events[1])-1)], want)
			}
		}
	}
}

type generator struct {
	*rand.Rand
	revision, compacted int64
}

func (g *generator) one(n int) bool { return g.IntN(n) == 0 }

func (g *generator) request() (method string, request, response proto.Message) {
	switch n := g.IntN(100); {
	case n < 27:
		return "KV/Put", g.put(), &pb.PutResponse{}
	case n < 50:
		return "KV/Range", g.rangeOf(), &pb.RangeResponse{}
	case n < 55:
		r := g.rangeOf()
		return "KV/RangeStream", &pb.RangeRequest{Key: r.Key, RangeEnd: r.RangeEnd, Limit: max(r.Limit, 0), Revision: r.Revision, KeysOnly: r.KeysOnly, CountOnly: r.CountOnly}, &pb.RangeResponse{}
	case n < 58:
		return "KV/DeleteRange", g.deletion(), &pb.DeleteRangeResponse{}
	case n < 88:
		return "KV/Txn", g.txn(2), &pb.TxnResponse{}
	case n < 90:
		return "KV/Compact", &pb.CompactionRequest{Revision: max(g.revision+4-g.Int64N(40), 1)}, &pb.CompactionResponse{}
	case n < 95:
		return "Lease/LeaseGrant", &pb.LeaseGrantRequest{ID: g.lease(), TTL: []int64{1000, 2000, 1 << 40}[g.IntN(3)]}, &pb.LeaseGrantResponse{}
	case n < 97:
		return "Lease/LeaseRevoke", &pb.LeaseRevokeRequest{ID: g.lease()}, &pb.LeaseRevokeResponse{}
	case n < 99:
		return "Lease/LeaseTimeToLive", &pb.LeaseTimeToLiveRequest{ID: g.lease(), Keys: g.one(2)}, &pb.LeaseTimeToLiveResponse{}
	}
	return "Lease/LeaseLeases", &pb.LeaseLeasesRequest{}, &pb.LeaseLeasesResponse{}
}

func (g *generator) lease() int64 { return []int64{1, 2, -3}[g.IntN(3)] }

func (g *generator) key() []byte {
	if g.one(200) {
		return nil
	}
	return []byte(string("abcdef"[g.IntN(6)]) + []string{"", "\x00", "/1", "/2", "/3", "\xff"}[g.IntN(6)])
}

func (g *generator) end(single int) []byte {
	switch {
	case g.IntN(10) < single:
		return nil
	case g.one(4):
		return []byte{0}
	}
	return g.key()
}

func (g *generator) value() []byte { return []byte(strings.Repeat("v", g.IntN(4))) }

// past returns a revision near the compacted or the present one, or 0.
func (g *generator) past(rarely int) int64 {
	if !g.one(rarely) {
		return 0
	}
	return max(g.compacted-1+g.Int64N(g.revision-g.compacted+3), 0)
}

func (g *generator) put() *pb.PutRequest {
	r := &pb.PutRequest{Key: g.key(), Value: g.value(), PrevKv: g.one(2), IgnoreValue: g.one(30), IgnoreLease: g.one(30)}
	if g.one(5) {
		r.Lease = g.lease()
	}
	return r
}

func (g *generator) rangeOf() *pb.RangeRequest {
	r := &pb.RangeRequest{
		Key: g.key(), RangeEnd: g.end(2), Revision: g.past(2), Limit: []int64{0, 0, 1, 3, 17, -1}[g.IntN(6)], KeysOnly: g.one(4), CountOnly: g.one(8),
		MinModRevision: g.past(8), MaxModRevision: g.past(8), MinCreateRevision: g.past(8), MaxCreateRevision: g.past(8),
	}
	if g.one(2) {
		r.SortOrder, r.SortTarget = pb.RangeRequest_SortOrder(g.IntN(3)), pb.RangeRequest_SortTarget(g.IntN(5))
	}
	return r
}

func (g *generator) deletion() *pb.DeleteRangeRequest {
	r := &pb.DeleteRangeRequest{Key: g.key(), RangeEnd: g.end(8), PrevKv: g.one(2)}
	if string(r.RangeEnd) == "\x00" { // etcd lets a transaction put such a key too, and then fails in its own ways
		r.RangeEnd = []byte("z")
	}
	return r
}

func (g *generator) txn(depth int) *pb.TxnRequest {
	r := &pb.TxnRequest{Success: g.ops(depth), Failure: g.ops(depth)}
	for range g.IntN(3) {
		c := &pb.Compare{Key: g.key(), RangeEnd: g.end(8), Result: pb.Compare_CompareResult(g.IntN(4)), Target: pb.Compare_CompareTarget(g.IntN(5))}
		switch c.Target {
		case pb.Compare_VERSION:
			c.TargetUnion = &pb.Compare_Version{Version: g.Int64N(4)}
		case pb.Compare_CREATE:
			c.TargetUnion = &pb.Compare_CreateRevision{CreateRevision: g.past(2)}
		case pb.Compare_MOD:
			c.TargetUnion = &pb.Compare_ModRevision{ModRevision: g.past(2)}
		case pb.Compare_VALUE:
			c.TargetUnion = &pb.Compare_Value{Value: g.value()}
		case pb.Compare_LEASE:
			c.TargetUnion = &pb.Compare_Lease{Lease: g.Int64N(3)}
		}
		r.Compare = append(r.Compare, c)
	}
	return r
}

func (g *generator) ops(depth int) (ops []*pb.RequestOp) {
	for range g.IntN(4) {
		op := &pb.RequestOp{}
		switch n := g.IntN(10); {
		case n < 4:
			op.Request = &pb.RequestOp_RequestPut{RequestPut: g.put()}
		case n < 5 && depth == 2: // in a nested transaction, etcd may miss that it meets a put
			op.Request = &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: g.deletion()}
		case n < 7 && depth > 0:
			op.Request = &pb.RequestOp_RequestTxn{RequestTxn: g.txn(depth - 1)}
		default:
			op.Request = &pb.RequestOp_RequestRange{RequestRange: g.rangeOf()}
		}
		ops = append(ops, op)
	}
	return ops
}
