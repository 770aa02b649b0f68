package propose

// These tests use one concern of a Tx alone: without a store, a proposer or the other concerns.

import (
	"errors"
	"testing"
	"time"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/sys/headroom"
)

// fakeIndex is an index of a given size, to which each operation adds the same.
type fakeIndex struct {
	limit, used, adds, garbage int64
	measurements               int
}

func (f *fakeIndex) Limit() int64 { return f.limit }

func (f *fakeIndex) Used() int64 {
	f.measurements++
	return f.used
}

func (f *fakeIndex) growth() growth              { return growth{bytes: f.adds, records: f.adds} }
func (f *fakeIndex) pendingBytes() int64         { return f.adds }
func (f *fakeIndex) clearPending() bool          { return false }
func (f *fakeIndex) flushPending() bool          { return false }
func (f *fakeIndex) hasGarbage(bytes int64) bool { return f.garbage >= bytes }
func (f *fakeIndex) historyBytes() int64         { return 0 }

func (f *fakeIndex) newLimit(account *memoryAccount) *memoryLimit {
	return new(newMemoryLimit(f, f, account, new(lowWater)))
}

func TestMemoryLimitAloneRanksOperations(t *testing.T) {
	const (
		limit       = 8 << 20
		secondLimit = limit + limit/marginShare
	)
	insert := memoryDemand{fromClient: true, addsData: true}
	ranked := func(rank headroom.Rank) memoryDemand {
		return memoryDemand{fromClient: true, addsData: true, rank: rank}
	}
	for _, c := range []struct {
		name   string
		index  fakeIndex
		demand memoryDemand
		want   error
	}{
		{"a new key below the limit", fakeIndex{used: limit - 1, adds: 100}, insert, nil},
		{"a new key at the limit", fakeIndex{used: limit, adds: 100}, insert, ErrNoMemory},
		{"a new key beside much garbage", fakeIndex{used: limit, adds: 100, garbage: backlogBytes}, insert, errAwaitsRoom},
		{"an overwrite far above the limit", fakeIndex{used: 2 * limit}, insert, nil},
		{"a tolerated command at the limit", fakeIndex{used: limit, adds: 100}, ranked(headroom.Tolerated), nil},
		{"a tolerated command at the second limit", fakeIndex{used: secondLimit, adds: 100}, ranked(headroom.Tolerated), ErrNoMemory},
		{"a consumer at the second limit", fakeIndex{used: secondLimit, adds: 100}, ranked(headroom.Consumer), nil},
		{"the leader's own cleanup far above the limit", fakeIndex{used: 2 * limit, adds: 100}, memoryDemand{}, nil},
	} {
		c.index.limit = limit
		if err := c.index.newLimit(new(memoryAccount)).take(c.demand); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, err, c.want)
		}
	}
}

func TestMemoryLimitAloneChargesEachOperationOnce(t *testing.T) {
	index, account := &fakeIndex{limit: 1 << 30, adds: 100}, new(memoryAccount)
	insert := memoryDemand{mostBytes: 100, fromClient: true, addsData: true}
	must(t, index.newLimit(account).take(insert)) // it measures, and gets credit

	nextEntry := index.newLimit(account)
	must(t, nextEntry.take(insert))
	must(t, nextEntry.take(insert))
	if account.credit != maxCredit-100 || index.measurements != 1 {
		t.Errorf("credit %d after %d measurements, want %d after 1", account.credit, index.measurements, maxCredit-100)
	}

	index.limit, index.used = 1<<20, 1<<20
	if err := index.newLimit(account).take(insert); !errors.Is(err, ErrNoMemory) {
		t.Errorf("the credit of a higher limit has let a key in: %v", err)
	}
}

// fakeFacts says the same of each entry.
type fakeFacts struct {
	flushesAll, stealsLock bool
	reserve                engine.ReserveUse
}

func (f fakeFacts) freesAll() bool                { return f.flushesAll }
func (f fakeFacts) keepsHolders() bool            { return !f.stealsLock }
func (f fakeFacts) reserveUse() engine.ReserveUse { return f.reserve }

func TestDiskSpaceAloneKeepsTheReserveForDeletions(t *testing.T) {
	deletes := func(*diskSpace) {}
	adds := (*diskSpace).noteGrowth
	renews := func(d *diskSpace) { d.asRenewal(d.noteGrowth) }
	renewsAndAdds := func(d *diskSpace) {
		renews(d)
		adds(d)
	}
	ample, low := fakeFacts{reserve: engine.ReserveAmple}, fakeFacts{reserve: engine.ReserveLow}
	for _, c := range []struct {
		name     string
		fullness engine.Fullness
		op       func(*diskSpace)
		facts    fakeFacts
		accepted bool
	}{
		{"a new value on disks with room", engine.HasRoom, adds, ample, true},
		{"a new value in the reserve", engine.RoomForDeletes, adds, ample, false},
		{"a deletion late in the reserve", engine.RoomForDeletes, deletes, low, true},
		{"a renewal early in the reserve", engine.RoomForDeletes, renews, ample, true},
		{"a renewal late in the reserve", engine.RoomForDeletes, renews, low, false},
		{"a new value after a renewal", engine.RoomForDeletes, renewsAndAdds, ample, false},
		{"a new holder of a lock", engine.RoomForDeletes, renews, fakeFacts{stealsLock: true}, false},
		{"a deletion on full disks", engine.Full, deletes, low, false},
		{"FLUSHALL on full disks", engine.Full, deletes, fakeFacts{flushesAll: true}, true},
	} {
		d := diskSpace{fullness: c.fullness}
		c.op(&d)
		if got := d.accepts(false, false, c.facts); got != c.accepted {
			t.Errorf("%s: accepted is %t", c.name, got)
		}
	}
}

func TestLongRoleAloneHoldsUpWhatTheCommandHasRead(t *testing.T) {
	lockOfKey := locks{"lock": {Meta: command.Meta{ExpireAt: 1000}, holder: []byte("me"), original: true}}
	for _, c := range []struct {
		name     string
		effect   effect
		flushes  bool
		admitted bool
	}{
		{name: "another key", effect: effect{key: "other"}, admitted: true},
		{name: "a key that it has read", effect: effect{key: "read"}},
		{name: "a flush", effect: effect{key: "other"}, flushes: true},
		{name: "a renewal of its lock", effect: effect{key: "lock", value: []byte("me"), expireAt: 2000}, admitted: true},
		{name: "a new holder of its lock", effect: effect{key: "lock", value: []byte("you"), expireAt: 2000}},
	} {
		l := &long{frozen: newFrozen(), spared: new(sparedLeases), id: 1}
		l.freeze([]byte("read"))
		l.freezeTo([]byte("lock"), depthValue)
		w := writes{overlay: newOverlay(0), entry: &entry{seq: 1}, flushes: c.flushes, locks: lockOfKey}
		w.overlay.set(w.entry, c.effect)
		role := longRole{other: l}
		if got := role.admit(w); got != c.admitted || role.needsAdmission() == got {
			t.Errorf("%s: admitted is %t, and it needs admission again: %t", c.name, got, role.needsAdmission())
		}
	}
}

func TestAttemptAloneGetsLongerBesideALongCommand(t *testing.T) {
	began := time.Now()
	for _, busy := range []bool{false, true} {
		var a attempt
		a.isOver(began, busy)
		if over := a.isOver(began.Add(2*attemptTime), busy); over == busy {
			t.Errorf("beside a long command: %t; over after twice its time: %t", busy, over)
		}
	}
}

func TestOperationThatMustBeginAnEntryLeavesNothingInAnother(t *testing.T) {
	first := func(tx *Tx, _ int) {
		tx.op.beginsEntry = true
		tx.set(effect{key: "first"})
	}
	tx := &Tx{overlay: newOverlay(0), entry: new(entry)}
	if result := tx.evaluate(first, 0, false, 1<<20); result != (opResult{}) {
		t.Fatalf("in an empty entry: %+v", result)
	}
	if result := tx.evaluate(first, 1, false, 1<<20); result != (opResult{nextEntry: true}) || len(tx.entry.effects) != 1 {
		t.Errorf("behind another operation: %+v, and the entry has %d effects", result, len(tx.entry.effects))
	}
}
