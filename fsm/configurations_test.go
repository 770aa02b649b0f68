package fsm

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// configuration returns an entry whose only member is named after the entry.
func configuration(index, term uint64) *raft.Log {
	name := fmt.Sprint(term, "-", index)
	members := raft.Configuration{Servers: []raft.Server{{ID: raft.ServerID(name), Address: "a"}}}
	return &raft.Log{Index: index, Term: term, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(members)}
}

func TestSnapshotDoesNotReadTheLogAgain(t *testing.T) {
	var reads atomic.Int64
	n := openOn(t, simdisk.NewFaulty(simdisk.NewMem(), func(op simdisk.Op) *simdisk.Fault {
		if op.Kind == simdisk.OpRead {
			reads.Add(1)
		}
		return nil
	}), "db")
	n.apply(t, configuration(1, 1))
	n.fill(t, 2, cacheEntries+1000)
	reads.Store(0)
	taken, err := n.snapshots.Take(false)
	if !taken || err != nil || reads.Load() > 100 {
		t.Errorf("taken: %v, %v, with %d reads", taken, err, reads.Load())
	}
}

func TestLastConfigurationIsFoundAcrossRestartsAndCuts(t *testing.T) {
	n := open(t, t.TempDir())
	want := func(upTo uint64, member raft.ServerID) {
		t.Helper()
		conf, index, err := n.log.LastConfiguration(upTo)
		if err != nil || index == 0 || conf.Servers[0].ID != member {
			t.Errorf("up to entry %d: %v at %d, %v; want %s", upTo, conf, index, err, member)
		}
	}
	must(t, n.log.StoreLogs([]*raft.Log{configuration(1, 1), configuration(2, 1), command(3, 1, 1, "k", "v"), configuration(4, 1)}))
	n.log = NewLogStore(n.store) // as after a restart
	must(t, n.log.StoreLogs([]*raft.Log{command(5, 1, 1, "k", "v"), configuration(6, 1), command(7, 1, 1, "k", "v")}))
	want(7, "1-6")
	want(5, "1-4")
	want(3, "1-2")
	must(t, n.log.DeleteRange(4, 7))
	want(7, "1-2")
	must(t, n.log.StoreLogs([]*raft.Log{command(4, 2, 2, "k", "v"), configuration(5, 2), command(6, 2, 2, "k", "v")}))
	want(6, "2-5")
	want(4, "1-2")
}

// TestLargeEntriesAreNotReplayedAtAStart: raft would hold a batch of them in memory at once.
func TestLargeEntriesAreNotReplayedAtAStart(t *testing.T) {
	n := openOn(t, simdisk.NewMem(), "db")
	snapshotAt := func() uint64 {
		must(t, n.snapshots.SpareReplay(16))
		if saved := n.log.saved(); saved != nil {
			return saved.Index
		}
		return 0
	}
	n.apply(t, configuration(1, 1))
	n.fill(t, 2, 32)
	if index := snapshotAt(); index != 0 {
		t.Errorf("small entries cause a snapshot at %d", index)
	}
	for index := uint64(33); index <= 35; index++ {
		n.apply(t, command(index, 1, 1, "k", strings.Repeat("v", replayBytes/2)))
	}
	if index := snapshotAt(); index != 35 {
		t.Errorf("raft would replay the entries after %d", index)
	}
}
