package etcd

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/raftcask/raftcask/tests/integration/harness"
	"github.com/raftcask/raftcask/tests/integration/netfault"
)

// TestWatchAtACutOffNodeMissesAndRepeatsNothing has one client that knows only that node, and one
// that knows the others too.
func TestWatchAtACutOffNodeMissesAndRepeatsNothing(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	cluster, network := harness.NewOnNetwork(t, 3)
	launch(cluster)
	n := cluster.Follower()
	writer, alone, mobile := connect(t, cluster.Others(n)...), connect(t, n), connect(t, n)
	must(alone.Put(ctx, "key", "before"))(t)
	stays := alone.Watch(ctx, "key")
	must(mobile.Put(ctx, "other", ""))(t)
	moves, needy := mobile.Watch(ctx, "key"), alone.Watch(clientv3.WithRequireLeader(ctx), "key")
	mobile.SetEndpoints(endpoints(cluster.Nodes...)...)

	harness.Partition(cluster, network, []*harness.Node{n}, netfault.Rule{Cut: true}, netfault.Rule{Cut: true})
	must(writer.Put(ctx, "key", "during"))(t)
	want := func(what string, events clientv3.WatchChan) {
		t.Helper()
		if r := <-events; len(r.Events) != 1 || string(r.Events[0].Kv.Value) != "during" {
			t.Fatalf("%s: %+v, %v", what, r, r.Err())
		}
	}
	want("a client that knows other nodes", moves)
	if r := <-needy; !errors.Is(r.Err(), rpctypes.ErrNoLeader) {
		t.Errorf("a watch that requires a leader: %+v", r)
	}
	harness.Eventually(t, testTimeout, "a serializable read that requires a leader is refused", func() error {
		if _, err := alone.Get(clientv3.WithRequireLeader(ctx), "key", clientv3.WithSerializable()); !errors.Is(err, rpctypes.ErrNoLeader) {
			return fmt.Errorf("got %w", err)
		}
		return nil
	})
	second := alone.Watch(ctx, "key")
	harness.Partition(cluster, network, []*harness.Node{n}, netfault.Rule{}, netfault.Rule{})
	want("a client that knows only this node", stays)
	want("a watch that has begun meanwhile", second)
}

func TestSerializableReadSeesWhatItsNodeHasTold(t *testing.T) {
	t.Parallel()
	ctx, c := testContext(t), connect(t, start(t, 3).Follower())
	for range 100 {
		told := must(c.Put(ctx, "key", ""))(t).Header.Revision
		if got := must(c.Get(ctx, "key", clientv3.WithSerializable()))(t); got.Count != 1 || got.Kvs[0].ModRevision != told {
			t.Fatalf("after revision %d: %v", told, got)
		}
	}
}

func TestOnlyMemoryLimitsStreamsAndClosedOnesGoAway(t *testing.T) {
	t.Parallel()
	ctx, c := testContext(t), connect(t, start(t, 1, "--client-memory", "64MiB").Nodes...)
	var streams []pb.Watch_WatchClient
	open := func(n int) (refusal error) {
		begun := make([]pb.Watch_WatchClient, n)
		for i := range begun {
			begun[i] = must(pb.NewWatchClient(c.ActiveConnection()).Watch(ctx))(t)
			_ = begun[i].Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("k")}}})
		}
		for _, s := range begun {
			if r, err := s.Recv(); err != nil {
				refusal = err
			} else if !r.Canceled {
				streams = append(streams, s)
			}
		}
		return refusal
	}
	err := open(200)
	for err == nil {
		err = open(200)
	}
	if status.Code(err) != codes.ResourceExhausted || len(streams) < 3000 {
		t.Fatalf("after %d streams: %v", len(streams), err)
	}
	must(c.Put(ctx, "other", ""))(t)
	for _, s := range streams[:300] { // as jetcd closes a watch
		_, _ = s.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CancelRequest{CancelRequest: &pb.WatchCancelRequest{}}}), s.CloseSend()
	}
	for _, s := range streams[:300] {
		must(s.Recv())(t)
		if _, err := s.Recv(); !errors.Is(err, io.EOF) {
			t.Fatalf("a stream without watches and requests: %v", err)
		}
	}
	if err := open(1); err != nil {
		t.Errorf("after streams were closed: %v", err)
	}
}

// fill puts keys with a prefix, a hundred at a time.
func fill(t *testing.T, c *clientv3.Client, prefix string, keys int, value string) {
	t.Helper()
	ctx := testContext(t)
	for first := 0; first < keys; first += 100 {
		var ops []clientv3.Op
		for i := range 100 {
			ops = append(ops, clientv3.OpPut(fmt.Sprintf("%s%06d", prefix, first+i), value))
		}
		must(c.Txn(ctx).Then(ops...).Commit())(t)
	}
}

func TestLargeDeletionIsOneRevisionAndOutlivesItsNode(t *testing.T) {
	t.Parallel()
	ctx, n := testContext(t), start(t, 1).Nodes[0]
	const keys = 4000
	c, prefix := connect(t, n), strings.Repeat("p", 8000) // its records would not fit into one entry
	fill(t, c, prefix, keys, "")
	deleted := must(c.Delete(ctx, "p", clientv3.WithPrefix()))(t)
	must(c.Put(ctx, prefix+"003999", "again"))(t)
	n.Kill()
	n.Start()
	if awaitKeys(t, c, "p", 1); deleted.Deleted != keys {
		t.Errorf("%d keys were deleted, want %d", deleted.Deleted, keys)
	}
	r := <-c.Watch(ctx, "p", clientv3.WithPrefix(), clientv3.WithRev(deleted.Header.Revision), clientv3.WithFilterPut())
	if len(r.Events) != keys || r.Events[keys-1].Kv.ModRevision != deleted.Header.Revision {
		t.Errorf("%d events, %v", len(r.Events), r.Err())
	}
}

func TestLargeListsWaitForEachOther(t *testing.T) {
	t.Parallel()
	ctx, c := testContext(t), connect(t, start(t, 1, "--client-memory", "64MiB").Nodes...)
	const keys = 3000
	fill(t, c, "k", keys, strings.Repeat("v", 10<<10))
	var lists sync.WaitGroup
	for range 4 {
		lists.Go(func() {
			if r, err := c.Get(ctx, "k", clientv3.WithPrefix()); err != nil || len(r.Kvs) != keys {
				t.Errorf("one of four lists that each take half of the memory: %v", err)
			}
		})
	}
	lists.Wait()
	last := must(c.Get(ctx, "k", clientv3.WithPrefix(), clientv3.WithSort(clientv3.SortByKey, clientv3.SortDescend), clientv3.WithLimit(20)))(t)
	if len(last.Kvs) != 20 || !last.More || string(last.Kvs[19].Key) != "k002980" {
		t.Errorf("the last keys: %d, more %t", len(last.Kvs), last.More)
	}
}
