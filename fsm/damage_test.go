package fsm

import (
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// Before this was fixed, a node that met a damaged log entry ended with raft's panic and a stack
// trace. It could not say what was damaged.
func TestDamagedLogEntryStopsTheNodeBeforeRaftPanics(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		var rotten atomic.Bool
		fs := simdisk.NewFaulty(simdisk.NewMem(), func(op simdisk.Op) *simdisk.Fault {
			if op.Kind == simdisk.OpRead && rotten.Load() && strings.HasSuffix(op.Name, ".seg") {
				return &simdisk.Fault{Mangle: func(p []byte) { p[len(p)-1] ^= 1 }}
			}
			return nil
		})
		quiet := slog.New(slog.DiscardHandler)
		store, err := engine.Open("db", &engine.Options{Replicated: true, FS: fs, Logger: quiet, Scrub: engine.ScrubPolicy{Disabled: true}})
		must(t, err)
		defer func() { must(t, store.Close()) }()
		must(t, NewLogStore(store).StoreLog(command(1, 1, 1, "k", "v")))

		logs := NewLogStore(store) // with nothing in its cache
		var stopped time.Time
		logs.OnFatal = func(error) { stopped = time.Now() }
		rotten.Store(true)
		if err := logs.GetLog(1, new(raft.Log)); !errors.Is(err, engine.ErrCorrupt) {
			t.Fatalf("a damaged entry: %v", err)
		}
		if stopped.IsZero() || time.Since(stopped) < exitGrace {
			t.Fatalf("raft had the answer %s after the node was told to stop", time.Since(stopped))
		}
	})
}

// breakable returns a disk. While broken is set, operations of these kinds fail with err.
func breakable(err error, kinds ...simdisk.OpKind) (disk vfs.FS, broken *atomic.Bool) {
	broken = new(atomic.Bool)
	return simdisk.NewFaulty(simdisk.NewMem(), func(op simdisk.Op) *simdisk.Fault {
		if broken.Load() && slices.Contains(kinds, op.Kind) {
			return &simdisk.Fault{Err: err}
		}
		return nil
	}), broken
}

// openBreakable opens a node on a breakable disk. stopped counts how often the node was told to
// stop.
func openBreakable(t *testing.T, err error, kinds ...simdisk.OpKind) (n *node, broken *atomic.Bool, stopped *int) {
	t.Helper()
	disk, broken := breakable(err, kinds...)
	n, stopped = openOn(t, disk, "db"), new(int)
	stop := func(error) { *stopped++ }
	n.log.OnFatal, n.fsm.OnFatal = stop, stop
	return n, broken, stopped
}

func TestFailedSyncStopsTheNode(t *testing.T) {
	n, broken, stopped := openBreakable(t, syscall.EIO, simdisk.OpSync)
	n.fill(t, 1, 3)
	broken.Store(true)
	if err := n.log.StoreLog(command(4, 1, 1, "k", "v")); !errors.Is(err, engine.ErrPoisoned) || *stopped == 0 {
		t.Errorf("an entry whose sync failed: %v; told to stop %d times", err, *stopped)
	}
}

func TestEntryThatFoundNoRoomIsNotStored(t *testing.T) {
	n, broken, stopped := openBreakable(t, syscall.ENOSPC, simdisk.OpWrite, simdisk.OpPreallocate)
	n.fill(t, 1, 3)
	broken.Store(true)
	if err := n.log.StoreLog(command(4, 1, 1, "k", "v")); err == nil || *stopped > 0 {
		t.Errorf("an entry on a full disk: %v; told to stop %d times", err, *stopped)
	}
}

// TestReplicaThatCannotApplyStops: otherwise it would go on without an entry that the others have.
func TestReplicaThatCannotApplyStops(t *testing.T) {
	n, _, stopped := openBreakable(t, nil)
	n.fill(t, 1, 3)
	if r := n.fsm.Apply(command(9, 1, 1, "k", "v")); r == nil || *stopped == 0 {
		t.Errorf("an entry that the log does not hold: %v; told to stop %d times", r, *stopped)
	}
}

func TestFailedAdoptionStopsTheNode(t *testing.T) {
	leader := open(t, t.TempDir())
	leader.fill(t, 1, 50)
	leader.takeSnapshot(t, 50)
	n, broken, stopped := openBreakable(t, syscall.EIO, simdisk.OpSyncDir)
	arrived, err := deliver(t, leader, n)
	must(t, err)
	broken.Store(true)
	if err := n.fsm.Restore(arrived); !errors.Is(err, engine.ErrPoisoned) || *stopped == 0 {
		t.Errorf("an adoption whose sync failed: %v; told to stop %d times", err, *stopped)
	}
}
