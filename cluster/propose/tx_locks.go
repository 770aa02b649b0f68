package propose

// Each library renews its locks with commands of its own. So the leader recognizes a renewal by its
// effect: a small key with an expiry keeps its value, and still has an expiry. Only the end of the
// operation shows that, because a script may first SET the key, and then PEXPIRE it.
//
// Full disks and long commands both let renewals pass. Without either, nothing is noted here.

import (
	"bytes"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

const (
	// maxLockBytes limits the values that a write reads again, to see whether it renews a lock.
	maxLockBytes = 1 << 10
	// maxLocks limits these reads for one operation beside a long command. Full disks need no such
	// limit, because they accept only small entries.
	maxLocks = 256
)

// lock is a key that the operation may renew, as it was when noteLock first saw it.
type lock struct {
	command.Meta
	holder []byte
	// original says that the operation had not written the key before.
	original bool
	// usesReserve says that full disks accept a write of the key only as a renewal.
	usesReserve bool
}

// locks has the keys that an operation may renew. It is nil until there is one.
type locks map[string]*lock

// noteLock is called before a write replaces a record. It returns nil if the write is no part of a
// renewal, or if that does not matter now.
func (tx *Tx) noteLock(key []byte, old command.Meta) *lock {
	if l := tx.op.locks[string(key)]; l != nil {
		return l
	}
	besideLong := tx.long.isBeside() && len(tx.op.locks) < maxLocks
	if !besideLong && !tx.disks.usesReserve() {
		return nil
	}
	expires := old.ExpireAt != 0 || tx.request.renews
	mayBeLock := expires && old.ValueLen <= maxLockBytes && isClientKey(keyString(key))
	if !mayBeLock {
		return nil
	}
	holder, _, found, err := tx.Get(key)
	if !found || err != nil {
		return nil
	}
	pending, _, _ := tx.overlay.find(key)
	l := &lock{Meta: old, holder: holder, original: pending == nil || pending.write != tx.overlay.write}
	if tx.op.locks == nil {
		tx.op.locks = locks{}
	}
	tx.op.locks[string(key)] = l
	return l
}

// isRenewedBy reports whether an effect leaves the lock with its holder, and with an expiry.
func (l *lock) isRenewedBy(e *effect) bool {
	return !e.deleted && e.kind == l.Kind && e.expireAt != 0 && bytes.Equal(e.value, l.holder)
}

// onlyProlong reports whether the operation renews a key in a way that a long command cannot
// notice if it has seen only the value. The key must then not end any earlier.
func (ls locks) onlyProlong(key string, pending *overlay) bool {
	l := ls[key]
	hadExpiry := l != nil && l.original && l.ExpireAt != 0
	if !hadExpiry {
		return false
	}
	if l.Kind&keyspace.HasNodes != 0 { // a node can change while its head stays the same
		return false
	}
	e, _, _ := pending.find([]byte(key))
	return e != nil && l.isRenewedBy(e) && e.expireAt >= l.ExpireAt
}

// lendReserve lets the write of a lock use the room that full disks keep for renewals, subject to
// keepHolders. It returns false if the write must count as growth instead. l may be nil.
func (tx *Tx) lendReserve(l *lock) bool {
	needsReserve := l != nil && tx.disks.usesReserve() && !tx.entry.clears
	if !needsReserve {
		return false
	}
	l.usesReserve = true
	tx.disks.noteRenewal()
	return true
}

func (l *leading) MayRenew(key []byte) bool {
	tx := (*Tx)(l)
	old, found := tx.Lookup(key)
	if !found {
		return false
	}
	return tx.lendReserve(tx.noteLock(key, old))
}

// keepHolders reports whether each lock of lendReserve is renewed or gone. Its expiry may be
// earlier than before, because libraries renew with any time to live.
func (ls locks) keepHolders(pending *overlay) bool {
	for key, l := range ls {
		e, _, _ := pending.find([]byte(key))
		written := e != nil && !e.deleted
		if !l.usesReserve || !written {
			continue
		}
		// A collection may also lose members. If it gains any, its command calls NoteGrowth.
		isExpiringCollection := e.kind.Collection() && e.expireAt != 0
		if !l.isRenewedBy(e) && !isExpiringCollection {
			return false
		}
	}
	return true
}
