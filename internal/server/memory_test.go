package server

import (
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/mvcc"
	"github.com/raftcask/raftcask/internal/sys/headroom"
)

func TestDefaultsFollowTheMemoryAndTheVolume(t *testing.T) {
	const mib = 1 << 20
	for _, c := range []struct{ memory, volume, index, value int64 }{
		{0, 0, 0, 16}, {64, 4096, 8, 8}, {128, 4096, 52, 8}, {256, 4096, 128, 8}, {1024, 256, 512, 8}, {1024, 4096, 512, 16},
	} {
		index, value := headroom.IndexLimit(c.memory*mib), valueLimit(c.memory*mib, c.volume*mib)
		if index != c.index*mib || int64(value) != c.value*mib {
			t.Errorf("%+v (MiB): the index may take %d bytes, and a value %d", c, index, value)
		}
	}
}

func TestHeapGetsWhatTheIndexLeaves(t *testing.T) {
	for offHeap, want := range map[int64]int64{0: 750, 400: 350, 900: 250} {
		if got := heapLimit(1000, offHeap); got != want {
			t.Errorf("beside %d bytes, the heap gets %d, want %d", offHeap, got, want)
		}
	}
}

// The history of a key is garbage, but a hold keeps the sweep from it.
func TestWriteThatWaitsForRoomIsAnsweredInTime(t *testing.T) {
	t.Parallel()
	const leaderWait = 3 * time.Second
	for role := range 2 {
		withRack(t, 3, func(cfg *Config) { cfg.Policy.LeaderWait = leaderWait }, func(r *rack) {
			leader := r.leader()
			etcd := func(request mvcc.Request) {
				args := command.EtcdArgs(&request)
				spec, _ := command.Find(args[0])
				spec, _ = spec.Sub(args)
				if reply := leader.server.Load().backend.Exec(r.t.Context(), []command.Call{{Spec: spec, Args: args}})[0]; reply.IsErr() {
					r.t.Fatal(reply)
				}
			}
			etcd(mvcc.Request{Verb: mvcc.Put, Span: mvcc.Span{Key: []byte("key")}})
			etcd(mvcc.Request{Verb: mvcc.Hold, Lease: 1, Revision: 2})
			etcd(mvcc.Request{Verb: mvcc.Put, Span: mvcc.Span{Key: []byte("key")}})
			leader.node().Group().SetMaxMemory(1)
			began := time.Now()
			reply := r.roles()[role].do("SET new 1")
			if took := time.Since(began); !strings.Contains(reply, "OOM") || took < leaderWait/2 || took > leaderWait {
				r.t.Errorf("at node %d, after %v: %s", role, took, reply)
			}
		})
	}
}
