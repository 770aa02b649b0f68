package propose

import (
	"hash/maphash"

	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// lastWrites remembers which entry last wrote to a key. WATCH needs it for keys that don't exist,
// because the engine has no version of them. Keys share slots by their hash, so writes to two other
// keys may make a quiet one look changed. Only the proposer's goroutine uses it.
type lastWrites struct {
	seed  maphash.Seed
	since uint64      // index of an entry; nothing is known about older ones
	last  []writeSlot // nil until the first entry
}

// writeSlot tells the key that was written last from the other keys of its slot. Otherwise one busy
// key would abort every transaction that watches one of the others.
type writeSlot struct {
	hash   uint64 // of the key that was written last
	index  uint64 // the last entry that wrote that key
	others uint64 // the last entry that wrote any other key
}

// historySize is the number of slots, 24 bytes each. At 50,000 writes a second, and with 2 ms
// between WATCH and EXEC, one in 200,000 transactions on an absent key fails without need.
const historySize = 1 << 15

func newLastWrites(index uint64) lastWrites {
	return lastWrites{seed: maphash.MakeSeed(), since: index}
}

// note adds the effects of an applied entry. Deleting everything is no write to a key that does not
// exist, and neither is the removal of a stale record.
func (h *lastWrites) note(e *entry) {
	if e.sweeps {
		return
	}
	index := e.index.Load()
	for i := range e.effects {
		if ef := &e.effects[i]; !ef.stale && !keyspace.IsNode(ef.key) { // nobody watches nodes, and they are many
			h.noteKey(ef.key, index)
		}
	}
}

func (h *lastWrites) noteKey(key string, index uint64) {
	if h.last == nil {
		h.last = make([]writeSlot, historySize)
	}
	hash := maphash.String(h.seed, key)
	slot := &h.last[hash%historySize]
	if slot.hash != hash {
		slot.hash, slot.others = hash, slot.index
	}
	slot.index = index
}

func (h *lastWrites) writtenSince(key []byte, index uint64) bool {
	if index < h.since {
		return true
	}
	if h.last == nil {
		return false
	}
	hash := maphash.Bytes(h.seed, key)
	slot := h.last[hash%historySize]
	if slot.hash == hash {
		return slot.index > index
	}
	return slot.others > index
}
