package propose

// Every record has a place in the index of each node, whatever it holds: a key, a node of a
// collection, a version of one of etcd's keys, a lease. So one rule keeps the memory from running
// out. At the limit, an operation is refused if a full disk would refuse it too, and if it leaves
// more in the index than it has found there. Overwrites go on, because values are on disk.

import (
	"bytes"
	"fmt"
	"strings"

	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/receipt"
)

// ErrNoMemory wraps ErrNotApplied. The operation would add to an index that has reached its limit.
var ErrNoMemory = fmt.Errorf("%w: the keys fill the memory", ErrNotApplied)

// Memory tells a proposer how large the index is, and how large it may become.
type Memory interface {
	// Limit returns the limit in bytes, or 0 if there is none. It is called for each entry.
	Limit() int64
	// Used returns the bytes of the index. It is too slow to be called for each entry.
	Used() int64
}

const (
	// recordBytes is about what a record takes in the index, besides its key. The index has the key
	// twice at most.
	recordBytes = 64
	// maxCredit is how much the operations may add before the index is measured again. With less
	// room than minCredit, it is measured for each entry.
	minCredit, maxCredit = 1 << 20, 4 << 20
	// nearLimit is the room below which a measurement includes the effects that are in flight.
	nearLimit = 16 << 20
	// The operation that reaches the limit may exceed it by 1/overshootShare.
	overshootShare = 16
	// At the limit, clients get a slot for receipts for each bytesPerSlot of the limit. Their
	// receipts then take less than a tenth of it. They get at least minSlots.
	bytesPerSlot = 4 << 10
	minSlots     = 1000
)

// credit is how much a leader may write before it takes a closer look. Every effect counts against
// it like a new key.
type credit struct {
	bytes int64
	limit int64 // under which it was given
}

// memoryCheck is what the transaction of one entry knows of the memory.
type memoryCheck struct {
	Memory
	limit    int64 // 0: none
	measured bool
	room     int64 // below the limit, after the operations so far; valid if measured
}

// limitMemory gives a new transaction the present limit.
func (p *Proposer) limitMemory(tx *Tx) {
	if m := p.opts.Memory; m != nil {
		tx.memory = memoryCheck{Memory: m, limit: m.Limit()}
	}
	if c := &tx.overlay.credit; c.limit != tx.memory.limit {
		*c = credit{limit: tx.memory.limit}
	}
}

// takeMemory accounts for the operation's effects, which begin at an index of the entry, or returns
// ErrNoMemory. Far from the limit, it only adds up the lengths of their keys.
func (tx *Tx) takeMemory(first int) error {
	m, credit := &tx.memory, &tx.overlay.credit
	if m.limit == 0 || tx.entry.clears || tx.stages {
		return nil
	}
	for i := first; i < len(tx.entry.effects); i++ {
		credit.bytes -= indexBytes(tx.entry.effects[i].key)
	}
	if credit.bytes > 0 {
		m.measured = false
		return nil
	}
	if !tx.grows && !m.measured {
		return nil
	}
	growth := tx.growth()
	if !m.measured {
		tx.measureRoom(growth)
	}
	tooMuch := m.room <= 0 || growth > m.room+m.limit/overshootShare
	if tx.grows && growth > 0 && tooMuch {
		return ErrNoMemory
	}
	m.room -= growth
	if m.room >= minCredit {
		credit.bytes = min(m.room, maxCredit)
	}
	return nil
}

// measureRoom finds the room that there was before the operation, whose growth is given.
func (tx *Tx) measureRoom(growth int64) {
	m := &tx.memory
	m.measured, m.room = true, m.limit
	if tx.overlay.cleared == nil {
		m.room -= m.Used()
	}
	if m.room > nearLimit {
		return
	}
	m.room += growth // the overlay has the operation too
	for key, p := range tx.overlay.keys {
		m.room -= change(key, tx.stored(key), !p.entry.effects[p.i].deleted)
	}
}

// growth returns about how many bytes the operation adds to the index. Deletions count negatively.
func (tx *Tx) growth() (sum int64) {
	o, effects := tx.overlay, tx.entry.effects
	existed := map[string]bool{} // before the operation, so the earliest step on a key decides
	for i, added := len(o.undo)-1, len(effects); i >= 0; i-- {
		switch u := &o.undo[i]; u.kind {
		case undoChange:
			existed[u.old.key] = !u.old.deleted
		case undoAdd:
			for range 1 + u.more {
				added--
				existed[effects[added].key] = tx.stored(effects[added].key)
			}
			if u.at.entry != nil {
				existed[effects[added].key] = !u.at.entry.effects[u.at.i].deleted
			}
		case undoClear, undoNote:
		}
	}
	for key, before := range existed {
		p := o.keys[key]
		sum += change(key, before, !p.entry.effects[p.i].deleted)
	}
	return sum
}

// stored reports whether the engine has a record, even an expired one. It freezes no key.
func (tx *Tx) stored(key string) bool {
	store := tx.store
	if tx.own != nil {
		store = tx.own.engine
	}
	_, found := store.Lookup([]byte(key))
	return found && tx.overlay.cleared == nil
}

// change returns how the index changes if a record comes or goes.
func change(key string, before, after bool) int64 {
	switch {
	case before == after || alwaysFits([]byte(key)):
		return 0
	case after:
		return indexBytes(key)
	}
	return -indexBytes(key)
}

func indexBytes(key string) int64 { return recordBytes + 2*int64(len(key)) }

// alwaysFits reports whether the cluster needs a record in order to work. There are few of these,
// but for receipts, which have a budget. A record of trash soon frees more than it takes.
func alwaysFits(key []byte) bool {
	if !keyspace.Reserved(key) {
		return false
	}
	return keyspace.IsReceipt(keyString(key)) || keyspace.IsSetting(key) ||
		strings.HasPrefix(keyString(key), keyspace.TrashPrefix) ||
		bytes.Equal(key, keyspace.LeaseClock) || bytes.Equal(key, keyspace.BelowLimit)
}

// hasSlot reports whether the clients, who have some slots for receipts, may get another one.
func (tx *Tx) hasSlot(slots int) bool {
	m := &tx.memory
	switch {
	case slots >= receipt.MaxClientSlots:
		return false
	case m.limit == 0, int64(slots) < max(m.limit/bytesPerSlot, minSlots), tx.overlay.credit.bytes > 0:
		return true
	case !m.measured:
		tx.measureRoom(0)
	}
	return m.room > 0
}
