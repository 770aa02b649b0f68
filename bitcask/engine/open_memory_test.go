package engine

import (
	"bytes"
	"fmt"
	"runtime"
	"sync/atomic"
	"testing"

	"github.com/raftcask/raftcask/bitcask/internal/keydir"
	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// longKey returns a key of 1,000 bytes.
func longKey(n int) []byte { return fmt.Appendf(nil, "%-1000d", n) }

// passKeys commits 48 MB of keys, and deletes all but every 16th. It returns those, and the next index.
func passKeys(t *testing.T, s *Store) (want map[string]string, next uint64) {
	const rounds, keys = 48, 1000
	want = map[string]string{}
	for round := range rounds {
		var puts, deletes Batch
		for n := round * keys; n < (round+1)*keys; n++ {
			must(t, puts.Put(longKey(n), []byte("v"), 0))
			if n%16 == 0 {
				want[string(longKey(n))] = "v"
			} else {
				must(t, deletes.Delete(longKey(n)))
			}
		}
		for _, b := range []*Batch{&puts, &deletes} {
			next++
			commit(t, s, Entry{Index: next, Term: 1, Kind: KindData, Data: b.Detach()})
		}
	}
	return want, next + 1
}

// tightOptions leave the least room for loading. passes counts how often the store has asked.
func tightOptions(fs vfs.FS) (_ *Options, passes *atomic.Int32) {
	o, passes := replicatedOptions(fs), new(atomic.Int32)
	o.SegmentBytes, o.OpenWorkers = 16*mib, 2
	o.freeMemory = func() int64 { passes.Add(1); return 0 }
	return o, passes
}

// watchPeak returns a disk that notes at each read how much memory a keydir has.
func watchPeak(fs vfs.FS, keys func() *keydir.Keydir) (_ vfs.FS, peak *atomic.Int64) {
	peak = new(atomic.Int64)
	return simdisk.NewFaulty(fs, func(simdisk.Op) *simdisk.Fault {
		if d := keys(); d != nil {
			peak.Store(max(peak.Load(), d.Bytes()))
		}
		return nil
	}), peak
}

// TestDeletedKeysDoNotKeepAStoreFromOpening covers a log without hints, a snapshot, which has
// hints, and entries that wait for Commit.
func TestDeletedKeysDoNotKeepAStoreFromOpening(t *testing.T) {
	mem := simdisk.NewMem()
	o, passes := tightOptions(mem)
	from := mustOpen(t, o)
	want, next := passKeys(t, from)
	must(t, from.Append([]Entry{dataEntry(next, 1, 1, "waits", "v")}))
	must(t, from.Close())

	from = mustOpen(t, o)
	if passes.Load() < 4 {
		t.Errorf("48 MB of keys were loaded in %d passes of 8 MiB", passes.Load())
	}
	wantContents(t, from, want)
	checkAccounts(t, from)
	if pending := from.Stats().Pending; pending != 1 {
		t.Errorf("%d entries wait for Commit, want 1", pending)
	}
	must(t, from.Commit(next))
	want["waits"] = "v"

	var to *Store
	fs, peak := watchPeak(simdisk.NewMem(), func() *keydir.Keydir {
		if to == nil {
			return nil
		}
		return to.visible.keys
	})
	o, _ = tightOptions(fs)
	o.Scrub.Disabled = true
	to = mustOpen(t, o)
	in, err := receive(t, to, streamOf(t, from))
	must(t, err)
	must(t, to.Adopt(in, CheckpointInfo{Name: "snapshot"}))
	wantContents(t, to, want)
	checkAccounts(t, to)
	if peak.Load() > 24*mib {
		t.Errorf("the keydir took %d MiB for 3 MB of keys", peak.Load()/mib)
	}
}

// TestOverwrittenKeysTakeNoMemoryAfterAStart: hints promise far more keys than there are.
func TestOverwrittenKeysTakeNoMemoryAfterAStart(t *testing.T) {
	o := tinyOptions(simdisk.NewMem())
	o.SegmentBytes, o.Merge.Disabled, o.Durability = 16*mib, true, Never
	o.freeMemory = func() int64 { return 1 << 40 }
	s := mustOpen(t, o)
	for range 90 {
		var b Batch
		for n := range 1000 {
			must(t, b.Put(longKey(n), nil, 0))
			must(t, b.Delete(fmt.Append(nil, n)))
		}
		must(t, s.Write(&b))
	}
	serving := s.Stats().KeydirBytes
	must(t, s.merges.hintOverdue(t.Context(), 1<<40))
	must(t, s.Close())
	if started := mustOpen(t, o).Stats().KeydirBytes; started > 4*serving {
		t.Errorf("the keydir had %d bytes, and has %d after a start", serving, started)
	}
}

// TestMergeHoldsNoSecondCopyOfTheKeys looks at the heap when the merge has copied all.
func TestMergeHoldsNoSecondCopyOfTheKeys(t *testing.T) {
	const keys = 16_000
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	s := openOnDisk(t, Options{Durability: Never, Merge: MergePolicy{Disabled: true, BytesPerSecond: 1 << 40}})
	for n := range keys {
		must(t, s.Put(longKey(n), bytes.Repeat([]byte("v"), 10)))
	}
	input := s.appender.active
	must(t, s.seal(map[uint32]*segment{input.ID: input}))
	before := heap()
	m := &merger{store: s, ctx: t.Context(), inputs: []*segment{input}, budget: newPace(s.merges.rate)}
	must(t, m.copyLive())
	if held := heap() - before; held > keys*1000/4 {
		t.Errorf("a merge of 16 MB of keys holds %d bytes", held)
	}
	m.abort()
}

func TestRecentOverwritesDoNotEnlargeTheKeydirAtAStart(t *testing.T) {
	const keys = 400_000
	o := tinyOptions(simdisk.NewMem())
	o.SegmentBytes, o.Merge.Disabled, o.Durability = 64*mib, true, Never
	o.freeMemory = func() int64 { return 1 << 40 }
	s := mustOpen(t, o)
	put := func(n int) {
		for first := 0; first < n; first += 1000 {
			var b Batch
			for i := range 1000 {
				must(t, b.Put(fmt.Appendf(nil, "key:%012d", first+i), nil, 0))
			}
			must(t, s.Write(&b))
		}
	}
	restart := func() int64 {
		must(t, s.Close())
		s = mustOpen(t, o)
		return s.Stats().KeydirBytes
	}
	put(keys)
	must(t, s.seal(map[uint32]*segment{s.appender.active.ID: s.appender.active}))
	must(t, s.merges.hintOverdue(t.Context(), 1<<40))
	hinted := restart()
	put(keys / 4)
	if overwritten := restart(); overwritten > hinted*102/100 {
		t.Errorf("the same keys take %d bytes instead of %d", overwritten, hinted)
	}
}
