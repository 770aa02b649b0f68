package engine

import (
	"errors"
	"maps"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/bitcask/internal/keydir"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// TestAdoptionSurvivesAPowerLossAtAnyStep: power fails while the store adopts a snapshot, and again
// while it opens. The store then has its old contents or those of the snapshot, never a mixture,
// and no value that was not committed.
func TestAdoptionSurvivesAPowerLossAtAnyStep(t *testing.T) {
	rng := seeded(t)
	from := mustOpen(t, replicatedOptions(simdisk.NewMem()))
	fillReplicated(t, from, 40, 0)
	stream, want := streamOf(t, from), contents(t, from)
	must(t, from.Close())

	disk := simdisk.NewMem()
	var old map[string]string
	check := func(adopted bool) {
		first, ops := disk.CrashClone(rng), 0
		second := first
		must(t, mustOpen(t, replicatedOptions(simdisk.NewFaulty(first, func(op simdisk.Op) *simdisk.Fault {
			if op.Kind != simdisk.OpRead && op.Kind != simdisk.OpSize {
				if ops++; rng.IntN(ops) == 0 { // each operation has the same chance
					second = first.CrashClone(rng)
				}
			}
			return nil
		}))).Close())
		s := mustOpen(t, replicatedOptions(second))
		must(t, s.Commit(20)) // as raft does after a start
		if got := contents(t, s); !maps.Equal(got, want) && (adopted || !maps.Equal(got, old)) {
			t.Fatalf("adopted: %v; the store holds %v", adopted, got)
		}
		must(t, s.Close())
	}
	watching := false
	fs := simdisk.NewFaulty(disk, func(op simdisk.Op) *simdisk.Fault {
		if watching && op.Kind != simdisk.OpRead && op.Kind != simdisk.OpSize {
			check(false)
		}
		return nil
	})
	s := mustOpen(t, replicatedOptions(fs))
	fillReplicated(t, s, 20, 3)
	old = contents(t, s)
	generation := s.LogGeneration()
	watching = true
	in, err := receive(t, s, stream)
	must(t, err)
	must(t, s.Adopt(in, CheckpointInfo{Name: "snapshot", Index: 41, Term: 1})) // entry 41 never reached the sender's store
	watching = false
	check(true)
	if s.LogGeneration() == generation {
		t.Error("caches of the old log are not told that it is gone")
	}
	commit(t, s, dataEntry(42, 2, 2, "new", "1"))
	want["new"] = "1"
	wantContents(t, s, want)
}

// TestSnapshotOlderThanTheStoreIsRefused: the store also refuses a snapshot that contains an entry
// with a higher index than the snapshot itself. That entry may be uncommitted, and raft would send
// it again.
func TestSnapshotOlderThanTheStoreIsRefused(t *testing.T) {
	to := mustOpen(t, replicatedOptions(simdisk.NewMem()))
	fillReplicated(t, to, 10, 0)
	in, err := receive(t, to, snapshot(t, 9))
	must(t, err)
	if to.Adopt(in, CheckpointInfo{Name: "snapshot"}) == nil {
		t.Error("a store at entry 10 adopted a snapshot of entry 9")
	}
	in.Abort()
	c, err := to.Checkpoint()
	must(t, err)
	c.meta.AppliedIndex = 9
	if _, err := copyOf(c, to); err == nil || !strings.Contains(err.Error(), "entry 10") {
		t.Errorf("a snapshot of entry 9 that has entry 10: %v", err)
	}
}

// TestSnapshotThatFailedItsCheckIsRefused: the check fails in its last step, the sync of the names.
func TestSnapshotThatFailedItsCheckIsRefused(t *testing.T) {
	broken := false
	to := mustOpen(t, replicatedOptions(simdisk.NewFaulty(simdisk.NewMem(), func(op simdisk.Op) *simdisk.Fault {
		if broken && op.Kind == simdisk.OpSyncDir {
			return &simdisk.Fault{Err: syscall.EIO}
		}
		return nil
	})))
	stream := snapshot(t, 9)
	broken = true
	in, err := receive(t, to, stream)
	broken = false
	if in != nil || !errors.Is(err, syscall.EIO) {
		t.Errorf("the store could adopt %v: %v", in, err)
	}
}

// TestReadThatBeganBeforeAnAdoptionIsAnswered: the old files stay until the read is done.
func TestReadThatBeganBeforeAnAdoptionIsAnswered(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		var s *Store
		var in *Staging
		reading, adopted := false, make(chan error, 1)
		fs := simdisk.NewFaulty(simdisk.NewMem(), func(op simdisk.Op) *simdisk.Fault {
			if reading && op.Kind == simdisk.OpRead {
				reading = false
				go func() { adopted <- s.Adopt(in, CheckpointInfo{Name: "snapshot"}) }()
				synctest.Wait() // until Adopt waits for this read
			}
			return nil
		})
		s = mustOpen(t, replicatedOptions(fs))
		fillReplicated(t, s, 3, 0)
		var err error
		in, err = receive(t, s, snapshot(t, 100))
		must(t, err)
		reading = true
		wantValue(t, s, "key3", "value 3")
		must(t, <-adopted)
		wantValue(t, s, "key3", "value 88")
	})
}

// TestAppliedSnapshotIsVisible: a follower answers a read as soon as it has applied the entries
// before that read. If a snapshot brought these entries, the answer must come from the snapshot.
func TestAppliedSnapshotIsVisible(t *testing.T) {
	from, to := mustOpen(t, replicatedOptions(simdisk.NewMem())), mustOpen(t, replicatedOptions(simdisk.NewMem()))
	for i := uint64(1); i <= 100; i++ {
		commit(t, from, dataEntry(i, 1, 1, "k", "v"))
		in, err := receive(t, to, streamOf(t, from))
		must(t, err)
		before, seen := to.visible.published.Load(), make(chan *shown)
		go func() {
			for {
				applied, _ := to.Applied()
				if now := to.visible.published.Load(); applied == i {
					seen <- now
					return
				}
			}
		}()
		must(t, to.Adopt(in, CheckpointInfo{Name: "snapshot"}))
		if <-seen == before {
			t.Fatalf("entry %d is applied, and reads still see what was there before", i)
		}
	}
}

// TestSnapshotDoesNotWaitForMerges: a replica does not vote while it adopts a snapshot, and merging
// a large segment takes half a minute.
func TestSnapshotDoesNotWaitForMerges(t *testing.T) {
	o := replicatedOptions(simdisk.NewMem())
	o.Merge.BytesPerSecond = 1
	to := mustOpen(t, o)
	fillReplicated(t, to, 200, 0)
	to.ForgetBefore(201)
	in, err := receive(t, to, snapshot(t, 400))
	must(t, err)
	merged := make(chan error, 1)
	go func() { merged <- to.Merge(t.Context()) }()
	for to.merges.lock.giveWay.Load() == nil {
		time.Sleep(time.Millisecond)
	}
	must(t, to.Adopt(in, CheckpointInfo{Name: "snapshot"}))
	if got := to.Stats().Merges; got > 0 {
		t.Errorf("%d merges came to their end first", got)
	}
	to.stop() // otherwise Merge might continue with the new contents
	_ = <-merged
}

// FuzzStream: whatever bytes a store receives as a snapshot, it does not panic.
func FuzzStream(f *testing.F) {
	f.Add([]byte(streamMagic))
	f.Fuzz(func(t *testing.T, data []byte) {
		if in, err := receive(t, mustOpen(t, tinyOptions(simdisk.NewMem())), data); err == nil {
			in.Abort()
		}
	})
}

// The merge begins again at once, because its segments are still there.
func TestAdoptionIsNotPassedByAMergeThatHasGivenWay(t *testing.T) {
	s := mustOpen(t, replicatedOptions(simdisk.NewMem()))
	for range 100 {
		ctx, release := s.merges.lock.hold(t.Context())
		adopted := false // guarded by merging
		go func() {
			s.merges.lock.preempt()
			adopted = true
			s.merges.lock.Unlock()
		}()
		for <-ctx.Done(); s.merges.lock.adoptsNext.TryLock(); runtime.Gosched() {
			s.merges.lock.adoptsNext.Unlock()
		}
		release()
		_, release = s.merges.lock.hold(t.Context())
		passed := !adopted
		if release(); passed {
			t.Fatal("the merge has begun again before the adoption")
		}
	}
}

// adoptWhileWatching calls onLoad for each read that Adopt makes while gets wait.
func adoptWhileWatching(t *testing.T, onLoad func(s *Store, old *keydir.Keydir) *simdisk.Fault) (*Store, vfs.FS, error) {
	var s *Store
	var old *keydir.Keydir
	mem := simdisk.NewMem()
	s = mustOpen(t, replicatedOptions(simdisk.NewFaulty(mem, func(op simdisk.Op) *simdisk.Fault {
		if old != nil && s.visible.batches.Load()&1 == 1 && op.Kind == simdisk.OpRead && strings.Contains(op.Name, disk.StagingPrefix) {
			return onLoad(s, old)
		}
		return nil
	})))
	fillReplicated(t, s, 3, 0)
	in, err := receive(t, s, snapshot(t, 100))
	must(t, err)
	defer in.Abort()
	old = s.visible.keys
	err = s.Adopt(in, CheckpointInfo{Name: "snapshot"})
	old = nil
	return s, mem, err
}

func TestAdoptionNeedsNoMemoryForASecondKeydir(t *testing.T) {
	var once sync.Once
	got := make(chan error, 1)
	_, _, err := adoptWhileWatching(t, func(s *Store, old *keydir.Keydir) *simdisk.Fault {
		once.Do(func() {
			if old.Len() > 0 {
				t.Error("the old keys are in memory while the new ones are loaded")
			}
			go func() { _, err := s.Get([]byte("key3")); got <- err }()
			time.Sleep(10 * time.Millisecond) // the get probably begins meanwhile
		})
		return nil
	})
	must(t, err)
	if err := <-got; err != nil {
		t.Errorf("a get while the keys are loaded: %v", err)
	}
}

func TestAdoptionThatCannotLoadItsKeysDeniesNoKey(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		s, mem, err := adoptWhileWatching(t, func(*Store, *keydir.Keydir) *simdisk.Fault { return &simdisk.Fault{Err: syscall.EIO} })
		if !errors.Is(err, ErrCorrupt) || !errors.Is(s.Poisoned(), ErrCorrupt) {
			t.Errorf("Adopt returns %v, and Poisoned %v", err, s.Poisoned())
		}
		if _, err := s.Get([]byte("key3")); err == nil || errors.Is(err, ErrNotFound) {
			t.Errorf("a get returns %v", err)
		}
		must(t, s.Close())
		wantValue(t, mustOpen(t, replicatedOptions(mem)), "key3", "value 88")
	})
}

func TestUnreadableSnapshotLeavesTheStoreAsItIs(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		fs, bad := breakable(simdisk.NewMem(), simdisk.Fault{Err: syscall.EIO}, func(op simdisk.Op) bool { return op.Kind == simdisk.OpRead })
		s := mustOpen(t, replicatedOptions(fs))
		fillReplicated(t, s, 3, 0)
		in, err := receive(t, s, snapshot(t, 100))
		must(t, err)
		defer in.Abort()
		bad.Store(true)
		if err := s.Adopt(in, CheckpointInfo{Name: "snapshot"}); !errors.Is(err, ErrCorrupt) {
			t.Errorf("Adopt returns %v", err)
		}
		bad.Store(false)
		wantValue(t, s, "key3", "value 3")
	})
}

// TestSettingsAndCountsDoNotWaitForAnAdoption: a node needs them to pass commands on, and to tell its
// status. All other reads must wait, and never see a part of the keys.
func TestSettingsAndCountsDoNotWaitForAnAdoption(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		var s *Store
		var loading sync.Once
		var readers sync.WaitGroup
		onLoad := func() {
			if !s.Adopting() || s.InOrder() || s.Len() != 2 || s.Stats().Keys != 2 || s.CountKeys().Visible != 1 || s.KeyCounts().Databases[0].Keys != 1 {
				t.Errorf("during the adoption, the store counts %+v", s.CountKeys())
			}
			if saved := s.Checkpoints(); len(saved) > 0 || s.LastIndex() != 2 {
				t.Errorf("during the adoption, the log ends at %d, and the checkpoints are %v", s.LastIndex(), saved)
			}
			wantValue(t, s, string(keyspace.Users), "old users")
			wantNoValue(t, s, string(keyspace.Clock))
			for name, finds := range readersOf(s, []byte("key3")) {
				readers.Go(func() {
					if !finds() {
						t.Errorf("%s misses a key of the snapshot", name)
					}
				})
			}
			synctest.Wait()
		}
		o := replicatedOptions(simdisk.NewFaulty(simdisk.NewMem(), func(op simdisk.Op) *simdisk.Fault {
			if s != nil && s.visible.batches.Load()&1 == 1 && strings.Contains(op.Name, disk.StagingPrefix) {
				loading.Do(onLoad)
			}
			return nil
		}))
		o.Ordered, o.Scrub.Disabled = true, true
		s = mustOpen(t, o)
		commit(t, s, dataEntry(1, 1, 1, string(keyspace.Users), "old users"), dataEntry(2, 1, 1, "old", "v"))
		in, err := receive(t, s, snapshot(t, 100))
		must(t, err)
		must(t, s.Adopt(in, CheckpointInfo{Name: "snapshot"}))
		loading.Do(func() { t.Error("the adoption has read no file") })
		readers.Wait()
		wantNoValue(t, s, string(keyspace.Users))
	})
}

// readersOf returns each way to read a key, by name.
func readersOf(s *Store, key []byte) map[string]func() (found bool) {
	return map[string]func() bool{
		"Lookup": func() bool { _, found := s.Lookup(key); return found },
		"Pin": func() bool {
			p := s.Pin()
			defer p.Close()
			_, found := p.Lookup(key)
			return found
		},
		"At": func() bool {
			m, _ := s.At([][]byte{key})
			defer m.Close()
			_, found := m.Item(0)
			return found
		},
		"Scan": func() (found bool) {
			_ = s.Scan(key, func(_, _ []byte) error { found = true; return nil })
			return found
		},
		"Range": func() (found bool) {
			_ = s.Range(key, func(_, _ []byte) error { found = true; return nil })
			return found
		},
		"ScanKeys": func() (found bool) {
			s.ScanKeys(0, 1000, func(k []byte, _ Item) { found = found || string(k) == string(key) })
			return found
		},
	}
}
