package propose

// On full disks, users must still be able to delete keys, and holders should keep their locks. But
// these writes need room in the log too. They take it from the reserve, which is space that each
// node has allocated in advance. diskSpace keeps these invariants:
//
//   - Once a write needs the reserve, no operation that adds data is accepted.
//   - Renewals free nothing, so they get only the first half of the reserve. They never use up the
//     room that deletions need.
//   - When the room for deletions is gone too, only a FLUSHALL is accepted. The rest of the reserve
//     is for elections, and for the empty entries that reads of expired keys need.
//
// Empty entries get half of the room for elections. The voters report how much of the reserve they
// have used, because a budget in the leader's memory would begin anew with each election.

import (
	"strings"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// diskSpace decides whether the disks have room for an operation. Its zero value accepts all.
type diskSpace struct {
	// fullness is the state of the disks when the entry was begun.
	fullness engine.Fullness
	op       diskDemand
}

// diskDemand is what the present operation needs of the disks.
type diskDemand struct {
	// grows says that the operation adds data.
	grows bool
	// renews says that it needs the part of the reserve that renewals may use.
	renews bool
	// openRenewals counts the calls of asRenewal that have not ended.
	openRenewals int
}

// diskFacts answers the questions that cost a look at the entry or the engine. diskSpace asks them
// only on full disks.
type diskFacts interface {
	// freesAll reports whether the entry is small, and deletes all keys.
	freesAll() bool
	// keepsHolders reports whether each write that may be a renewal has turned out to be one.
	keepsHolders() bool
	reserveUse() engine.ReserveUse
}

func (d *diskSpace) beginOp() { d.op = diskDemand{} }

// The three states of the disks: they take all, or only deletions and renewals, or almost nothing.

func (d *diskSpace) hasRoom() bool     { return d.fullness == engine.HasRoom }
func (d *diskSpace) usesReserve() bool { return d.fullness == engine.RoomForDeletes }
func (d *diskSpace) isFull() bool      { return d.fullness == engine.Full }

// grows reports whether the operation adds data.
func (d *diskSpace) grows() bool { return d.op.grows }

// noteGrowth records a write that adds data, unless the write is a part of a renewal.
func (d *diskSpace) noteGrowth() {
	if d.op.openRenewals == 0 {
		d.op.grows = true
	}
}

// noteRenewal records a write that only the part of the reserve for renewals may take.
func (d *diskSpace) noteRenewal() { d.op.renews = true }

// asRenewal calls write. While the reserve is in use, what write adds counts as a renewal.
func (d *diskSpace) asRenewal(write func()) {
	if !d.usesReserve() {
		write()
		return
	}
	d.noteRenewal()
	d.op.openRenewals++
	defer func() { d.op.openRenewals-- }()
	write()
}

// accepts reports whether the disks have room for the operation that has just run. failed says that
// it leaves no effect, and oversized that its entry is larger than an ordinary one.
func (d *diskSpace) accepts(failed, oversized bool, facts diskFacts) bool {
	switch {
	case d.isFull():
		return !failed && facts.freesAll()
	case d.hasRoom(), failed:
		return true
	case d.op.grows, oversized:
		return false
	case d.op.renews:
		return facts.keepsHolders() && facts.reserveUse() == engine.ReserveAmple
	}
	return true
}

// refusesAnyway reports whether the disks refuse a client's write even if it has changed nothing.
// Any other such write counts as a read. So polls of empty queues, and renewals of leases or of lost
// locks, take nothing from the reserve.
func (d *diskSpace) refusesAnyway() bool { return d.isFull() || (d.usesReserve() && d.op.grows) }

// entryFacts is a Tx as diskFacts.
type entryFacts Tx

func (f *entryFacts) keepsHolders() bool            { return f.op.locks.keepHolders(f.overlay) }
func (f *entryFacts) reserveUse() engine.ReserveUse { return (*Tx)(f).reserveUse() }

// freesAll also requires that the store has keys. Such an entry may use the room that is kept for
// elections, because merges can then free the whole disk.
func (f *entryFacts) freesAll() bool {
	const small = 64 << 10
	e := f.entry
	if !e.clears || e.bytes() > small {
		return false
	}
	receipts, added := (*Tx)(f).receiptsIn()
	keepsOnlySettings := len(e.effects)-receipts-codeIn(e) <= len(keyspace.Settings)
	return keepsOnlySettings && f.store.Len() > len(e.effects)-added
}

// codeIn counts the records of scripts and functions in an entry.
func codeIn(e *entry) (n int) {
	for i := range e.effects {
		if strings.HasPrefix(e.effects[i].key, keyspace.CodePrefix) {
			n++
		}
	}
	return n
}

func (tx *Tx) reserveUse() engine.ReserveUse { return tx.engine().ReserveUse() }

func (l *leading) AsRenewal(write func()) { l.disks.asRenewal(write) }

// keepsExpired reports whether expired keys only count as missing, for lack of room to delete them.
func (tx *Tx) keepsExpired() bool { return tx.disks.isFull() && !tx.entry.clears }

// hideExpired takes the place of the deletion of an expired key; see hides.
func (tx *Tx) hideExpired(key []byte, expireAt int64) {
	switch {
	case keyspace.IsFieldTimer(key): // the fields may have expired later than their timer
		tx.op.hidExpired = true
	case !keyspace.IsReceipt(keyString(key)):
		tx.hides(expireAt)
	}
}

// needsOnlyTime reports whether the operation is a read on full disks that needs an empty entry, to
// advance the time in the log.
func (tx *Tx) needsOnlyTime() bool {
	env := tx.Env()
	hid := tx.keepsExpired() && env.OnlyReads && tx.op.hidExpired
	needsTime := hid || env.LogsTime
	return needsTime && len(tx.overlay.undo) == 0
}
