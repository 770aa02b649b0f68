package engine

import (
	"errors"
	"io"
	"log/slog"
	"maps"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/rig/seedtest"
	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// quiet is for tests that cause thousands of warnings.
var quiet = slog.New(slog.DiscardHandler)

// tinyOptions use one worker in Open, so that a seed always gives the same order of operations.
func tinyOptions(fs vfs.FS) *Options {
	return &Options{FS: fs, OpenWorkers: 1, SegmentBytes: 2048, Logger: quiet, Merge: MergePolicy{Disabled: true, BytesPerSecond: 1 << 40}}
}

func replicatedOptions(fs vfs.FS) *Options {
	o := tinyOptions(fs)
	o.Replicated, o.noCommitNotes = true, true
	return o
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// mustOpen opens the store in "db", and closes it at the end of the test if it is still open.
func mustOpen(t *testing.T, o *Options) *Store {
	t.Helper()
	s, err := Open("db", o)
	must(t, err)
	t.Cleanup(func() {
		if !s.health.closed.Load() {
			must(t, s.Close())
		}
	})
	return s
}

// contents reads a whole store twice, by Scan and by Get.
func contents(t *testing.T, s *Store) map[string]string {
	t.Helper()
	m := map[string]string{}
	must(t, s.Scan(nil, func(key, value []byte) error {
		m[string(key)] = string(value)
		return nil
	}))
	for k, v := range m {
		if wantValue(t, s, k, v); kindFor(v) != keyspace.String {
			t.Fatalf("%s has lost its kind", k)
		}
	}
	var others []string
	for cursor, more := uint64(0), true; more; more = cursor != 0 {
		cursor = s.ScanKeys(cursor, 1000, func(key []byte, it Item) {
			if it.Kind != keyspace.String {
				others = append(others, string(key))
			}
		})
	}
	for _, k := range others {
		v, it, err := s.Read([]byte(k), 1<<30)
		if m[k] = string(v); err != nil || it.Kind != kindFor(m[k]) {
			t.Fatalf("%s has the kind %d and the value %.20q, %v", k, it.Kind, v, err)
		}
	}
	if s.Len() != len(m) {
		t.Fatalf("Len is %d, Scan gave %d keys", s.Len(), len(m))
	}
	return m
}

func wantContents(t *testing.T, s *Store, want map[string]string) {
	t.Helper()
	if got := contents(t, s); !maps.Equal(got, want) {
		t.Fatalf("the store holds\n%.60q\nshould hold\n%.60q", got, want)
	}
}

func wantValue(t *testing.T, s *Store, key, want string) {
	t.Helper()
	if v, err := s.Get([]byte(key)); err != nil || string(v) != want {
		t.Fatalf("%.40q is %.40q, %v; should be %.40q", key, v, err, want)
	}
}

func wantNoValue(t *testing.T, s *Store, key string) {
	t.Helper()
	if v, err := s.Get([]byte(key)); !errors.Is(err, ErrNotFound) {
		t.Fatalf("%.40q is %.40q, %v; should not be there", key, v, err)
	}
}

// breakable returns a disk and a switch for its faults. While the switch is on, each operation for
// which match(op) is true fails with the given fault.
func breakable(fs vfs.FS, fault simdisk.Fault, match func(op simdisk.Op) bool) (_ vfs.FS, broken *atomic.Bool) {
	broken = new(atomic.Bool)
	return simdisk.NewFaulty(fs, func(op simdisk.Op) *simdisk.Fault {
		if broken.Load() && match(op) {
			return &fault
		}
		return nil
	}), broken
}

// noWrites returns a disk that fails the test if an operation changes a file outside the given
// directories. Syncs are allowed.
func noWrites(t *testing.T, fs vfs.FS, except ...string) vfs.FS {
	return simdisk.NewFaulty(fs, func(op simdisk.Op) *simdisk.Fault {
		switch op.Kind {
		case simdisk.OpOpen, simdisk.OpRead, simdisk.OpSize, simdisk.OpClose, simdisk.OpList, simdisk.OpSync, simdisk.OpSyncDir, simdisk.OpMap:
			return nil
		}
		for _, dir := range except {
			if strings.HasPrefix(op.Name, dir) {
				return nil
			}
		}
		t.Errorf("a reader does %s of %s", op.Kind, op.Name)
		return &simdisk.Fault{Err: errors.New("not allowed")}
	})
}

// beside calls the function step again and again in the background. It stops when the test is over,
// or earlier if the test calls the returned function.
func beside(t *testing.T, step func() error) (end func()) {
	var stop atomic.Bool
	var running sync.WaitGroup
	running.Go(func() {
		for !stop.Load() {
			if err := step(); err != nil {
				t.Error(err)
				return
			}
		}
	})
	end = func() {
		stop.Store(true)
		running.Wait()
	}
	t.Cleanup(end)
	return end
}

// copyAll copies in pieces of an odd size, so that pieces lie across the borders between the parts
// of a stream.
func copyAll(dst io.Writer, src io.Reader) (int64, error) {
	buf := make([]byte, 1021)
	return io.CopyBuffer(struct{ io.Writer }{dst}, struct{ io.Reader }{src}, buf)
}

// soaking reports whether this is "make crash", which tests everything.
func soaking() bool { return os.Getenv("RAFTCASK_CRASH_CLONES") != "" }

// oneIn returns n, for a test that tries only one case in n. In "make crash" it returns 1, so that
// the test tries all cases.
func oneIn(n int64) int64 {
	if soaking() {
		return 1
	}
	return n
}

var seed = seedtest.New

func seeded(t *testing.T) *rand.Rand { return rand.New(rand.NewPCG(seed(t), 0)) }

// openOnDisk opens a store on a real disk, where gets read through memory maps.
func openOnDisk(t testing.TB, o Options) *Store {
	t.Helper()
	o.Durability, o.Logger, o.Merge.Disabled = Never, quiet, true
	s, err := Open(t.TempDir(), &o)
	must(t, err)
	t.Cleanup(func() { _ = s.Close() })
	return s
}

// commit appends entries and commits them, as raft does.
func commit(t *testing.T, s *Store, entries ...Entry) {
	t.Helper()
	must(t, s.Append(entries))
	must(t, s.Commit(entries[len(entries)-1].Index))
}
