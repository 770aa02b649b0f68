package engine

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"syscall"
	"testing"

	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// faultRun is one run on a disk that fails at some point. It records the acknowledged writes, and
// those that failed but may have taken effect.
type faultRun struct {
	t     *testing.T
	what  string
	s     *Store
	acked map[string]string
	// unknown has, for each key, the values whose writes failed since the last acknowledged one.
	unknown    map[string]map[string]bool
	poisoned   bool
	durability Durability
	mapWrites  bool
}

func (r *faultRun) options(fs vfs.FS) *Options {
	o := tinyOptions(fs)
	o.Durability, o.MapWrites = r.durability, r.mapWrites
	return o
}

func (r *faultRun) put(key, value string) {
	err := r.s.Put([]byte(key), []byte(value))
	switch {
	case err == nil && r.poisoned:
		r.t.Fatalf("%s: a write was taken after a failed sync", r.what)
	case err == nil:
		r.acked[key] = value
		delete(r.unknown, key)
		return
	case errors.Is(err, ErrPoisoned):
		r.poisoned = true
	case errors.Is(err, syscall.ENOSPC) && !errors.Is(err, ErrNoSpace):
		r.t.Fatalf("%s: a write on a full disk gave %v", r.what, err)
	}
	if r.unknown[key] == nil {
		r.unknown[key] = map[string]bool{}
	}
	r.unknown[key][value] = true
}

// get reads a key. Whatever the disk does, the store must not say that an acknowledged key is
// missing, and must not return a wrong value.
func (r *faultRun) get(key string) {
	value, err := r.s.Get([]byte(key))
	want, known := r.acked[key]
	switch {
	case errors.Is(err, ErrNotFound) && known:
		r.t.Fatalf("%s: %s is said to be missing, acknowledged was %.10q", r.what, key, want)
	case err == nil && string(value) != want && !r.unknown[key][string(value)]:
		r.t.Fatalf("%s: %s reads as %.10q, acknowledged was %.10q", r.what, key, value, want)
	case r.isFalseAlarm(err):
		r.t.Fatalf("%s: a fault is called damage: %v", r.what, err)
	}
}

// isFalseAlarm reports whether an error speaks of damage, although no read has failed for good.
func (r *faultRun) isFalseAlarm(err error) bool {
	return errors.Is(err, ErrCorrupt) && (!errors.Is(err, vfs.ErrUnreadable) || !strings.Contains(r.what, "for ever"))
}

// run writes, reads, merges, saves checkpoints, adopts and reopens. It goes on whatever fails.
func (r *faultRun) run(fs vfs.FS) {
	for life := range 2 {
		s, err := Open("db", r.options(fs))
		if err != nil {
			if r.isFalseAlarm(err) {
				r.t.Fatalf("%s: open calls a fault damage: %v", r.what, err)
			}
			continue
		}
		r.s, r.poisoned = s, false
		for n := range 24 {
			r.put(fmt.Sprint("k", n%7), fmt.Sprintf("v%d-%d-%s", life, n, strings.Repeat("z", 100)))
			r.get(fmt.Sprint("k", n%7))
			switch n {
			case 7, 23:
				_ = s.Merge(context.Background())
			case 11:
				_ = saveCheckpoint(s, life*100+n)
			case 15:
				_ = adoptCopy(s, life*100+n)
			case 19:
				if err := s.Sync(); errors.Is(err, ErrPoisoned) {
					r.poisoned = true
				}
			}
		}
		for n := range 7 {
			r.get(fmt.Sprint("k", n))
		}
		_ = s.Close()
	}
}

// TestEveryOperationFailsOnceAndForEver makes each file operation of a run fail in turn. Either
// this operation alone fails, or all later ones fail too. The error is EIO or ENOSPC, and the
// operation may have taken effect anyway. Meanwhile no read returns a wrong value or misses a key,
// and no write is accepted after a failed sync. When the disk works again, all acknowledged writes
// are there. To save time, only "make crash" tries all operations; other runs of the test try one
// in sixty.
func TestEveryOperationFailsOnceAndForEver(t *testing.T) {
	vtime.Test(t, failEveryOperation) // a read that fails is repeated for a second
}

func failEveryOperation(t *testing.T) {
	for _, c := range []struct {
		name  string
		hook  func(int64, simdisk.Fault) func(simdisk.Op) *simdisk.Fault
		fault simdisk.Fault
	}{
		{"once", simdisk.FailOnce, simdisk.Fault{Err: syscall.EIO}},
		{"once, after persisting", simdisk.FailOnce, simdisk.Fault{Err: syscall.EIO, AfterPersisting: true}},
		{"once, half written", simdisk.FailOnce, simdisk.Fault{Err: syscall.EIO, PartialBytes: 77}},
		{"once, no space", simdisk.FailOnce, simdisk.Fault{Err: syscall.ENOSPC, PartialBytes: 77}},
		{"for ever", simdisk.FailFrom, simdisk.Fault{Err: syscall.EIO}},
		{"for ever, after persisting", simdisk.FailFrom, simdisk.Fault{Err: syscall.EIO, AfterPersisting: true}},
	} {
		hook := func(seq int64) func(simdisk.Op) *simdisk.Fault { return c.hook(seq, c.fault) }
		sweep(t, c.name, hook, func(r *faultRun, disk *simdisk.Mem, _ vfs.FS) {
			s, err := Open("db", r.options(disk.KillClone()))
			if err != nil {
				t.Fatalf("%s, then open: %v", r.what, err)
			}
			got := contents(t, s)
			for key, value := range r.acked {
				if got[key] != value && !r.unknown[key][got[key]] {
					t.Fatalf("%s: %s is %.10q, acknowledged was %.10q", r.what, key, got[key], value)
				}
			}
			must(t, s.Close())
		})
	}
}

// TestEveryWriteMeetsAFullDisk: the disk becomes full before each operation in turn. Writes fail
// with ErrNoSpace, and reads go on. When there is room again, writes go on without a restart.
func TestEveryWriteMeetsAFullDisk(t *testing.T) {
	var full bool
	hook := func(seq int64) func(op simdisk.Op) *simdisk.Fault {
		full = true
		return func(op simdisk.Op) *simdisk.Fault {
			takesRoom := op.Kind == simdisk.OpCreate || op.Kind == simdisk.OpWrite || op.Kind == simdisk.OpStore || op.Kind == simdisk.OpPreallocate
			if full && op.Seq >= seq && takesRoom {
				return &simdisk.Fault{Err: syscall.ENOSPC}
			}
			return nil
		}
	}
	sweep(t, "for want of room", hook, func(r *faultRun, _ *simdisk.Mem, fs vfs.FS) {
		if r.poisoned {
			t.Fatalf("%s: a full disk poisoned the store", r.what)
		}
		clear(r.unknown) // a refused write must never become visible
		s, err := Open("db", r.options(fs))
		if errors.Is(err, ErrNoSpace) && len(r.acked) == 0 {
			return // the store was never created
		}
		must(t, err)
		r.s = s
		for key := range r.acked {
			r.get(key)
		}
		full = false
		r.put("k0", "there is room")
		if got := contents(t, s); !maps.Equal(got, r.acked) || got["k0"] != "there is room" {
			t.Fatalf("%s, and there is room again: the store holds %v, should hold %v", r.what, got, r.acked)
		}
		must(t, s.Close())
	})
}

// sweep runs the same history on one new disk after the other. The fault begins one step later each
// time, until a run ends before its fault begins. The function check examines what each run left.
func sweep(t *testing.T, what string, hook func(seq int64) func(simdisk.Op) *simdisk.Fault, check func(r *faultRun, disk *simdisk.Mem, fs vfs.FS)) {
	t.Helper()
	rng, step := seeded(t), oneIn(60)
	for _, way := range []Options{{Durability: Always}, {Durability: Never}, {Durability: Never, MapWrites: true}} {
		for seq := 1 + rng.Int64N(step); ; seq += step {
			r := &faultRun{
				t: t, what: fmt.Sprintf("operation %d failed %s, durability %d, mapped %t", seq, what, way.Durability, way.MapWrites),
				durability: way.Durability, mapWrites: way.MapWrites, acked: map[string]string{}, unknown: map[string]map[string]bool{},
			}
			disk := simdisk.NewMem()
			fs := simdisk.NewFaulty(disk, hook(seq))
			r.run(fs)
			if fs.Ops() < seq {
				if len(r.unknown) > 0 {
					t.Fatalf("on a disk that works writes failed: %v", r.unknown)
				}
				break
			}
			check(r, disk, fs)
		}
	}
}
