package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// TestCrashSoak crashes stores again and again, and opens what each crash left.
// RAFTCASK_CRASH_CLONES is the number of crashes. The process dies, or power is lost, before a
// random disk operation or during Open. After a power loss, each unsynced sector and file name
// survives or not at random. Some stores are embedded, with a random durability. The others are
// replicated, and their disk may be full. RAFTCASK_SEED repeats a run.
func TestCrashSoak(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}
	want, err := strconv.Atoi(cmp.Or(os.Getenv("RAFTCASK_CRASH_CLONES"), "250"))
	must(t, err)
	crashes, opening, runs := 0, 0, uint64(0)
	for first := seed(t); crashes < want; runs++ {
		m := &machine{t: t, rng: rand.New(rand.NewPCG(first+runs, 0)), disk: simdisk.NewMem()}
		m.run(first + runs)
		crashes, opening = crashes+m.crashes, opening+m.opening
	}
	t.Logf("%d crashes of %d stores, %d of them while it opened; no acknowledged write lost, none resurrected, no wrong value", crashes, runs, opening)
}

// TestMergeEndsOnADiskWithoutRoomForAllHints: before this was fixed, the merge dropped hints to
// make room for other hints, and never ended. TestCrashSoak found this with the same seed.
func TestMergeEndsOnADiskWithoutRoomForAllHints(t *testing.T) {
	const store = 900161
	m := &machine{t: t, rng: rand.New(rand.NewPCG(store, 0)), disk: simdisk.NewMem()}
	m.run(store)
}

// TestCrashSoakOfAFailingDisk is TestCrashSoak on disks that fail again and again, also while a
// store is opened after a crash.
func TestCrashSoakOfAFailingDisk(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}
	stores, crashes := uint64(10), 0
	if soaking() {
		stores = 500
	}
	first := seed(t)
	for seed := first; seed < first+stores && !t.Failed(); seed++ {
		rng := rand.New(rand.NewPCG(seed, 0))
		m := &machine{t: t, rng: rng, disk: simdisk.NewMem(), failing: 15 << rng.IntN(4)}
		m.run(seed)
		crashes += m.crashes
	}
	t.Logf("%d crashes of %d stores", crashes, stores)
}

// machine is a computer that crashes now and then, with one store.
type machine struct {
	t       *testing.T
	rng     *rand.Rand
	options func(fs vfs.FS) *Options
	check   func() // compares what Open found after a crash with what was acknowledged

	disk  *simdisk.Mem
	s     *Store
	left  int          // operations of the disk until the next crash; 0 for none
	after *simdisk.Mem // what the crash left; nil while the machine runs
	// powerLost is false after a kill: then everything that was written is still in the page cache.
	powerLost        bool
	failed           bool // an operation has failed since the process started
	full             bool // the disk may be full
	failing          int  // average number of disk operations until one fails or finds no room; 0 if none does
	trace            []string
	crashes, opening int // all crashes, and those during Open
}

func (m *machine) run(seed uint64) {
	defer func() {
		if m.t.Failed() {
			for _, line := range m.trace[max(0, len(m.trace)-60):] {
				m.t.Log(line)
			}
			m.t.Logf("that was RAFTCASK_SEED=%d", seed)
		}
	}()
	if m.rng.IntN(2) == 0 {
		m.runEmbedded()
	} else {
		m.runReplicated()
	}
	m.left, m.failing = 0, 0
	if err := m.s.Close(); err != nil && !m.failed && !m.full {
		m.t.Fatal(err)
	}
}

func (m *machine) note(format string, args ...any) {
	m.trace = append(m.trace, fmt.Sprintf(format, args...))
}

// fs is the disk of the running machine. In the background, the store only reads, maps and closes
// files. All other operations come one at a time.
func (m *machine) fs() vfs.FS {
	dead := &simdisk.Fault{Err: errors.New("the machine is down")}
	return simdisk.NewFaulty(m.disk, func(op simdisk.Op) *simdisk.Fault {
		switch op.Kind {
		case simdisk.OpRead, simdisk.OpSize, simdisk.OpMap, simdisk.OpClose:
			return nil
		}
		if m.after != nil {
			return dead
		}
		if m.failing > 0 && m.s != nil && m.rng.IntN(m.failing) == 0 {
			return m.fail(op)
		}
		if m.left == 0 {
			return nil
		}
		if m.left--; m.left > 0 {
			return nil
		}
		m.note("  at %s of %s", op.Kind, op.Name)
		m.crash()
		return dead
	})
}

// fail makes an operation fail as disks do: the operation may have taken effect, wholly or in part.
// What a failed sync does not write, later syncs do not write either.
func (m *machine) fail(op simdisk.Op) *simdisk.Fault {
	m.failed = true
	f := &simdisk.Fault{Err: syscall.EIO, AfterPersisting: m.rng.IntN(6) == 0}
	switch op.Kind {
	case simdisk.OpSync, simdisk.OpSyncDir:
		if !f.AfterPersisting {
			m.disk.FailSync(op.Name)
		}
	case simdisk.OpWrite, simdisk.OpStore:
		f.PartialBytes = m.rng.IntN(op.Len + 1)
	}
	takesRoom := op.Kind == simdisk.OpWrite || op.Kind == simdisk.OpPreallocate || op.Kind == simdisk.OpSync
	if takesRoom && !f.AfterPersisting && m.rng.IntN(2) == 0 {
		f.Err = syscall.ENOSPC
	}
	m.note("  %v, after it took effect: %t, at %s of %s", f.Err, f.AfterPersisting, op.Kind, op.Name)
	return f
}

func (m *machine) crash() {
	if m.rng.IntN(3) == 0 {
		m.after = m.disk.KillClone()
	} else {
		m.after, m.powerLost = m.disk.CrashClone(m.rng), true
	}
	m.note("  crash, power lost: %v", m.powerLost)
}

type outcome uint8

const (
	done outcome = iota
	refused
	crashed // and the store is open again
)

// do runs one step of the store.
func (m *machine) do(what string, step func() error) outcome {
	m.note("%s", what)
	if m.left == 0 && m.rng.IntN(6) == 0 {
		m.left = 1 + m.rng.IntN(40)
	}
	err := step()
	switch {
	case m.after != nil:
	case m.failing > 0 && m.s.health.writable() == nil && errors.Is(err, ErrNoSpace): // the process goes on
		m.note("  %v", err)
		return refused
	case err != nil && m.failed && !errors.Is(err, ErrCorrupt): // the process ends, like a real node
		m.note("  %v", err)
		m.crash()
	case err != nil && m.full && (errors.Is(err, ErrNoSpace) || disk.IsNoSpace(err)):
		m.note("  %v", err)
		return refused
	case err != nil:
		m.t.Fatalf("%s: %v", what, err)
	case m.rng.IntN(50) == 0: // m.left does not count reads, so crash after some steps too
		m.crash()
	}
	if m.after == nil {
		return done
	}
	abandon(m.s)
	m.reopen()
	return crashed
}

// abandon releases the memory of a store whose machine has crashed.
func abandon(s *Store) {
	s.health.closed.Store(true)
	s.stop()
	s.workers.Wait()
	s.releaseAll()
}

// reopen opens what the crash left. It may take several attempts.
func (m *machine) reopen() {
	for {
		m.disk, m.after, m.failed, m.full, m.left = m.after, nil, false, false, 0
		m.crashes++
		if m.rng.IntN(3) == 0 {
			m.left = 1 + m.rng.IntN(25)
		}
		err := m.open()
		m.left = 0
		switch {
		case m.after != nil:
			m.opening++
			if err == nil { // Open did not need what failed
				abandon(m.s)
			}
		case err != nil && m.failed && !errors.Is(err, ErrCorrupt):
			m.note("  open: %v", err)
			m.after = m.disk.KillClone()
		case err != nil:
			m.t.Fatalf("open after a crash: %v", err)
		default:
			m.check()
			m.powerLost = false
			return
		}
	}
}

// runEmbedded writes keys, and does everything else that a store does with its files.
func (m *machine) runEmbedded() {
	t, rng := m.t, m.rng
	h := &history{acked: map[string]string{}}
	durability, segmentBytes := Durability(rng.IntN(3)), []int64{400, 1024, 2048, 16 << 10}[rng.IntN(4)]
	m.options = func(fs vfs.FS) *Options {
		o := tinyOptions(fs)
		// The seed does not decide when a background sync runs, so there is none. Some of the steps
		// below sync instead.
		o.Durability, o.SyncInterval, o.SegmentBytes = durability, 1<<62, segmentBytes
		o.MapWrites = segmentBytes > 1024
		o.Now = func() time.Time { return time.UnixMilli(rand.Int64()) } // no clock decides which value is newer
		return o
	}
	m.check = func() {
		unsynced := append(h.unsynced, h.acked)
		if !m.powerLost {
			h.unsynced = nil
		}
		got := contents(t, m.s)
		if !h.allows(got) {
			t.Fatalf("after a crash the store holds\n%v\nacknowledged is\n%v\nin flight was\n%v", got, h.acked, h.inflight)
		}
		h.acked, h.inflight, h.unsynced = got, nil, nil // Open has synced it
		if m.s.appender.active.inherited.Load() > 0 {
			h.unsynced = unsynced // Open had no room to sync it
		}
	}
	must(t, m.open())
	for n := range 150 {
		switch r := rng.IntN(100); {
		case r < 5:
			m.do("merge all", func() error { return m.s.Merge(context.Background()) })
		case r < 10:
			m.do("merge some", func() error { return mergeSome(m.s, rng) })
		case r < 13:
			m.do("save a checkpoint", func() error { return saveCheckpoint(m.s, n) })
		case r < 15:
			m.do("adopt its own state", func() error { return adoptCopy(m.s, n) })
		case r < 18:
			if m.do("sync", m.s.Sync) == done {
				h.unsynced = nil
			}
		case r < 21:
			m.do("close and open", m.restart)
		case r < 24:
			now := func(uint64) map[string]string { return h.acked }
			if m.do("look at it from outside", func() error { return m.look(math.MaxUint64, now) }) == done {
				h.unsynced = nil // what a reader has seen is durable
			}
		default:
			c := randomChange(rng, n)
			if m.do(fmt.Sprintf("write %.60v", c), func() error { return h.do(m.s, c...) }) == refused {
				h.inflight = nil // it was not applied, and a crash must not bring it back
			}
		}
		if n%8 == 0 {
			wantContents(t, m.s, h.acked)
		}
	}
}

func (m *machine) restart() error {
	if err := m.s.Close(); err != nil {
		return err
	}
	return m.open()
}

func (m *machine) open() error {
	s, err := Open("db", m.options(m.fs()))
	if err == nil {
		m.s = s
	}
	return err
}

// look opens the store read-only. It must show what the store held after a committed entry.
func (m *machine) look(committed uint64, contentsAt func(index uint64) map[string]string) error {
	v, err := OpenReadOnly("db", m.options(m.disk))
	if err != nil {
		return err
	}
	at, _ := v.Applied()
	if got, want := contents(m.t, v), contentsAt(at); at > committed || !maps.Equal(got, want) {
		m.t.Fatalf("from outside it holds, at %d,\n%v\nshould hold\n%v", at, got, want)
	}
	return v.Close()
}
