package engine

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/raftcask/raftcask/internal/rig"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// evictedStore has values that were read once, and have left the page cache since. They are so far
// apart that the system reads none of them ahead.
func evictedStore(t *testing.T) (db *Store, keys [][]byte) {
	db = openOnDisk(t, Options{Durability: Never})
	for i := range 20 {
		keys = append(keys, fmt.Append(nil, i))
		must(t, db.Put([]byte("gap"), make([]byte, 256<<10)))
		must(t, db.Put(keys[i], keys[i]))
		wantValue(t, db, string(keys[i]), string(keys[i]))
	}
	must(t, db.Sync())
	mem := db.appender.active.Mapped()
	f, err := os.Open(db.appender.active.Name)
	must(t, err)
	defer f.Close()
	evict := func() {
		must(t, unix.Madvise(mem, unix.MADV_DONTNEED))
		must(t, unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED))
	}
	if evict(); mem == nil || vfs.Resident(mem[1<<20:]) != 0 {
		t.Skip("this file system or processor has no maps whose pages can be evicted")
	}
	rig.Holds(t, "the store notices the eviction", func() bool {
		evict()
		return countCached(db, keys) == 0
	})
	return db, keys
}

func countCached(db *Store, keys [][]byte) (n int) {
	for _, key := range keys {
		if _, _, err := db.ReadCached(key, -1); !errors.Is(err, ErrNotCached) {
			n++
		}
	}
	return n
}

// TestColdGetBlocksNoProcessor: a page fault would stop all goroutines at the next collection.
func TestColdGetBlocksNoProcessor(t *testing.T) {
	db, keys := evictedStore(t)
	before := db.Stats().DiskWaits
	for range 2 {
		wantValue(t, db, string(keys[5]), "5")
	}
	if w := db.Stats().DiskWaits; w.Count != before.Count+1 || w.Time <= before.Time || w.Waiting != 0 {
		t.Errorf("after one cold get and one warm get: %+v", w)
	}
}

type pauses int

func (p *pauses) Pause() { *p++ }

func TestColdReadSnapshotFetchesItsValuesTogether(t *testing.T) {
	db, keys := evictedStore(t)
	m, err := db.At(keys)
	must(t, err)
	defer m.Close()
	var paused pauses
	m.Waiter = &paused
	if value, err := m.Read(0); err != nil || string(value) != "0" || paused == 0 {
		t.Fatalf("%q, %v after %d pauses", value, err, paused)
	}
	rig.Holds(t, "the other values arrive unasked", func() bool { return countCached(db, keys) == len(keys) })
}

func TestPreloadFillsThePageCache(t *testing.T) {
	db, keys := evictedStore(t)
	db.Preload(append(keys, []byte("missing")))
	for _, key := range keys {
		if value, _, err := db.ReadCached(key, math.MaxInt); err != nil || !bytes.Equal(value, key) {
			t.Errorf("%s: %q, %v", key, value, err)
		}
	}
}
