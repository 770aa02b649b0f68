package propose

// The limit on memory (tx_memory.go) must know what an operation adds to the index before the
// operation is applied. This file estimates that: it compares each changed key before and after.

import (
	"bytes"
	"strings"

	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/mvcc"
)

const (
	// recordBytes is about what a record takes in the index, besides its key. The index has the key
	// twice at most.
	recordBytes = 64
	// expiryBytes is the same for an expiry time, with which the index has the key once more.
	expiryBytes = 24
	// versionBytes is the same for a version of one of etcd's keys, with its key.
	versionBytes = recordBytes + 2*24
)

// presence is what the index has of a key.
type presence uint8

const (
	absent presence = iota
	lasting
	expiring
)

func presenceOf(found bool, expireAt int64) presence {
	switch {
	case !found:
		return absent
	case expireAt == 0:
		return lasting
	}
	return expiring
}

func (e *effect) presence() presence { return presenceOf(!e.deleted, e.expireAt) }

// bytes returns about what the key takes in the index.
func (p presence) bytes(key string) int64 {
	switch p {
	case lasting:
		return recordBytes + 2*int64(len(key))
	case expiring:
		return recordBytes + expiryBytes + 3*int64(len(key))
	case absent:
	}
	return 0
}

// growth is what an operation does to the index. Deletions count negatively.
type growth struct {
	bytes int64
	// records is the part of bytes that is not for expiry times.
	records int64
	// tombstones is the part of bytes that notes the deletion of etcd's keys.
	tombstones int64
	// deletesKey says that the operation deletes a client's key.
	deletesKey bool
	// trash says that the operation leaves a record of trash.
	trash bool
	// etcd says that the operation changes etcd's keys.
	etcd bool
}

func (tx *Tx) growth() (g growth) {
	for key, before := range tx.presenceBefore() {
		p := tx.overlay.keys[key]
		e := &p.entry.effects[p.i]
		g.bytes += change(key, before, e.presence())
		g.records += change(key, min(before, lasting), min(e.presence(), lasting))
		g.etcd = g.etcd || strings.HasPrefix(key, keyspace.EtcdPrefix)
		switch {
		case e.deleted:
			wasLive := before != absent && !e.expired && !e.stale
			if wasLive && !g.deletesKey {
				g.deletesKey = isClientKey(key)
			}
		case e.kind == keyspace.Trash:
			g.trash = true
		case before == absent && mvcc.IsTombstone(key, e.value):
			g.tombstones += lasting.bytes(key)
			g.deletesKey = true
		}
	}
	return g
}

// presenceBefore returns the keys that the operation has changed, each as it was before. So the
// earliest step on a key decides.
func (tx *Tx) presenceBefore() map[string]presence {
	steps := tx.overlay.undo
	effects := tx.entry.effects
	before := map[string]presence{}
	added := len(effects)
	for i := len(steps) - 1; i >= 0; i-- {
		switch u := &steps[i]; u.kind {
		case undoChange:
			before[u.old.key] = u.old.presence()
		case undoAdd:
			for range 1 + u.more {
				added--
				before[effects[added].key] = tx.stored(effects[added].key)
			}
			if u.at.entry != nil {
				before[effects[added].key] = u.at.entry.effects[u.at.i].presence()
			}
		case undoClear: // it has dropped the earlier effects
			return before
		case undoNote:
		}
	}
	return before
}

// stored returns what the engine has of a key, even if it has expired. It freezes no key.
func (tx *Tx) stored(key string) presence {
	it, found := tx.engine().Lookup([]byte(key))
	return presenceOf(found && tx.overlay.cleared == nil, it.ExpireAt)
}

// change returns how the index changes with a key.
func change(key string, before, after presence) int64 {
	if before == after || alwaysFits([]byte(key)) {
		return 0
	}
	return after.bytes(key) - before.bytes(key)
}

// alwaysFits reports whether the cluster needs a record in order to work. There are few of these,
// but for receipts, which have a budget, and for the one that a renewal adds to its lease. A record
// of trash and the marker of a flush soon free more than they take.
func alwaysFits(key []byte) bool {
	if !keyspace.Reserved(key) {
		return false
	}
	_, marker := keyspace.ScopeOfMarker(key)
	return marker || keyspace.IsReceipt(keyString(key)) || keyspace.IsSetting(key) || keyspace.IsRenewed(key) ||
		strings.HasPrefix(keyString(key), keyspace.TrashPrefix) || mvcc.IsUpkeep(key) ||
		bytes.Equal(key, keyspace.LeaseClock) || bytes.Equal(key, keyspace.BelowLimit)
}

func isClientKey(key string) bool {
	_, _, inDatabase := keyspace.SplitDatabase([]byte(key))
	return inDatabase || !keyspace.Reserved([]byte(key))
}
