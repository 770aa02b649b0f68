package etcd

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/raftcask/raftcask/internal/sys/vfs/vfstest"
	"github.com/raftcask/raftcask/tests/integration/harness"
)

func TestWritesAndWatchesOutliveTheLeader(t *testing.T) {
	t.Parallel()
	ctx, c := testContext(t), start(t, 3)
	leader := c.Leader()
	client := connect(t, c.Others(leader)[0])
	events := connect(t, c.Nodes...).Watch(ctx, "", clientv3.WithPrefix(), clientv3.WithRev(1), clientv3.WithPrevKV())
	const writers, each = 8, 100
	var all sync.WaitGroup
	var done atomic.Int64
	for w := range writers {
		all.Go(func() {
			for i := range each {
				if _, err := client.Put(ctx, fmt.Sprint(w), fmt.Sprint(i)); err != nil {
					t.Errorf("a write through a surviving node: %v", err)
				}
				if done.Add(1) == writers*each/3 {
					leader.Kill()
				}
			}
		})
	}
	all.Wait()
	for revision := int64(2); revision < 2+writers*each && !t.Failed(); {
		r, open := <-events
		if !open {
			t.Fatalf("the watch has ended before revision %d", revision)
		}
		for _, e := range r.Events {
			if kv := e.Kv; kv.ModRevision != revision || string(kv.Value) != fmt.Sprint(kv.Version-1) || e.PrevKv.GetVersion() != kv.Version-1 {
				t.Fatalf("at revision %d: %v", revision, e)
			}
			revision++
		}
	}

	// A node without a majority ends the watches that ask for a leader.
	survivor := connect(t, c.Others(leader)[0])
	needy := survivor.Watch(clientv3.WithRequireLeader(ctx), "key", clientv3.WithCreatedNotify())
	<-needy
	c.Others(leader)[1].Kill()
	if r := <-needy; !errors.Is(r.Err(), rpctypes.ErrNoLeader) {
		t.Errorf("a watch without a leader: %+v", r)
	}
	if got := must(survivor.Get(ctx, "0", clientv3.WithSerializable()))(t); got.Count != 1 {
		t.Errorf("a serializable read without a leader: %v", got)
	}
}

func TestLeaseEndsWithAllItsKeysUnlessRenewed(t *testing.T) {
	t.Parallel()
	ctx, c := testContext(t), connect(t, start(t, 1).Nodes...)
	kept, dropped := must(c.Grant(ctx, 1000))(t).ID, must(c.Grant(ctx, 5))(t).ID
	put := must(c.Txn(ctx).Then(clientv3.OpPut("a", "", clientv3.WithLease(dropped)), clientv3.OpPut("b", "", clientv3.WithLease(dropped)),
		clientv3.OpPut("c", "", clientv3.WithLease(kept))).Commit())(t)
	if r := <-must(c.KeepAlive(ctx, kept))(t); r.TTL != 1000 {
		t.Errorf("a renewal: %v", r)
	}
	r := <-c.Watch(ctx, "", clientv3.WithPrefix(), clientv3.WithRev(put.Header.Revision+1))
	if len(r.Events) != 2 || r.Events[0].Type != clientv3.EventTypeDelete || r.Events[1].Kv.ModRevision != put.Header.Revision+1 {
		t.Errorf("the end of a lease: %+v", r)
	}
	renewal, err := c.KeepAliveOnce(ctx, dropped)
	wantError(t, "a late renewal", rpctypes.ErrLeaseNotFound, renewal, err)
}

func TestLargeRangesAndRevisionsComeWhole(t *testing.T) {
	t.Parallel()
	ctx, c := testContext(t), connect(t, start(t, 1).Nodes...)
	const keys = 5000 // 15 MB: several walks, pages and fragments
	value, prefix := strings.Repeat("v", 3000), clientv3.WithPrefix()
	for i := 0; i < keys; i += 100 {
		var ops []clientv3.Op
		for j := range 100 {
			ops = append(ops, clientv3.OpPut(fmt.Sprintf("k%05d", i+j), value))
		}
		must(c.Txn(ctx).Then(ops...).Commit())(t)
	}
	events := c.Watch(ctx, "k", prefix, clientv3.WithPrevKV(), clientv3.WithFragment(), clientv3.WithCreatedNotify())
	<-events
	then := must(c.Delete(ctx, "k", prefix))(t).Header.Revision - 1
	if r := <-events; len(r.Events) != keys || string(r.Events[keys-1].PrevKv.GetValue()) != value {
		t.Errorf("%d events of one deletion, want %d with their values", len(r.Events), keys)
	}
	for _, limit := range []int64{0, 1000, keys - 1, keys} {
		want, request := limit, &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), Revision: then, Limit: limit}
		if limit == 0 {
			want = keys
		}
		for _, method := range []string{"KV/Range", "KV/RangeStream"} {
			got := must(invoke(ctx, c, method, request, &pb.RangeResponse{}))(t).(*pb.RangeResponse)
			if int64(len(got.Kvs)) != want || got.Count != keys || got.More != (want < keys) || string(got.Kvs[want-1].Key) != fmt.Sprintf("k%05d", want-1) {
				t.Errorf("%s with limit %d: %d keys, count %d, more %t", method, limit, len(got.Kvs), got.Count, got.More)
			}
		}
	}
}

func TestEachPageCountsTheRestOfItsList(t *testing.T) {
	t.Parallel()
	ctx, c := testContext(t), connect(t, start(t, 1).Nodes...)
	const keys, limit = 100, 7
	name := func(i int) string { return fmt.Sprintf("k%03d", i) }
	var puts []clientv3.Op
	for i := range keys {
		puts = append(puts, clientv3.OpPut(name(i), strings.Repeat("v", 10<<10)))
	}
	must(c.Txn(ctx).Then(puts...).Commit())(t)
	must(c.Put(ctx, name(10), strings.Repeat("v", 1200<<10)))(t) // its page takes two commands
	from, revision := "k", int64(0)
	for first := 0; first < keys; first += limit {
		page := func(end string, revision int64) *clientv3.GetResponse {
			return must(c.Get(ctx, from, clientv3.WithRange(end), clientv3.WithLimit(limit), clientv3.WithRev(revision)))(t)
		}
		got, left := page("l", revision), keys-first
		if got.Count != int64(left) || got.More != (left > limit) || len(got.Kvs) != min(left, limit) || string(got.Kvs[0].Key) != name(first) {
			t.Fatalf("the page from key %d has %d keys, count %d, more %t", first, len(got.Kvs), got.Count, got.More)
		}
		if revision == 0 {
			revision = got.Header.Revision
		}
		if n := page(name(keys-1), revision).Count; n != int64(left-1) {
			t.Errorf("a shorter range from key %d has count %d", first, n)
		}
		deletion := must(c.Delete(ctx, name(first+1)))(t)
		if n := page("l", deletion.Header.Revision).Count; n != int64(left-1) {
			t.Errorf("a later revision from key %d has count %d", first, n)
		}
		from = string(got.Kvs[len(got.Kvs)-1].Key) + "\x00"
	}
}

func TestRangeBeyondTheBudgetIsRefusedButStreams(t *testing.T) {
	t.Parallel()
	ctx, c := testContext(t), connect(t, start(t, 1, "--client-memory", "64MiB").Nodes...)
	const keys = 70
	for i := range keys {
		must(c.Put(ctx, fmt.Sprint("k", i), strings.Repeat("v", 1<<20)))(t)
	}
	if _, err := c.Get(ctx, "k", clientv3.WithPrefix()); err == nil || !strings.Contains(err.Error(), "--client-memory") {
		t.Errorf("a range of 70 MiB: %v", err)
	}
	got := must(invoke(ctx, c, "KV/RangeStream", &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")}, &pb.RangeResponse{}))(t)
	if n := len(got.(*pb.RangeResponse).Kvs); n != keys {
		t.Errorf("the stream has %d keys, want %d", n, keys)
	}
}

func awaitVersions(t *testing.T, n *harness.Node, want float64) {
	t.Helper()
	harness.Eventually(t, testTimeout, "the sweep", func() error {
		if got, _ := n.Metric("raftcask_etcd_versions"); got != want {
			return fmt.Errorf("%v versions, want %v", got, want)
		}
		return nil
	})
}

func TestHistoryIsCompactedByItself(t *testing.T) {
	t.Parallel()
	ctx, n := testContext(t), start(t, 1, "--etcd-history", "1s").Nodes[0]
	c := connect(t, n)
	must(c.Put(ctx, "gone", ""))(t)
	must(c.Delete(ctx, "gone"))(t)
	for range 20 {
		must(c.Put(ctx, "key", "v"))(t)
	}
	awaitVersions(t, n, 1)
	r, err := c.Get(ctx, "key", clientv3.WithRev(5))
	wantError(t, "an old revision", rpctypes.ErrCompacted, r, err)
	if got := must(c.Get(ctx, "key"))(t).Kvs[0]; got.Version != 20 || got.CreateRevision != 4 {
		t.Errorf("after the sweep: %v", got)
	}
}

func TestFullDiskGivesSpaceBack(t *testing.T) {
	t.Parallel()
	ctx, cluster := testContext(t), harness.NewCluster(t, 1, harness.SmallFiles...)
	n := cluster.Nodes[0]
	n.Data = filepath.Join(vfstest.SmallDisk(t, 96<<20), "data")
	t.Cleanup(n.Kill) // before the disk goes
	launch(cluster)
	c, value := connect(t, n), strings.Repeat("v", 256<<10)
	var err error
	for i := 0; err == nil; i++ {
		_, err = c.Put(ctx, fmt.Sprint("big/", i), value)
	}
	wantError(t, "a put", rpctypes.ErrNoSpace, nil, err)
	ok(t, harness.DialRedis(t, n.Resp), "FLUSHALL")
	if deleted := must(c.Delete(ctx, "big/", clientv3.WithPrefix()))(t).Deleted; deleted < 50 {
		t.Fatalf("only %d keys were there", deleted)
	}
	for i := range 50 {
		harness.Eventually(t, testTimeout, "there is room again", func() error { _, err := c.Put(ctx, fmt.Sprint("next/", i), value); return err })
	}
}

func TestWatchersListAgainAfterARestore(t *testing.T) {
	t.Parallel()
	for name, kept := range map[string][]string{"with keys": {"kept"}, "from before the first write": nil} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			restoreTwice(t, kept)
		})
	}
}

// restoreTwice restores a backup that was made after one put of the kept value, or after none.
func restoreTwice(t *testing.T, kept []string) {
	ctx, n := testContext(t), start(t, 1).Nodes[0]
	c, backup := connect(t, n), filepath.Join(t.TempDir(), "backup")
	for _, value := range kept {
		must(c.Put(ctx, "key", value))(t)
	}
	harness.MustCLI(t, testTimeout, "backup", "--addr", n.Resp, backup)
	for range 2 { // the second restore must also be above the first
		seen := must(c.Put(ctx, "key", "lost"))(t).Header.Revision
		n.Stop()
		n.RemoveData()
		harness.MustCLI(t, testTimeout, "restore", backup, n.Data, "--id", n.ID)
		n.Start()
		n.WaitReady()
		c = connect(t, n)
		if r := <-c.Watch(ctx, "key", clientv3.WithRev(seen+1)); !errors.Is(r.Err(), rpctypes.ErrCompacted) {
			t.Fatalf("a watch that resumes: %+v", r)
		}
		got := must(c.Get(ctx, "key"))(t)
		if got.Header.Revision <= seen || len(got.Kvs) != len(kept) || kept != nil && string(got.Kvs[0].Value) != kept[0] {
			t.Errorf("the key, after revision %d: %v", seen, got)
		}
	}
}
