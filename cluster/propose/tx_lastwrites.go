package propose

import (
	"hash/maphash"

	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// lastWrites remembers which entry last wrote to a key. WATCH needs it for keys that don't exist,
// because the engine has no version of them. Keys share slots by their hash, so writes to two other
// keys may make a quiet one look changed; the log decides then (tx_findwrite.go). But a changed key
// never looks quiet.
//
// Only the proposer's goroutine writes to it, and holds Proposer.mu then. A long command reads it
// under that lock.
type lastWrites struct {
	seed maphash.Seed
	// since is the index of an entry. Only the writes after that entry are known.
	since uint64
	// last is nil until the first write.
	last []writeSlot
}

// writeSlot tells the key that was written last from the other keys of its slot. Otherwise one busy
// key would send every transaction that watches one of the others to the log.
type writeSlot struct {
	// hash is that of the key that was written last, and index is the entry that wrote it.
	hash, index uint64
	// others is the index of the last entry that wrote any other key.
	others uint64
}

// historySize is the number of slots, 24 bytes each. At 50,000 writes a second, and with 2 ms
// between WATCH and EXEC, one in 200,000 transactions on an absent key reads the log in vain.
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
		slot.hash = hash
		slot.others = slot.index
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
