package propose

// The limit on memory (tx_memory.go) must know what an operation adds to the index before the
// operation is applied. This file connects a Tx to the limit, and makes that estimate: it compares
// each changed key before and after.

import (
	"bytes"
	"errors"
	"strings"
	"time"

	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/mvcc"
	"github.com/raftcask/raftcask/internal/data/txenv"
)

// limitMemory gives a new transaction the present limit, and a claim for its commands.
func (p *Proposer) limitMemory(tx *Tx, account *memoryAccount) {
	tx.memory = newMemoryLimit(p.opts.Memory, (*estimator)(tx), account, &p.lowWater)
	tx.claim.NearLimit = tx.memory.crowded
	tx.env = txenv.Env{Claim: &tx.claim, Values: tx}
	if tx.long.isSelf() { // a long command holds up no other, so it may wait for memory
		tx.claim.Pause = func() {}
	}
}

// takeMemory charges the operation's effects, which begin at an index of the entry. It returns
// ErrNoMemory or errAwaitsRoom if they do not fit. Further calls return the same.
func (tx *Tx) takeMemory(first int) error {
	m := &tx.memory
	switch {
	case m.limit == 0:
		return nil
	case tx.op.staged:
		m.bypass()
		return nil
	case m.checked:
		return m.verdict
	}
	d := tx.memoryDemand(first)
	err := m.take(d)
	for errors.Is(err, errAwaitsRoom) {
		tx.claim.Shortage.Note()
		if !tx.long.isSelf() {
			break
		}
		err = tx.awaitRoom(d)
	}
	return err
}

// awaitRoom lets a long command pause, and checks it again. Running it again would cost more.
func (tx *Tx) awaitRoom(d memoryDemand) error {
	if _, frozen := tx.overlay.keys[string(keyspace.EtcdState)]; frozen {
		return tx.memory.refuse(errFreesLater)
	}
	time.Sleep(roomPause)
	if tx.long.self.long.failed() != nil {
		return tx.memory.refuse(ErrNoMemory)
	}
	return tx.memory.retake(d)
}

func (tx *Tx) memoryDemand(first int) memoryDemand {
	d := memoryDemand{
		rank:       tx.claim.Rank,
		fromClient: tx.op.fromClient,
		addsData:   tx.disks.grows(),
		flushes:    tx.op.flushes,
		deletesAll: tx.op.flushes && tx.entry.clears,
	}
	for i := first; i < len(tx.entry.effects); i++ {
		e := &tx.entry.effects[i]
		d.mostBytes += e.presence().bytes(e.key)
	}
	return d
}

// estimator is a Tx as an indexEstimate.
type estimator Tx

func (tx *estimator) clearPending() bool { return tx.overlay.cleared != nil }

func (tx *estimator) pendingBytes() (added int64) {
	for key, p := range tx.overlay.keys {
		added += change(key, tx.stored(key), p.entry.effects[p.i].presence())
	}
	return added
}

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

func (tx *estimator) growth() (g growth) {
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
func (tx *estimator) presenceBefore() map[string]presence {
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
func (tx *estimator) stored(key string) presence {
	it, found := (*Tx)(tx).engine().Lookup([]byte(key))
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
