package propose

// On full disks, users must still be able to delete keys, and holders should keep their locks. But
// these writes need room in the log too, which they take from its reserve. Renewals free nothing,
// so they must never use up the room that deletions need.
//
// Full disks therefore refuse growth at once. As the reserve shrinks, they refuse renewals first,
// then deletions, and at last the empty entries that reads of expired keys need.

import (
	"github.com/raftcask/raftcask/bitcask"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/txenv"
)

// fitsDisks reports whether the disks have room for the entry of the evaluated operation.
func (tx *Tx) fitsDisks(entryBytes int) bool {
	switch {
	case tx.full == bitcask.Full:
		return tx.err == nil && tx.freesAll()
	case tx.full == bitcask.HasRoom, tx.err != nil:
		return true
	case tx.grows, tx.entry.bytes() > entryBytes:
		return false
	case tx.usesReserve:
		return tx.keepsHolders() && tx.reserveUse() == bitcask.ReserveAmple
	}
	return true
}

func (tx *Tx) reserveUse() bitcask.ReserveUse {
	if engine, ok := tx.engine().(interface{ ReserveUse() bitcask.ReserveUse }); ok {
		return engine.ReserveUse()
	}
	return bitcask.ReserveAmple
}

func (l *leading) AsRenewal(write func()) {
	grows := l.grows
	write()
	if l.full == bitcask.RoomForDeletes {
		l.grows = grows
		l.usesReserve = true
	}
}

// savesEntry reports whether a client's write counts as a read if it has changed nothing. Otherwise
// polls of empty queues, and renewals of leases or of lost locks, would use up the reserve.
func (tx *Tx) savesEntry() bool {
	return tx.full == bitcask.RoomForDeletes && tx.attempted && !tx.grows
}

// keepsExpired reports whether expired keys only count as missing, for lack of room to delete them.
func (tx *Tx) keepsExpired() bool { return tx.full == bitcask.Full && !tx.entry.clears }

// hideExpired takes the place of the deletion of an expired key; see hides.
func (tx *Tx) hideExpired(key []byte, expireAt int64) {
	switch {
	case keyspace.IsFieldTimer(key): // the fields may have expired later than their timer
		tx.hidExpired = true
	case !keyspace.IsReceipt(keyString(key)):
		tx.hides(expireAt)
	}
}

// needsOnlyTime reports whether the operation is a read on full disks that needs an empty entry, to
// advance the time in the log.
func (tx *Tx) needsOnlyTime() bool {
	env := txenv.Find(tx)
	hid := tx.keepsExpired() && env.OnlyReads && tx.hidExpired
	needsTime := hid || env.LogsTime
	return needsTime && len(tx.overlay.undo) == 0
}
