package engine

import (
	"bytes"
	"fmt"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// opCounts has the number of disk operations of each kind.
type opCounts [simdisk.OpStore + 1]atomic.Int64

func counted(fs vfs.FS) (vfs.FS, *opCounts) {
	counts := new(opCounts)
	return simdisk.NewFaulty(fs, func(op simdisk.Op) *simdisk.Fault {
		counts[op.Kind].Add(1)
		return nil
	}), counts
}

// calls returns the number of operations that are system calls.
func (c *opCounts) calls() (n int64) {
	for kind := range simdisk.OpStore {
		n += c[kind].Load()
	}
	return n
}

// numbered returns the key and the value of the n-th put.
func numbered(n int) (key, value []byte) {
	key = fmt.Append(nil, "k", n)
	if n%97 == 0 { // too large for the window
		return key, bytes.Repeat(key, maxStoreBytes/2)
	}
	return key, bytes.Repeat(key, 1+n%80)
}

func putNumbered(t *testing.T, s *Store, count int) {
	t.Helper()
	for n := range count {
		must(t, s.Put(numbered(n)))
	}
}

func wantNumbered(t *testing.T, s *Store, count int) {
	t.Helper()
	for n := range count {
		key, value := numbered(n)
		wantValue(t, s, string(key), string(value))
	}
}

func mappedOptions(fs vfs.FS) *Options {
	o := tinyOptions(fs)
	o.Durability, o.MapWrites, o.SegmentBytes = Never, true, mib
	return o
}

// TestOnlyBusyUnsyncedWritersThatAskForItUseTheWindow: anybody else would risk a wait in a page
// fault, and gain nothing.
func TestOnlyBusyUnsyncedWritersThatAskForItUseTheWindow(t *testing.T) {
	for _, c := range []struct {
		durability              Durability
		asks, syncsOften, wants bool
	}{
		{Never, true, false, true}, {Interval, true, false, true},
		{Never, false, false, false}, {Always, true, false, false}, {Never, true, true, false},
	} {
		fs, ops := counted(simdisk.NewMem())
		o := mappedOptions(fs)
		o.Durability, o.MapWrites, o.SyncInterval = c.durability, c.asks, 1<<62
		s := mustOpen(t, o)
		for n := range 500 {
			if must(t, s.Put(numbered(n))); c.syncsOften && n%10 == 0 {
				must(t, s.Sync())
			}
		}
		if stores := ops[simdisk.OpStore].Load(); (stores > 0) != c.wants {
			t.Errorf("%+v: %d writes went through the window", c, stores)
		}
	}
}

func TestPutsGoOnWhenTheWindowFails(t *testing.T) {
	for _, kind := range []simdisk.OpKind{simdisk.OpMap, simdisk.OpStore} {
		mem, tries := simdisk.NewMem(), 0
		fs, broken := breakable(mem, simdisk.Fault{Err: syscall.EIO, PartialBytes: 70}, func(op simdisk.Op) bool {
			if op.Kind == kind {
				tries++
			}
			return op.Kind == kind
		})
		s := mustOpen(t, mappedOptions(fs))
		broken.Store(true)
		putNumbered(t, s, 5000)
		if segments := s.Stats().Segments; tries != segments || segments < 2 {
			t.Errorf("%s was tried %d times in %d segments", kind, tries, segments)
		}
		wantNumbered(t, mustOpen(t, tinyOptions(mem.KillClone())), 5000)
	}
}
