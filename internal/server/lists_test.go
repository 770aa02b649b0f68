package server

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

const (
	listedKeys, pagedKeys = 100, 10
	listedBytes           = 20 << 10
	pageOfListBytes       = pagedKeys * listedBytes
)

// lister reads the keys "k000" to "k099" in pages, at the revision that has them first.
type lister struct {
	*holding
	kv       pb.KVClient
	revision int64
}

func listedKey(i int) []byte { return fmt.Appendf(nil, "k%03d", i) }

// listedValue is empty for some keys, and too long for a chunk of an arena for others.
func listedValue(i int) []byte {
	sizes := [pagedKeys]int{0, 100 << 10, 1, 17 << 10, 3 << 10, 16 << 10, 9 << 10, 15 << 10, 20 << 10, 20 << 10}
	return bytes.Repeat([]byte{byte(i)}, sizes[i%pagedKeys])
}

func newLister(h *holding, m *rackMachine) *lister {
	l := &lister{holding: h, kv: pb.NewKVClient(h.etcd(m))}
	for i := range listedKeys {
		l.revision = l.put(i, listedValue(i))
	}
	return l
}

func (l *lister) put(i int, value []byte) (revision int64) {
	r, err := l.kv.Put(l.ctx, &pb.PutRequest{Key: listedKey(i), Value: value})
	l.must(err)
	return r.Header.Revision
}

func (l *lister) request(page int) *pb.RangeRequest {
	r := &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), Limit: pagedKeys, Revision: l.revision}
	if page > 0 {
		r.Key = append(listedKey(page*pagedKeys-1), 0)
	}
	return r
}

// page checks the answer, unless it returns an error.
func (l *lister) page(ctx context.Context, page int) (*pb.RangeResponse, error) {
	got, err := l.kv.Range(ctx, l.request(page))
	if err != nil {
		return nil, err
	}
	first := page * pagedKeys
	if got.Count != int64(listedKeys-first) || got.More != (first+pagedKeys < listedKeys) || len(got.Kvs) != pagedKeys {
		l.t.Errorf("page %d has %d of %d keys, and more: %v", page, len(got.Kvs), got.Count, got.More)
	}
	for i, kv := range got.Kvs {
		if !bytes.Equal(kv.Key, listedKey(first+i)) || !bytes.Equal(kv.Value, listedValue(first+i)) {
			l.t.Errorf("key %d is %s, with %d bytes: %.8q", first+i, kv.Key, len(kv.Value), kv.Value)
		}
	}
	return got, nil
}

// begin reads some pages, and gives the node time to read the next one.
func (l *lister) begin(ctx context.Context, pages int) {
	for page := range pages {
		_, err := l.page(ctx, page)
		l.must(err)
	}
	time.Sleep(300 * time.Millisecond)
}

func (h *holding) clientMemory(m *rackMachine) (bytes float64) {
	_, text := h.http(m, "GET", "/metrics", "", "")
	_, text, _ = strings.Cut(text, "\nraftcask_client_memory_bytes ")
	_, err := fmt.Sscan(text, &bytes)
	h.must(err)
	return bytes
}

func TestListHasTheKeysOfItsRevisionAndThePresentHeader(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		for _, m := range h.roles()[:2] {
			l := newLister(h, m)
			for page := range listedKeys / pagedKeys {
				latest := l.put(page*pagedKeys, []byte("newer"))
				got, err := l.page(h.ctx, page)
				if h.must(err); got.Header.Revision != latest {
					t.Errorf("page %d has the revision %d, want %d", page, got.Header.Revision, latest)
				}
			}
		}
	})
}

func TestListsOnOneConnectionDoNotMixTheirPages(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		l := newLister(h, h.leader())
		var all sync.WaitGroup
		for range 12 { // more than a connection remembers
			all.Go(func() {
				for page := range listedKeys / pagedKeys {
					if _, err := l.page(h.ctx, page); err != nil {
						t.Error(err)
					}
				}
			})
		}
		all.Wait()

		l.begin(h.ctx, 2)
		other := l.request(2)
		other.KeysOnly, other.Limit = true, 3
		got, err := l.kv.Range(h.ctx, other)
		if h.must(err); len(got.Kvs) != 3 || len(got.Kvs[1].Value) != 0 {
			t.Errorf("three keys without values are %d, and the second has %d bytes", len(got.Kvs), len(got.Kvs[1].Value))
		}
	})
}

func TestListEndsWithTheRightToItsKeysOrWithItsRevision(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		m := h.roles()[1]
		m.do("ACL SETUSER app on >secret +etcd ~k*")
		l := newLister(h, m)
		login, err := pb.NewAuthClient(h.etcd(m)).Authenticate(h.ctx, &pb.AuthenticateRequest{Name: "app", Password: "secret"})
		h.must(err)
		app := metadata.AppendToOutgoingContext(h.ctx, rpctypes.TokenFieldNameGRPC, login.Token)
		l.begin(app, 3)
		m.do("ACL SETUSER app resetkeys ~other")
		if _, err := l.page(app, 3); !errors.Is(err, rpctypes.ErrGRPCPermissionDenied) {
			t.Errorf("a page after the loss of the right: %v", err)
		}
		l.begin(h.ctx, 3)
		if _, err := l.page(app, 3); !errors.Is(err, rpctypes.ErrGRPCPermissionDenied) {
			t.Errorf("a page of another user's list: %v", err)
		}

		l.begin(h.ctx, 3)
		_, err = l.kv.Compact(h.ctx, &pb.CompactionRequest{Revision: l.put(0, nil)})
		h.must(err)
		if _, err := l.page(h.ctx, 3); !errors.Is(err, rpctypes.ErrGRPCCompacted) {
			t.Errorf("a page after a compaction: %v", err)
		}
	})
}

func TestListCountsRightAfterThatOfAUserWithMoreRights(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		m := h.roles()[1]
		m.do("ACL SETUSER app on >secret +etcd ~k05*")
		l := newLister(h, m)
		login, err := pb.NewAuthClient(h.etcd(m)).Authenticate(h.ctx, &pb.AuthenticateRequest{Name: "app", Password: "secret"})
		h.must(err)
		app := metadata.AppendToOutgoingContext(h.ctx, rpctypes.TokenFieldNameGRPC, login.Token)
		r := &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("k06"), Limit: 3, Revision: l.revision}
		_, err = l.kv.Range(h.ctx, r)
		h.must(err)
		if _, err := l.kv.Range(app, r); !errors.Is(err, rpctypes.ErrGRPCPermissionDenied) {
			t.Errorf("the page of the other user: %v", err)
		}
		m.do("ACL LOG RESET")
		r.Key = []byte("k05")
		got, err := l.kv.Range(app, r)
		if h.must(err); got.Count != 10 {
			t.Errorf("the user's own list has %d keys, want 10", got.Count)
		}
		if denials := m.do("ACL LOG"); denials != "*0" {
			t.Errorf("the node has used keys that the user has not asked for: %s", denials)
		}
	})
}

func TestAbandonedListHoldsOnePageOfClientMemoryForASecond(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		m := h.leader()
		l := newLister(h, m)
		l.begin(h.ctx, 1)
		idle := h.clientMemory(m)
		if idle >= pageOfListBytes {
			t.Errorf("a client that wants only a first page holds %.0f bytes", idle)
		}
		l.begin(h.ctx, 4)
		if held := h.clientMemory(m) - idle; held < pageOfListBytes || held >= 2*pageOfListBytes {
			t.Errorf("the next page holds %.0f bytes, and has %d", held, pageOfListBytes)
		}
		time.Sleep(time.Second)
		if held := h.clientMemory(m) - idle; held > 0 {
			t.Errorf("%.0f bytes are still held", held)
		}
		_, err := l.page(h.ctx, 4)
		h.must(err)
	})
}

func TestPagesThatNobodyHasAskedForLeaveMostClientMemoryFree(t *testing.T) {
	t.Parallel()
	const limit = 16 << 20
	withHolding(t, func(h *holding) {
		m := h.leader()
		first := newLister(h, m)
		var all sync.WaitGroup
		began := time.Now()
		for i := range 60 {
			l := &lister{holding: h, kv: pb.NewKVClient(h.etcd(m)), revision: first.revision}
			all.Go(func() {
				time.Sleep(time.Duration(i) * 5 * time.Millisecond)
				l.begin(h.ctx, 2)
			})
		}
		all.Wait()
		// In virtual time, only a wait for memory takes a second.
		if held := h.clientMemory(m); held < 2*pageOfListBytes || held > limit/3 || time.Since(began) > time.Second {
			t.Errorf("after %v, 60 abandoned lists hold %.0f of %d bytes", time.Since(began), held, limit)
		}
	}, func(cfg *Config) { cfg.ClientMemory, cfg.Host.Compute = limit, nil })
}

// abandon leaves a page on each of some connections, which fill a quarter of the memory.
func (l *lister) abandon(m *rackMachine, clients int) {
	for range clients {
		other := &lister{holding: l.holding, kv: pb.NewKVClient(l.etcd(m)), revision: l.revision}
		for page := range 2 {
			_, err := other.page(l.ctx, page)
			l.must(err)
		}
	}
	time.Sleep(10 * time.Millisecond)
}

func TestLargeRequestIsNeitherClosedNorDelayedForAbandonedLists(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		m := h.leader()
		l := newLister(h, m)
		for i := range 320 {
			_, err := l.kv.Put(h.ctx, &pb.PutRequest{Key: fmt.Appendf(nil, "m%03d", i), Value: make([]byte, 32<<10)})
			h.must(err)
		}
		l.abandon(m, 20)
		began := time.Now()
		_, err := l.kv.Range(h.ctx, &pb.RangeRequest{Key: []byte("m"), RangeEnd: []byte("n")}, grpc.MaxCallRecvMsgSize(1<<30))
		if took := time.Since(began); err != nil || took > 400*time.Millisecond {
			t.Errorf("a range of 10 MiB has taken %v: %v", took, err)
		}

		l.abandon(m, 20)
		const keys = 14 * 32
		key, conn := fmt.Sprintf("$%d\r\n%s\r\n", 32<<10, strings.Repeat("x", 32<<10)), h.keep(m, ":7379")
		if reply := conn.do(fmt.Sprintf("*%d\r\n$6\r\nEXISTS\r\n%s$1\r\nx", keys+2, strings.Repeat(key, keys))); reply != ":0" {
			t.Errorf("a command of 14 MiB gets %q", reply)
		}
	}, func(cfg *Config) { cfg.ClientMemory, cfg.Host.Compute = 16<<20, nil })
}

// It is not parallel, because it looks at the heap.
func TestClientsThatLeaveInAListLeaveNoUncountedPages(t *testing.T) {
	withHolding(t, func(h *holding) {
		m := h.leader()
		first := newLister(h, m)
		for range 100 {
			conn := h.etcd(m)
			l := &lister{holding: h, kv: pb.NewKVClient(conn), revision: first.revision}
			for page := range 2 {
				_, err := l.page(h.ctx, page)
				h.must(err)
			}
			time.Sleep(time.Millisecond)
			h.must(conn.Close())
		}
		heap := func() int64 {
			var stats runtime.MemStats
			runtime.GC()
			runtime.GC() // a pool survives one collection
			runtime.ReadMemStats(&stats)
			return int64(stats.HeapAlloc)
		}
		time.Sleep(20 * time.Millisecond)
		soon := heap()
		time.Sleep(time.Second)
		if held := soon - heap(); held > 40*pageOfListBytes {
			t.Errorf("closed connections have kept %d MiB for a second", held>>20)
		}
	}, func(cfg *Config) { cfg.Host.Compute = nil })
}
