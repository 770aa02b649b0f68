package engine

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// TestCrashSoakOfABusyStore: writers, transactions, merges, scrubs and saved checkpoints run at the
// same time. The process is killed, or power is lost, before random file operations of any of them.
// The store must open, with every write that was durable, and with no value that was never written.
// The other crash tests use a store that does one thing at a time.
func TestCrashSoakOfABusyStore(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}
	rounds := 6
	if soaking() {
		rounds = 200
	}
	rng := seeded(t)
	crashes := 0
	for round := range rounds {
		o := tinyOptions(nil)
		o.Durability, o.SegmentBytes = []Durability{Always, Never}[round%2], []int64{600, 2048, 8192}[rng.IntN(3)]
		o.MapWrites = round%4 == 1
		o.Merge = MergePolicy{BytesPerSecond: 1 << 40, FragmentationTrigger: 20, FragmentationThreshold: 10}
		o.Scrub = ScrubPolicy{Interval: 20 * time.Millisecond, BytesPerSecond: 1 << 40}
		for _, c := range crashBusyStore(t, rng, *o) {
			c.verify(t, *o)
			crashes++
		}
	}
	if crashes < 2*rounds {
		t.Errorf("%d crashes are too few to tell", crashes)
	}
}

// TestManifestWrittenWhileASegmentBeginsPromisesNothingOfIt: a merge or a saved checkpoint can
// write the manifest just after a new segment has begun. Before this was fixed, that manifest gave
// the synced length of the previous segment for the new one. After a kill, Open called the store
// damaged.
func TestManifestWrittenWhileASegmentBeginsPromisesNothingOfIt(t *testing.T) {
	mem := simdisk.NewMem()
	var s *Store
	var killed *simdisk.Mem
	cutting := false
	fs := simdisk.NewFaulty(mem, func(op simdisk.Op) *simdisk.Fault {
		if cutting && op.Kind == simdisk.OpTruncate {
			cutting = false
			must(t, s.files.edit(func(*disk.Manifest) {})) // as at the end of a merge
			killed = mem.KillClone()
		}
		return nil
	})
	s = mustOpen(t, replicatedOptions(fs))
	fillReplicated(t, s, 5, 5)
	cutting = true
	must(t, s.TruncateAfter(7))
	must(t, s.Close())
	if killed == nil {
		t.Fatal("nothing was cut")
	}
	must(t, mustOpen(t, replicatedOptions(killed)).Close())
}

// busyKeys is the number of keys. Each has its own writer.
const busyKeys = 8

// busyCrash is the disk after a crash. For each key, least[key] is the newest write that was
// acknowledged before the crash, and most[key] is the newest write that had begun. Every fifth
// write is a delete.
type busyCrash struct {
	fs          *simdisk.Mem
	during      string
	killed      bool // not a power loss
	least, most [busyKeys]uint64
	counted     uint64 // a count that was acknowledged
}

// busyCounters is the number of goroutines that call countTwice.
const busyCounters = 3

// countTwice adds one to two keys, which must be equal.
func countTwice(tx *Tx) (count uint64, err error) {
	first, _ := tx.Get([]byte("count1"))
	second, _ := tx.Get([]byte("count2"))
	if string(first) != string(second) {
		return 0, fmt.Errorf("the counts are %v and %v", first, second)
	}
	count, _ = binary.Uvarint(first)
	next := binary.AppendUvarint(nil, count+1)
	return count + 1, errors.Join(tx.Put([]byte("count1"), next), tx.Put([]byte("count2"), next))
}

func crashBusyStore(t *testing.T, rng *rand.Rand, o Options) (crashes []*busyCrash) {
	t.Helper()
	var begun, acked [busyKeys]atomic.Uint64
	var counted atomic.Uint64
	var mu sync.Mutex
	mem := simdisk.NewMem()
	o.FS = simdisk.NewFaulty(mem, func(op simdisk.Op) *simdisk.Fault {
		mu.Lock()
		defer mu.Unlock()
		if op.Kind == simdisk.OpRead || len(crashes) == 50 || rng.IntN(100) > 0 {
			return nil
		}
		c := &busyCrash{during: fmt.Sprint(op.Kind, " ", op.Name), killed: rng.IntN(2) == 0, counted: counted.Load()}
		for i := range c.least {
			c.least[i] = acked[i].Load() // read before the disk is cloned
		}
		if c.killed {
			c.fs = mem.KillClone()
		} else {
			c.fs = mem.CrashClone(rng)
		}
		for i := range c.most {
			c.most[i] = begun[i].Load()
		}
		crashes = append(crashes, c)
		return nil
	})
	s := mustOpen(t, &o)
	end := time.Now().Add(250 * time.Millisecond)
	var all sync.WaitGroup
	for key := range busyKeys {
		all.Go(func() {
			name := fmt.Append(nil, "k", key)
			for n := uint64(1); time.Now().Before(end) && !t.Failed(); n++ {
				begun[key].Store(n)
				write := func() error { return s.Put(name, binary.BigEndian.AppendUint64(make([]byte, n*37%150), n)) }
				if n%5 == 0 {
					write = func() error { return s.Delete(name) }
				}
				if err := write(); err != nil {
					t.Errorf("write %d: %v", n, err)
				}
				acked[key].Store(n)
			}
		})
	}
	for range busyCounters {
		all.Go(func() {
			for time.Now().Before(end) && !t.Failed() {
				var count uint64
				if err := s.Update(func(tx *Tx) (err error) { count, err = countTwice(tx); return err }); err != nil {
					t.Errorf("count: %v", err)
				}
				counted.Store(count)
			}
		})
	}
	for n := 1; time.Now().Before(end) && !t.Failed(); n++ {
		if err := saveCheckpoint(s, n); err != nil {
			t.Errorf("save a checkpoint: %v", err)
		}
	}
	all.Wait()
	must(t, s.Close())
	return crashes
}

func (c *busyCrash) verify(t *testing.T, o Options) {
	t.Helper()
	if o.Durability != Always && !c.killed {
		c.least, c.counted = [busyKeys]uint64{}, 0 // unsynced writes may be lost
	}
	o.FS = c.fs
	s, err := Open("db", &o)
	if err != nil {
		t.Errorf("durability %d, segments of %d bytes, killed %v, crashed at %s: %v", o.Durability, o.SegmentBytes, c.killed, c.during, err)
		return
	}
	for i := range c.least {
		value, err := s.Get(fmt.Append(nil, "k", i))
		found := c.most[i] - c.most[i]%5 // if there is no value: the newest delete, or 0
		if err == nil {
			found = binary.BigEndian.Uint64(value[len(value)-8:])
		}
		if found < c.least[i] || found > c.most[i] || err != nil && !errors.Is(err, ErrNotFound) {
			t.Errorf("durability %d, killed %v, crashed at %s: k%d is %v, %v; write %d was acknowledged, %d begun", o.Durability, c.killed, c.during, i, value, err, c.least[i], c.most[i])
		}
	}
	var count uint64
	if err := s.Update(func(tx *Tx) (err error) { count, err = countTwice(tx); return err }); err != nil || count <= c.counted {
		t.Errorf("durability %d, killed %v, crashed at %s: the next count is %d, %v; %d was acknowledged", o.Durability, c.killed, c.during, count, err, c.counted)
	}
	must(t, s.Close())
}
