package propose

// This file decides which operations full disks accept. As the log's reserve shrinks, they refuse
// renewals first, then deletions, and at last the empty entries that reads of expired keys need.

import (
	"bytes"

	"github.com/raftcask/raftcask/bitcask"
	"github.com/raftcask/raftcask/command"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/txenv"
)

// prolongation is what an operation does to locks while the disks are full.
type prolongation struct {
	noted bool // the operation needs the room for renewals
	// holders has the earlier values of the small, expiring strings that the operation has put.
	holders map[string][]byte
}

// fitsDisks reports whether the disks have room for the entry of the evaluated operation.
func (tx *Tx) fitsDisks(entryBytes int) bool {
	switch {
	case tx.full == bitcask.Full:
		return tx.err == nil && tx.freesAll()
	case tx.full == bitcask.HasRoom, tx.err != nil:
		return true
	case tx.grows, tx.entry.bytes() > entryBytes:
		return false
	case tx.prolongs.noted:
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

// noteLock is called before a put replaces a record. It reports whether the put may be a part of a
// renewal on full disks. Only the end of the operation shows that: a script may SET, then PEXPIRE.
func (tx *Tx) noteLock(key []byte, old command.Meta) bool {
	if tx.full != bitcask.RoomForDeletes || tx.entry.clears || !isClientKey(keyString(key)) {
		return false
	}
	p := &tx.prolongs
	if _, known := p.holders[string(key)]; known {
		return true
	}
	expires := old.ExpireAt != 0 || tx.renews
	if !expires || old.Kind != keyspace.String || old.ValueLen > maxLockBytes {
		return false
	}
	holder, _, _, err := tx.Get(key)
	if err != nil {
		return false
	}
	if p.holders == nil {
		p.holders = map[string][]byte{}
	}
	p.holders[string(key)], p.noted = holder, true
	return true
}

// keepsHolders reports whether each key of noteLock still has its value and an expiry, or is gone.
// The expiry may be earlier than before, because libraries renew with any time to live.
func (tx *Tx) keepsHolders() bool {
	for key, holder := range tx.prolongs.holders {
		e, _, _ := tx.overlay.find([]byte(key))
		if e != nil && !e.deleted && (e.expireAt == 0 || !bytes.Equal(e.value, holder)) {
			return false
		}
	}
	return true
}

func (l *leading) AsRenewal(write func()) {
	grows := l.grows
	write()
	if l.full == bitcask.RoomForDeletes {
		l.grows, l.prolongs.noted = grows, true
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
	return (hid || env.LogsTime) && len(tx.overlay.undo) == 0
}
