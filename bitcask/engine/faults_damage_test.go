package engine

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// smallStore writes a few segments with hints, and closes cleanly.
func smallStore(t *testing.T) (*simdisk.Mem, map[string]string) {
	t.Helper()
	fs := simdisk.NewMem()
	h := &history{acked: map[string]string{}}
	s := mustOpen(t, tinyOptions(fs))
	rng := rand.New(rand.NewPCG(7, 7))
	for n := range 60 {
		must(t, h.do(s, randomChange(rng, n)...))
		if n == 30 {
			must(t, s.Merge(t.Context()))
		}
	}
	must(t, s.merges.buildHints(s.ctx))
	must(t, s.Close())
	return fs, h.acked
}

// TestOpenTellsWhatItCutsOff: Open cuts off a write that a kill interrupted, and logs its place and
// size. It logs nothing about allocated space that was never written to.
func TestOpenTellsWhatItCutsOff(t *testing.T) {
	fs := simdisk.NewMem()
	var log bytes.Buffer
	o := tinyOptions(fs)
	o.SegmentBytes, o.Logger = 4*mib, slog.New(slog.NewTextHandler(&log, nil))
	s := mustOpen(t, o)
	must(t, s.Put([]byte("whole"), []byte("v")))
	whole := s.appender.active.Size.Load()
	must(t, s.Put([]byte("torn"), bytes.Repeat([]byte("x"), 2000))) // its frame needs no padding
	torn := s.appender.active.Size.Load()
	killed := fs.KillClone()
	o.FS = killed.KillClone()
	mustOpen(t, o)
	if log.Len() > 0 {
		t.Errorf("nothing was torn, and the log says %s", &log)
	}
	name := disk.SegmentName("db", 1)
	flip(t, killed, name, whole+disk.FrameHeaderBytes+50)
	o.FS = killed
	if left := mustOpen(t, o).Len(); left != 1 {
		t.Fatalf("%d keys are left, should be 1", left)
	}
	if want := fmt.Sprintf("file=%s offset=%d bytes=%d\n", name, whole, torn-whole); !strings.Contains(log.String(), want) {
		t.Errorf("the log says %q, should say %q", &log, want)
	}
}

func flip(t *testing.T, fs vfs.FS, name string, at int64) {
	t.Helper()
	must(t, flipByte(fs, name, at))
}

func flipByte(fs vfs.FS, name string, at int64) error {
	f, err := fs.Open(name)
	if err != nil {
		return err
	}
	b := make([]byte, 1)
	_, readErr := f.ReadAt(b, at)
	b[0] ^= 1 << (at % 8)
	_, writeErr := f.WriteAt(b, at)
	return errors.Join(readErr, writeErr, f.Sync(), f.Close())
}

// everyFrameStore returns a small store with every kind of frame and of record: puts, deletes, an
// expiry, a clear, a void entry, opaque entries, an extension, and merged records with tombstones.
// It also has a checkpoint and hints.
func everyFrameStore(t *testing.T) (*simdisk.Mem, map[string]string) {
	t.Helper()
	fs := simdisk.NewMem()
	s := mustOpen(t, flipOptions(fs))
	index := uint64(0)
	add := func(kind Kind, ext string, fill func(b *Batch)) {
		var b Batch
		b.Reset(1, int64(index))
		fill(&b)
		index++
		e := Entry{Index: index, Term: 1, Kind: kind, Ext: []byte(ext)}
		if kind == KindData {
			e.Data = b.Detach()
		} else {
			e.Data = []byte("opaque")
		}
		commit(t, s, e)
	}
	put := func(key string) func(b *Batch) {
		return func(b *Batch) { must(t, b.Put([]byte(key), []byte("value of "+key), 0)) }
	}
	add(KindData, "", put("before"))
	add(KindData, "", func(b *Batch) { b.DeleteAll(); put("a")(b); put("b")(b) })
	add(KindData, "", func(b *Batch) { must(t, b.Delete([]byte("a"))) })
	seal(t, s)
	add(KindData, "", func(b *Batch) { must(t, b.Put([]byte("expires"), []byte("late"), 1<<50)) })
	add(KindData, "", func(b *Batch) { put("b")(b); must(t, b.Delete([]byte("c"))) })
	add(KindData, "", put("d"))
	merge := seal(t, s)
	s.ForgetBefore(index + 1)
	must(t, s.merges.mergeSegments(t.Context(), []*segment{merge}))
	add(5, "ext", func(*Batch) {})
	add(KindData, "ext", put("e"))
	seal(t, s)
	must(t, saveCheckpoint(s, 1))
	index++
	commit(t, s, dataEntry(index, 1, 9, "void", "void"))
	add(KindData, "", put("f"))
	want := contents(t, s)
	must(t, s.Close())
	return fs, want
}

func flipOptions(fs vfs.FS) *Options {
	o := replicatedOptions(fs)
	o.SegmentBytes = 16 << 10
	return o
}

// TestEveryFlippedByteIsNoticed flips one byte of a small, cleanly closed store at a time (every
// tenth, or all with RAFTCASK_CRASH_CLONES). Either Open or a read reports the damage, or the
// contents are right, because only a hint was damaged. There is no wrong value, no missing key and
// no panic.
func TestEveryFlippedByteIsNoticed(t *testing.T) {
	rng := seeded(t)
	original, want := everyFrameStore(t)
	var noticed, harmless atomic.Int64
	for path, size := range dataFiles(t, original) {
		var flips sync.WaitGroup
		step := oneIn(10)
		start := rng.Int64N(step)
		for half := range int64(2) { // as many as CI has cores
			flips.Go(func() {
				for at := start + half*step; at < size && !t.Failed(); at += 2 * step {
					if what, err := flipOne(original, path, at, want); err != nil {
						t.Errorf("%s, byte %d: %v", path, at, err)
					} else if what {
						noticed.Add(1)
					} else {
						harmless.Add(1)
					}
				}
			})
		}
		flips.Wait()
	}
	if noticed.Load() == 0 || harmless.Load() == 0 {
		t.Errorf("%d flips noticed, %d without effect: the test looks at nothing", noticed.Load(), harmless.Load())
	}
}

// flipOne opens and reads the store with one byte flipped. It returns an error if the store gives
// wrong contents, or fails without reporting damage.
func flipOne(original *simdisk.Mem, path string, at int64, want map[string]string) (noticed bool, err error) {
	fs := original.KillClone()
	if err := flipByte(fs, path, at); err != nil {
		return false, err
	}
	s, err := Open("db", flipOptions(fs))
	if errors.Is(err, ErrCorrupt) && strings.Contains(err.Error(), path) {
		return true, nil
	}
	if err != nil {
		return false, fmt.Errorf("Open says %w", err)
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	got, err := readAll(s, want)
	for i := s.FirstIndex(); err == nil && i != 0 && i <= s.LastIndex(); i++ {
		_, err = s.Entry(i)
	}
	switch {
	case errors.Is(err, ErrCorrupt):
		return true, nil
	case err == nil && !maps.Equal(got, want):
		err = fmt.Errorf("the store holds %v, should hold %v", got, want)
	}
	return false, err
}

func readAll(s *Store, want map[string]string) (map[string]string, error) {
	got := map[string]string{}
	for key := range want {
		v, err := s.Get([]byte(key))
		if err != nil {
			return nil, err
		}
		got[key] = string(v)
	}
	err := s.Scan(nil, func(key, value []byte) error {
		got[string(key)] = string(value)
		return nil
	})
	return got, err
}

// TestTornTailKeepsPrefix cuts the newest segment of a killed store short, at every fifth byte in
// turn (at every byte with RAFTCASK_CRASH_CLONES). What remains is a prefix of the writes, and the
// store takes new ones.
func TestTornTailKeepsPrefix(t *testing.T) {
	fs := simdisk.NewMem()
	o := tinyOptions(fs)
	o.SegmentBytes = 16 << 10
	o.Durability = Never // so that no frame says that earlier ones were synced
	s := mustOpen(t, o)
	var ends []int64
	for i := range 9 {
		must(t, s.Put([]byte{byte(i)}, bytes.Repeat([]byte{byte(i)}, i*i)))
		ends = append(ends, s.appender.active.Size.Load())
	}
	step := oneIn(5)
	for cut := disk.SegmentHeaderBytes + seeded(t).Int64N(step); cut <= ends[8]; cut += step {
		o.FS = fs.KillClone()
		must(t, truncate(o.FS, disk.SegmentName("db", 1), cut))
		left := mustOpen(t, o)
		if whole, _ := slices.BinarySearch(ends, cut+1); left.Len() != whole {
			t.Fatalf("cut at %d: %d keys, should be %d", cut, left.Len(), whole)
		}
		must(t, left.Put([]byte("next"), []byte("write")))
		must(t, left.Close())
	}
}

// TestDamageBeforeAPromiseIsNotATornTail: a frame in the newest segment of a killed store is
// damaged, and a later frame says that the damaged one was synced. Open reports the damage.
func TestDamageBeforeAPromiseIsNotATornTail(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}
	fs := simdisk.NewMem()
	s := mustOpen(t, tinyOptions(fs))
	for i := range 5 {
		must(t, s.Put([]byte{byte(i)}, []byte("value")))
	}
	last := s.appender.active.Size.Load()
	for at := int64(disk.SegmentHeaderBytes); at < last; at++ {
		killed := fs.KillClone()
		flip(t, killed, disk.SegmentName("db", 1), at)
		left, err := Open("db", tinyOptions(killed))
		var damage *CorruptError
		if errors.As(err, &damage) && damage.Offset <= at {
			continue
		}
		must(t, err)
		// Only the last write can look torn, because no later frame says that it was synced.
		if left.Len() != 4 || at < last-(last-disk.SegmentHeaderBytes)/5 {
			t.Fatalf("byte %d of %d: %d keys are left and nothing was said", at, last, left.Len())
		}
		must(t, left.Close())
	}
}

// TestPromiseIsFoundWhereverItsHeaderLies: if a frame is damaged, a later frame can say that the
// damaged one was synced. Open searches for such a frame in pieces of 1 MiB, and its header may
// begin in one piece and end in the next.
func TestPromiseIsFoundWhereverItsHeaderLies(t *testing.T) {
	for before := int64(0); before <= disk.FrameHeaderBytes; before += disk.FrameAlign {
		fs := simdisk.NewMem()
		o := tinyOptions(fs)
		o.SegmentBytes = 4 * mib
		s := mustOpen(t, o)
		must(t, s.Put([]byte("k"), make([]byte, 1000)))
		start := s.appender.active.Size.Load()
		overhead := start - disk.SegmentHeaderBytes - 1000
		must(t, s.Put([]byte("k"), make([]byte, mib-before-overhead)))
		if got := s.appender.active.Size.Load() - start; got != mib-before {
			t.Fatalf("the damaged frame has %d bytes, should have %d", got, mib-before)
		}
		must(t, s.Put([]byte("last"), []byte("promises that the one before was synced")))
		o.FS = fs.KillClone()
		must(t, s.Close())
		flip(t, o.FS, disk.SegmentName("db", 1), start+disk.FrameHeaderBytes+1000)
		if _, err := Open("db", o); !errors.Is(err, ErrCorrupt) {
			t.Errorf("a header begins %d bytes before the border, and damage before it passes for a torn tail: %v", before, err)
		}
	}
}

// TestMissingFileIsCorruptNotEmpty: a segment of another store under the right name is damage too.
func TestMissingFileIsCorruptNotEmpty(t *testing.T) {
	original := simdisk.NewMem()
	for _, dir := range []string{"db", "other"} {
		s, err := Open(dir, tinyOptions(original))
		must(t, err)
		must(t, errors.Join(s.Put([]byte("k"), []byte(dir)), s.Close()))
	}
	segment := disk.SegmentName("db", 1)
	for what, change := range map[string]func(fs *simdisk.Mem) error{
		"no manifest":       func(fs *simdisk.Mem) error { return fs.Remove(filepath.Join("db", disk.ManifestName)) },
		"no segment":        func(fs *simdisk.Mem) error { return fs.Remove(segment) },
		"another's segment": func(fs *simdisk.Mem) error { return fs.Rename(disk.SegmentName("other", 1), segment) },
	} {
		fs := original.KillClone()
		must(t, change(fs))
		if _, err := Open("db", tinyOptions(fs)); !errors.Is(err, ErrCorrupt) {
			t.Errorf("with %s Open says %v", what, err)
		}
	}
}

// truncate cuts off the end of a file and syncs the file.
func truncate(fs vfs.FS, name string, size int64) error {
	f, err := fs.Open(name)
	if err != nil {
		return err
	}
	return errors.Join(f.Truncate(size), f.Sync(), f.Close())
}

// dataFiles returns the files of a closed store that hold data, with their sizes.
func dataFiles(t *testing.T, fs vfs.FS) map[string]int64 {
	t.Helper()
	names, err := fs.List("db")
	must(t, err)
	files := map[string]int64{}
	for _, name := range names {
		if name != disk.LockName && !strings.HasPrefix(name, reserveName) { // the lock and the reserves hold no data
			path := filepath.Join("db", name)
			files[path], err = fileSize(fs, path)
			must(t, err)
		}
	}
	return files
}
