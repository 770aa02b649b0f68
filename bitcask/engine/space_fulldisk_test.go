package engine

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// fillDisk overwrites a few keys until the disk is full, and returns what the store must hold then.
func fillDisk(t *testing.T, s *Store, valueBytes int) map[string]string {
	t.Helper()
	want := map[string]string{}
	for n := range 100_000 {
		key, value := fmt.Sprint("k", n%7), fmt.Sprintf("%d %s", n, strings.Repeat("w", valueBytes))
		err := s.Put([]byte(key), []byte(value))
		if errors.Is(err, ErrNoSpace) {
			return want
		}
		must(t, err)
		want[key] = value
	}
	t.Fatal("the disk never filled up")
	return nil
}

// someSealed writes enough for a few sealed segments, and lets the store take its reserve.
func someSealed(t *testing.T, s *Store) {
	t.Helper()
	for n := range 40 {
		must(t, s.Put(fmt.Append(nil, "k", n%7), make([]byte, 200)))
	}
	must(t, s.merges.buildHints(s.ctx))
	must(t, s.reserves.keep())
}

// TestMergeRunsOnAFullDisk: most of the data is dead, and only a merge can free its space. The
// merge uses the reserve, and then writes resume by themselves.
func TestMergeRunsOnAFullDisk(t *testing.T) {
	for name, merge := range bothMerges {
		t.Run(name, func(t *testing.T) {
			fs := simdisk.NewMem()
			s := mustOpen(t, tinyOptions(fs))
			want := fillUp(t, s, fs, 40_000)
			for round := range 8 {
				wantContents(t, s, want)
				select {
				case <-s.merges.wake: // a notification from before the disk was full
				default:
				}
				if err := s.Put([]byte("k0"), make([]byte, 400)); !errors.Is(err, ErrNoSpace) || len(s.merges.wake) == 0 || !s.Stats().DiskFull {
					t.Errorf("a write on the full disk: %v; background merges were told of it: %v, Stats: %v", err, len(s.merges.wake) > 0, s.Stats().DiskFull)
				}
				used := fs.Used() - s.reserves.logBytes
				must(t, merge(s))
				if left := fs.Used() - s.reserves.mergeBytes - s.reserves.logBytes; left > used/4 {
					t.Errorf("round %d: the merge left %d of %d bytes", round, left, used)
				}
				must(t, s.Put([]byte("k0"), []byte("there is room")))
				if st := s.Stats(); st.DiskFull || s.reserves.lent.Load() {
					t.Errorf("after the merge: disk full %v, reserve lent %v", st.DiskFull, s.reserves.lent.Load())
				}
				want = fillDisk(t, s, 200)
			}
			must(t, s.Close())
			wantContents(t, mustOpen(t, tinyOptions(fs)), want)
		})
	}
}

// TestFullDiskMergesAStoreWithALargeManifest: a store with thousands of segments has a large
// manifest. A merge writes a new manifest beside the old one, and needs room for both.
func TestFullDiskMergesAStoreWithALargeManifest(t *testing.T) {
	fs := simdisk.NewMem()
	s := mustOpen(t, tinyOptions(fs))
	c, err := s.Checkpoint()
	must(t, err)
	must(t, c.Save("large", make([]byte, 2*reserveSlack)))
	c.Release()
	fillUp(t, s, fs, 300_000)
	must(t, s.Merge(t.Context()))
	must(t, s.Put([]byte("k"), []byte("there is room")))
}

// TestFullDiskMergesAroundAnUnreadableSegment: the emptiest segment cannot be read. Merges of the
// others make room.
func TestFullDiskMergesAroundAnUnreadableSegment(t *testing.T) {
	for name, merge := range bothMerges {
		t.Run(name, func(t *testing.T) {
			mem := simdisk.NewMem()
			fs, bad := breakable(mem, simdisk.Fault{Err: syscall.EIO}, func(op simdisk.Op) bool {
				return op.Kind == simdisk.OpRead && op.Name == disk.SegmentName("db", 1)
			})
			s := mustOpen(t, tinyOptions(fs))
			want := fillUp(t, s, mem, 40_000)
			bad.Store(true)
			if err := merge(s); !errors.Is(err, syscall.EIO) || errors.Is(err, ErrNoSpace) {
				t.Errorf("merging on the full disk: %v", err)
			}
			bad.Store(false)
			must(t, s.Put([]byte("k0"), []byte("there is room")))
			want["k0"] = "there is room"
			wantContents(t, s, want)
		})
	}
}

// TestWritesDoNotEatTheReserve: the store refuses all writes while merges use the reserve, and
// afterwards until the reserve is whole again.
func TestWritesDoNotEatTheReserve(t *testing.T) {
	fs := simdisk.NewMem()
	s := mustOpen(t, tinyOptions(fs))
	someSealed(t, s)
	s.reserves.lend()
	fs.SetLimit(fs.Used() + s.reserves.mergeBytes/2)
	for range 2 {
		if err := s.Put([]byte("k"), []byte("v")); !errors.Is(err, ErrNoSpace) {
			t.Fatalf("a write while the reserve is lent: %v", err)
		}
		if s.reserves.users > 0 {
			s.reserves.endLoan() // there is no room for it
		}
	}
	fs.SetLimit(0)
	must(t, s.Put([]byte("k"), []byte("v")))
	if size, err := fileSize(fs, filepath.Join("db", reserveName)); err != nil || size != s.reserves.mergeBytes || size == 0 {
		t.Fatalf("the reserve has %d bytes, %v; should have %d", size, err, s.reserves.mergeBytes)
	}
}

// TestStoreOpensOnAFullDisk: a store was killed on a full disk, and its hints are gone. It opens
// and answers reads. It takes writes as soon as there is room.
func TestStoreOpensOnAFullDisk(t *testing.T) {
	for _, replicated := range []bool{false, true} {
		fs := simdisk.NewMem()
		o := tinyOptions(fs)
		o.Replicated = replicated
		s := mustOpen(t, o)
		write := func(n int) error {
			key, value := fmt.Sprint("k", n%7), fmt.Sprint(n, strings.Repeat("w", 200))
			if !replicated {
				return s.Put([]byte(key), []byte(value))
			}
			index, _ := s.Applied()
			return errors.Join(s.Append([]Entry{dataEntry(index+1, 1, 1, key, value)}), s.Commit(index+1))
		}
		for n := range 40 {
			must(t, write(n))
		}
		must(t, s.merges.buildHints(s.ctx))
		must(t, s.Merge(t.Context()))
		want := contents(t, s)
		fs = fs.KillClone()
		must(t, removeHints(fs))
		fs.SetLimit(1)
		o.FS = fs
		s = mustOpen(t, o)
		wantContents(t, s, want)
		if err := write(41); !errors.Is(err, ErrNoSpace) {
			t.Fatalf("a write on the full disk: %v", err)
		}
		fs.SetLimit(0)
		must(t, write(41))
		must(t, s.merges.buildHints(s.ctx))
		for _, seg := range s.visible.liveSegments() {
			if !seg.active.Load() && !seg.hinted.Load() {
				t.Errorf("segment %d has no hint although there is room", seg.ID)
			}
		}
	}
}

// TestNewStoreOnAFullDiskSaysSo: if the disk has a few megabytes left, the new store uses them.
func TestNewStoreOnAFullDiskSaysSo(t *testing.T) {
	fs := simdisk.NewMem()
	fs.SetLimit(1)
	if _, err := Open("db", tinyOptions(fs)); !errors.Is(err, ErrNoSpace) {
		t.Fatalf("Open gave %v", err)
	}
	fs.SetLimit(4 * mib) // less than a new store usually preallocates
	s := mustOpen(t, &Options{FS: fs, Logger: quiet})
	must(t, s.Put([]byte("k"), make([]byte, mib)))
}

// The disk is full when a snapshot has arrived, so the store refuses the snapshot. Before this was
// fixed, the store kept its files, and the leader immediately sent the next one.
func TestSnapshotThatFindsNoRoomTakesNone(t *testing.T) {
	mem := simdisk.NewMem()
	to := mustOpen(t, replicatedOptions(mem))
	fillReplicated(t, to, 10, 0)
	before := mem.Used()
	in, err := receive(t, to, snapshot(t, 400))
	must(t, err)
	mem.SetLimit(mem.Used())
	if err := to.Adopt(in, CheckpointInfo{Name: "snapshot"}); !errors.Is(err, ErrNoSpace) {
		t.Fatalf("adopted on a full disk: %v", err)
	}
	in.Abort()
	if used := mem.Used(); used > before {
		t.Errorf("the store takes %d bytes more than before", used-before)
	}
}

// TestFullDiskWithoutAReserveTakesTheRoomOfItsHints: merges use the space of the hints, because the
// store can make hints again later.
func TestFullDiskWithoutAReserveTakesTheRoomOfItsHints(t *testing.T) {
	fs := simdisk.NewMem()
	o := tinyOptions(fs)
	o.SegmentBytes, o.Merge.Disabled = 64<<10, true
	s := mustOpen(t, o)
	var err error
	for n := 0; err == nil; n++ {
		if err = s.Put(fmt.Append(nil, "key ", n%500), nil); n == 5000 {
			must(t, errors.Join(s.merges.buildHints(s.ctx), s.reserves.resize(reserveName, 0))) // as after a power loss
			fs.SetLimit(fs.Used())
		}
	}
	fs.SetLimit(fs.Used()) // no sector is left
	must(t, s.Merge(t.Context()))
	must(t, s.Put([]byte("key 0"), []byte("there is room")))
	if s.Len() != 500 {
		t.Errorf("%d keys are left of 500", s.Len())
	}
}

// fillReplicatedDisk overwrites seven keys until the disk is full, and returns the last entry's
// index.
func fillReplicatedDisk(t *testing.T, s *Store, index uint64) uint64 {
	t.Helper()
	for s.Fullness() == HasRoom {
		index++
		must(t, s.Append([]Entry{dataEntry(index, 1, 1, fmt.Sprint("k", index%7), strings.Repeat("w", 200))}))
		must(t, s.Commit(index))
	}
	return index
}

// TestFullDiskRecoversAlthoughASnapshotHoldsItsFiles: a node always has a snapshot. Before this was
// fixed, the snapshot kept the segments that merges had replaced, so merges used up the reserve and
// freed nothing.
func TestFullDiskRecoversAlthoughASnapshotHoldsItsFiles(t *testing.T) {
	mem := simdisk.NewMem()
	s := mustOpen(t, replicatedOptions(mem))
	fillReplicated(t, s, 200, 0)
	must(t, s.merges.buildHints(s.ctx))
	must(t, s.reserves.keep())
	mem.SetLimit(mem.Used() + 40_000)
	index := fillReplicatedDisk(t, s, 200)
	mem.SetLimit(mem.Used()) // no sector is left
	must(t, saveCheckpoint(s, 1))
	s.ForgetBefore(index + 1)
	for range 3 {
		must(t, s.merges.maintainOnce())
		if s.Fullness() != HasRoom {
			t.Fatal("merges made no room")
		}
		index++
		commit(t, s, dataEntry(index, 1, 1, "there", "is room"))
		index = fillReplicatedDisk(t, s, index)
		s.ForgetBefore(index + 1)
	}
	if c := s.Checkpoints(); len(c) != 1 || !c[0].Emptied {
		t.Errorf("the snapshot is %+v, should be emptied", c)
	}
	if _, err := s.OpenCheckpoint("1"); !errors.Is(err, ErrNotFound) {
		t.Errorf("a follower is given an emptied snapshot: %v", err)
	}
	must(t, s.merges.maintainOnce())
	must(t, s.Close())
	s = mustOpen(t, replicatedOptions(mem))
	must(t, saveCheckpoint(s, 2))
	c, err := s.OpenCheckpoint("2")
	must(t, err)
	c.Release()
}

// TestDeletesOnAFullDiskLeaveRoomForElections: a new leader has to store an entry before it can
// answer reads.
func TestDeletesOnAFullDiskLeaveRoomForElections(t *testing.T) {
	mem := simdisk.NewMem()
	o := replicatedOptions(mem)
	o.SegmentBytes, o.MaxValueBytes = mib, 1000
	s := mustOpen(t, o)
	mem.SetLimit(mem.Used() + 40_000)
	index := fillReplicatedDisk(t, s, 0)
	mem.SetLimit(mem.Used()) // no sector is left
	for s.Fullness() == RoomForDeletes {
		index++
		commit(t, s, dataEntry(index, 1, 1, "k", ""))
	}
	if s.reserves.logBytes < electionBytes/2 {
		t.Errorf("deletes have left %d of %d bytes", s.reserves.logBytes, electionBytes)
	}
}

// TestWritesGoOnBetweenTheMergesOfAFullDisk: writes need not wait until all garbage is gone.
func TestWritesGoOnBetweenTheMergesOfAFullDisk(t *testing.T) {
	fs := simdisk.NewMem()
	s := mustOpen(t, tinyOptions(fs))
	fillUp(t, s, fs, 100_000)
	more, err := s.merges.maintainNext()
	must(t, err)
	must(t, s.Put([]byte("k"), []byte("there is room")))
	if st := s.Stats(); !more || st.Merges != 1 || st.DeadBytes < 50_000 {
		t.Errorf("writes go on after %d merges, with %d bytes to merge", st.Merges, st.DeadBytes)
	}
}

// TestFullDiskMergesNothingThatGrows: a merge adds a version to each record. If the records are
// tiny, the output can be larger than the input.
func TestFullDiskMergesNothingThatGrows(t *testing.T) {
	o := tinyOptions(simdisk.NewMem())
	o.SegmentBytes = 64 << 10
	s := mustOpen(t, o)
	var b Batch
	for n := range 5000 { // one in eight is overwritten
		must(t, b.Put(fmt.Appendf(nil, "%08d", n-n%8/7), []byte("1234"), 0))
		if b.Len() == 1000 {
			must(t, s.Write(&b))
			b.Reset(0, 0)
		}
	}
	must(t, s.merges.buildHints(s.ctx))
	before := s.Stats().DiskBytes
	s.health.full.Store(true)
	if haste := s.merges.haste(); haste != maxMergeHaste {
		t.Errorf("on a full disk merges are in haste %g", haste)
	}
	must(t, s.merges.maintainOnce())
	if after := s.Stats().DiskBytes; after > before {
		t.Errorf("merges that should make room took %d bytes", after-before)
	}
}

// TestFullDiskRecoversAfterAKillDuringItsMerge: the store is killed while a merge uses the reserve.
// Before this was fixed, writes took the space of the reserve after the restart, and no merge could
// run any more.
func TestFullDiskRecoversAfterAKillDuringItsMerge(t *testing.T) {
	fs := simdisk.NewMem()
	s := mustOpen(t, tinyOptions(fs))
	fillUp(t, s, fs, 40_000)
	s.reserves.lend()
	killed := fs.KillClone()
	killed.SetLimit(fs.Used() + s.reserves.mergeBytes)
	s.reserves.endLoan()
	s = mustOpen(t, tinyOptions(killed))
	if !s.Stats().DiskFull {
		t.Error("after the restart Stats does not say that the disk is full")
	}
	fillDisk(t, s, 200) // writes must leave the reserve alone
	must(t, s.merges.maintainOnce())
	must(t, s.Put([]byte("k"), []byte("there is room")))
}

// TestEntryThatArrivesBeforeTheMergeOfItsSegmentStays: on a full disk, the store may choose the
// active segment for a merge. An entry can arrive before the store seals that segment.
func TestEntryThatArrivesBeforeTheMergeOfItsSegmentStays(t *testing.T) {
	s := mustOpen(t, replicatedOptions(simdisk.NewMem()))
	must(t, s.Append([]Entry{dataEntry(1, 1, 1, "k", "old"), dataEntry(2, 1, 1, "k", "new")}))
	must(t, s.Commit(2))
	s.ForgetBefore(3)
	chosen := s.merges.emptiest(worthOnFullDisk)
	must(t, s.Append([]Entry{dataEntry(3, 1, 1, "late", "v")}))
	must(t, s.merges.mergeAlone(t.Context(), chosen))
	if _, err := s.Entry(3); err != nil {
		t.Fatalf("the merge took an entry that was not committed: %v", err)
	}
	must(t, s.Commit(3))
	wantValue(t, s, "late", "v")
}

// fillUp fills the disk with a store whose data is mostly dead. It returns the live contents.
func fillUp(t *testing.T, s *Store, disk *simdisk.Mem, room int64) map[string]string {
	t.Helper()
	someSealed(t, s)
	disk.SetLimit(disk.Used() + room)
	want := fillDisk(t, s, 200)
	disk.SetLimit(disk.Used())
	return want
}

// bothMerges are the two ways to start a merge.
var bothMerges = map[string]func(s *Store) error{
	"asked for":         func(s *Store) error { return s.Merge(context.Background()) },
	"in the background": func(s *Store) error { return s.merges.maintainOnce() },
}
