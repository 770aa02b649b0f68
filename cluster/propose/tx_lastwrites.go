package propose

import (
	"hash/maphash"

	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// lastWrites remembers which entry last wrote to a key. WATCH needs it for keys that don't exist,
// because the engine has no version of them. Keys share places by their hash, so a busy key may
// make a quiet one look changed. Only the proposer's goroutine uses it.
type lastWrites struct {
	seed  maphash.Seed
	since uint64   // index of an entry; nothing is known about older ones
	last  []uint64 // the last entry for each hash of a key; nil until the first entry
}

// historySize is the number of places, 8 bytes each. At 50,000 writes a second, and with 2 ms
// between WATCH and EXEC, one in 650 transactions on an absent key fails without need.
const historySize = 1 << 16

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
		h.last = make([]uint64, historySize)
	}
	h.last[maphash.String(h.seed, key)%historySize] = index
}

func (h *lastWrites) writtenSince(key []byte, index uint64) bool {
	return index < h.since || h.last != nil && h.last[maphash.Bytes(h.seed, key)%historySize] > index
}
