package propose

import (
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/note"
)

// Put looks at what it replaces, which costs a few cache misses: 8 % of a leader's time for a
// pipelined SET (perf). That look has no consequence unless the old key has expired, was flushed or
// has nodes, or somebody must know whether the key is new. So an entry with many puts asks the
// engine once whether it has any such key, and otherwise puts blindly.
//
// The answer holds for the whole entry. Whatever the engine applies meanwhile was in flight, and
// stays in the overlay until the next entry is built.

// blindAfter is how many puts of an entry look anyway. A census costs less than these looks.
const blindAfter = 64

// blindPuts is what a transaction knows for putsBlindly.
type blindPuts struct {
	count int  // of the puts that could have been blind
	plain bool // the engine has no key that expires, was flushed, or has nodes
}

// putsBlindly reports whether Put need not look a key up.
func (tx *Tx) putsBlindly(key []byte) bool {
	if tx.own != nil || tx.scanned != nil || tx.overlay.flushedBy != nil || tx.events.Wants(note.New) || keyspace.Reserved(key) {
		return false
	}
	if tx.blind.count++; tx.blind.count == blindAfter {
		tx.blind.plain = hasOnlyPlainKeys(tx.store)
	}
	if !tx.blind.plain {
		return false
	}
	_, _, pending := tx.overlay.find(key)
	return !pending
}

// hasOnlyPlainKeys reports whether no key of database 0 expires, was flushed, or has nodes.
func hasOnlyPlainKeys(store WholeEngine) bool {
	if _, partial := store.(partialEngine); partial { // its census may be a guess
		return false
	}
	c := store.Census()
	return c.Databases[0].Expiring == 0 && c.Stale == 0 && c.Nodes == 0
}
