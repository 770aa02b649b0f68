package engine

import (
	"errors"
	"strings"
	"syscall"
	"testing"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// TestLogWithoutItsLastCommittedEntryIsRefused: the other nodes rely on this node's copy of the
// entry.
func TestLogWithoutItsLastCommittedEntryIsRefused(t *testing.T) {
	fs := simdisk.NewMem()
	s := mustOpen(t, replicatedOptions(fs))
	fillReplicated(t, s, 4, 0)
	must(t, s.files.edit(func(m *disk.Manifest) { m.AppliedIndex = 5 }))
	killed := fs.KillClone()
	if _, err := Open("db", replicatedOptions(killed)); !errors.Is(err, ErrCorrupt) {
		t.Errorf("entry 5 was committed and is not there: %v", err)
	}
}

// TestUncommittedEntriesWaitThroughARestart: after a restart, uncommitted entries are invisible.
// Once they are committed, they are visible and complete. One of them is the last entry of a sealed
// segment, and each fills most of a read buffer. A store that is opened without raft commits them
// all.
func TestUncommittedEntriesWaitThroughARestart(t *testing.T) {
	mem := simdisk.NewMem()
	o := replicatedOptions(mem)
	o.SegmentBytes = 8 * mib
	s := mustOpen(t, o)
	want := map[string]string{}
	for i, key := range []string{"a", "b", "c", "d"} {
		want[key] = strings.Repeat(key, 600<<10)
		must(t, s.Append([]Entry{dataEntry(uint64(i+1), 1, 1, key, want[key])}))
		if i == 1 {
			must(t, s.Commit(1))
			seal(t, s)
		}
	}
	must(t, s.Close())
	wantContents(t, mustOpen(t, tinyOptions(mem.KillClone())), want)
	s = mustOpen(t, o)
	if _, err := s.Get([]byte("a")); err != nil || s.Len() != 1 {
		t.Errorf("after the restart there are %d keys, and the committed one reads as %v", s.Len(), err)
	}
	must(t, s.Commit(4))
	wantContents(t, s, want)
}

// TestNewStoreOpensAfterAKillAtAnyStep: the process dies while it creates the store. What the next
// process acknowledges must survive a power loss, although the dead process may not have synced the
// name of the directory.
func TestNewStoreOpensAfterAKillAtAnyStep(t *testing.T) {
	rng, mem := seeded(t), simdisk.NewMem()
	mustOpen(t, tinyOptions(simdisk.NewFaulty(mem, func(op simdisk.Op) *simdisk.Fault {
		if op.Kind == simdisk.OpClose {
			return nil
		}
		left := mem.KillClone()
		s, err := Open("db", tinyOptions(left))
		if err != nil {
			t.Fatalf("after a kill before %s of %s: %v", op.Kind, op.Name, err)
		}
		must(t, s.Put([]byte("k"), []byte("v")))
		for range 5 {
			wantValue(t, mustOpen(t, tinyOptions(left.CrashClone(rng))), "k", "v")
		}
		must(t, s.Close())
		return nil
	})))
}

// TestReadErrorIsNotTheEndOfTheLog: the disk fails two reads in a row and works again. Open may
// fail, but it must not cut off what was acknowledged.
func TestReadErrorIsNotTheEndOfTheLog(t *testing.T) {
	mem := simdisk.NewMem()
	o := tinyOptions(mem)
	o.SegmentBytes = mib
	s := mustOpen(t, o)
	for _, key := range []string{"a", "b"} { // each takes a read of its own
		must(t, s.Put([]byte(key), make([]byte, 200<<10)))
	}
	for bad, reads := 1, 1; reads >= bad-1; bad++ {
		reads = 0
		killed := mem.KillClone()
		o.FS = simdisk.NewFaulty(killed, func(op simdisk.Op) *simdisk.Fault {
			if op.Kind == simdisk.OpRead && strings.HasSuffix(op.Name, ".seg") {
				if reads++; reads == bad || reads == bad+1 {
					return &simdisk.Fault{Err: syscall.EIO}
				}
			}
			return nil
		})
		if again, err := Open("db", o); err == nil {
			must(t, again.Close())
		}
		o.FS = killed
		again := mustOpen(t, o)
		if n := again.Len(); n != 2 {
			t.Errorf("reads %d and %d failed: %d keys are left of 2", bad, bad+1, n)
		}
		must(t, again.Close())
	}
}
