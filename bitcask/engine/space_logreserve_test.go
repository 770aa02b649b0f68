package engine

import (
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// TestLogLeavesMergesTheirRoomOnAFullDisk: before this was fixed, each new entry of a replica took
// some of the room that a merge was using, and the leader was wrongly told that the disk was not
// full.
func TestLogLeavesMergesTheirRoomOnAFullDisk(t *testing.T) {
	mem := simdisk.NewMem()
	o := replicatedOptions(mem)
	o.SegmentBytes = mib
	s := mustOpen(t, o)
	fillReplicated(t, s, 200, 0)
	must(t, s.seal(s.visible.liveSegments()))
	must(t, s.reserves.keep())
	limit := mem.Used()
	mem.SetLimit(limit)
	s.reserves.lend()
	room := limit - mem.Used()
	for index := uint64(201); index <= 1200; index++ {
		must(t, s.Append([]Entry{dataEntry(index, 1, 1, "k", "v")}))
	}
	if left := limit - mem.Used(); left < room {
		t.Errorf("the log took %d of %d bytes", room-left, room)
	}
	if s.Fullness() == HasRoom {
		t.Error("the disk does not count as full")
	}
	killed := mem.KillClone()
	killed.SetLimit(limit)
	must(t, s.Close())
	s = mustOpen(t, replicatedOptions(killed))
	if left := limit - killed.Used(); left < room {
		t.Errorf("after a restart the log took %d of %d bytes", room-left, room)
	}
	must(t, s.Close())
}

// TestNearlyFullDiskWithoutALogReserveTakesDeletes: a store of an earlier version has no reserve
// for its log. Before this was fixed, such a store refused deletes for ever if there was no room
// for a whole reserve.
func TestNearlyFullDiskWithoutALogReserveTakesDeletes(t *testing.T) {
	mem := simdisk.NewMem()
	s := mustOpen(t, replicatedOptions(mem))
	must(t, s.Close())
	must(t, mem.Remove(filepath.Join("db", logReserveName)))
	mem.SetLimit(mem.Used() + 4*mib)
	s = mustOpen(t, replicatedOptions(mem))
	if got := s.Fullness(); got != RoomForDeletes {
		t.Errorf("with 4 MiB left, the disk is %d", got)
	}
	mem.SetLimit(0)
	if got := s.Fullness(); got != HasRoom {
		t.Errorf("with enough room, the disk is %d", got)
	}
	must(t, s.Close())
	used, o := mem.Used(), replicatedOptions(mem)
	o.MaxValueBytes = mib
	s = mustOpen(t, o)
	if freed := used - mem.Used(); freed < 7*mib {
		t.Errorf("with a lower limit for values, there are %d bytes more", freed)
	}
	must(t, s.Close())
}

// TestNewLeaderReplacesEntriesOnAFullDisk: before this was fixed, a follower that had an
// uncommitted entry of a deposed leader found no room for the entries of the next leader.
func TestNewLeaderReplacesEntriesOnAFullDisk(t *testing.T) {
	mem := simdisk.NewMem()
	s := mustOpen(t, replicatedOptions(mem))
	fillReplicated(t, s, 20, 1)
	mem.SetLimit(mem.Used())
	must(t, s.TruncateAfter(20))
	must(t, s.Append([]Entry{dataEntry(21, 2, 2, "k", "v")}))
	must(t, s.Close())
}

// TestLogOfALargeStoreGoesOnOnAFullDisk: each new segment needs room for a new manifest, which is
// large.
func TestLogOfALargeStoreGoesOnOnAFullDisk(t *testing.T) {
	mem := simdisk.NewMem()
	s := mustOpen(t, replicatedOptions(mem))
	fillReplicated(t, s, 20, 0)
	c, err := s.Checkpoint()
	must(t, err)
	must(t, c.Save("large", make([]byte, 4*reserveSlack)))
	c.Release()
	mem.SetLimit(mem.Used())
	for index := uint64(21); index <= 100; index++ {
		must(t, s.Append([]Entry{dataEntry(index, 1, 1, "k", strconv.Itoa(1e9))}))
		mem.SetLimit(mem.Used()) // other programs take what is left
	}
	must(t, s.Close())
}

// TestEntryThatTheLogHasIsRefusedOnAFullDisk: before this was fixed, the store said that it had
// stored a second entry with the same index, but it had not.
func TestEntryThatTheLogHasIsRefusedOnAFullDisk(t *testing.T) {
	s := mustOpen(t, replicatedOptions(simdisk.NewMem()))
	fillReplicated(t, s, 20, 1)
	s.reserves.lend()
	if err := s.Append([]Entry{dataEntry(21, 2, 2, "k", "another")}); err == nil {
		t.Error("a second entry 21 is stored")
	}
	s.reserves.endLoan()
	must(t, s.Close())
}

// TestMergeThatFindsNoRoomUsesTheReserve: a leader asks for the store's Fullness before each write.
// Before this was fixed, that cleared s.health.full, which a merge had set when it found no room.
// So the merge started again and again without the reserve.
func TestMergeThatFindsNoRoomUsesTheReserve(t *testing.T) {
	mem := simdisk.NewMem()
	s := mustOpen(t, replicatedOptions(mem))
	fillReplicated(t, s, 200, 0)
	s.ForgetBefore(201)
	must(t, s.merges.buildHints(s.ctx))
	must(t, s.reserves.keep())
	mem.SetLimit(mem.Used())
	for range 10 {
		_, err := s.merges.maintainNext()
		must(t, err)
		s.Fullness()
	}
	if s.Stats().Merges == 0 {
		t.Error("nothing was merged")
	}
	must(t, s.Close())
}

// TestFullDiskMergesWhenDeletesHaveUsedUpTheirRoom: before this was fixed, the deletes of expired
// keys used up the log's reserve before any segment was worth a merge. Then there were neither
// deletes nor merges, and the disk stayed full for ever.
func TestFullDiskMergesWhenDeletesHaveUsedUpTheirRoom(t *testing.T) {
	const keys = 10_000
	mem := simdisk.NewMem()
	o := replicatedOptions(mem)
	o.SegmentBytes, o.MaxValueBytes = mib, 4096
	s := mustOpen(t, o)
	index := uint64(0)
	put := func(key int, value string) {
		index++
		commit(t, s, dataEntry(index, 1, 1, strconv.Itoa(key), value))
	}
	for key := range keys {
		put(key, strings.Repeat("v", 4000))
	}
	for key := 0; key < keys; key += 20 {
		put(key, "") // now a twentieth of each segment is dead
	}
	s.ForgetBefore(index + 1)
	must(t, s.merges.maintainOnce())
	mem.SetLimit(mem.Used())
	for s.Fullness() != Full {
		put(int(index), strings.Repeat("v", 4000)) // uses up the reserve, and adds no dead bytes
	}
	err := s.merges.maintainOnce() // there may be no room for hints
	if s.Fullness() == Full {
		t.Errorf("deletes are still refused after %d merges; error %v", s.Stats().Merges, err)
	}
	must(t, s.Close())
}

func TestQuotaThatRefusesAllocatedSpaceStopsNoNode(t *testing.T) {
	for _, errno := range []error{syscall.EDQUOT, syscall.ENOSPC} {
		mem := simdisk.NewMem()
		var limit int64
		fs, atLimit := breakable(mem, simdisk.Fault{Err: errno}, func(op simdisk.Op) bool {
			changes := op.Kind == simdisk.OpWrite || op.Kind == simdisk.OpTruncate
			return changes && strings.HasSuffix(op.Name, ".seg") && mem.Used() >= limit
		})
		o := replicatedOptions(fs)
		o.SegmentBytes = mib
		s := mustOpen(t, o)
		commit(t, s, dataEntry(1, 1, 1, "k", "old"))
		must(t, s.reserves.keep())
		s.stop() // so that nothing takes the freed room back
		limit = mem.Used()
		atLimit.Store(true)
		commit(t, s, dataEntry(2, 1, 1, "k", "new"))
		wantValue(t, s, "k", "new")
		atLimit.Store(false)
	}
}

// Reads of expired keys need these entries.
func TestLogWithoutARunwayKeepsRoomForEmptyEntries(t *testing.T) {
	mem := simdisk.NewMem()
	o := replicatedOptions(mem)
	o.SegmentBytes = 16 * mib
	s := mustOpen(t, o)
	must(t, s.reserves.resize(logReserveName, electionBytes))
	must(t, s.appender.cut(s.appender.active.Size.Load()))
	s.reserves.logBytes, s.appender.allocated, s.appender.runway.bytes = electionBytes, s.appender.active.Size.Load(), 0
	s.reserves.block()
	s.reserves.runwayShort.Store(true)
	entries := uint64(0)
	for mem.SetLimit(mem.Used()); s.Fullness() == Full && s.ReserveUse() == ReserveLow; entries++ {
		mem.SetLimit(mem.Used()) // another program takes all free space
		must(t, s.Append([]Entry{dataEntry(entries+1, 1, 1, "k", "")}))
	}
	if entries < 3000 || !s.reserves.logAbove(electionBytes/3) {
		t.Errorf("after %d entries, %d bytes are left for elections", entries, s.reserves.logBytes)
	}
	t.Logf("%d entries", entries)
	mem.SetLimit(0)
	must(t, s.Close())
}
