package propose

import "github.com/raftcask/raftcask/internal/data/keyspace"

// Watchers read the log, so the log must have every write that a client was told of. An effect
// replaces an earlier one on its key only within one write, which is a command, a transaction or a
// script. A hot counter then takes 20 bytes of log for each write instead of 3.

// replaces reports whether e may take the place of an earlier effect of its entry on the same key.
// The expiry of a key stays in the entry, even if the same write creates the key again.
func (e *effect) replaces(old *effect) bool {
	sameWrite := e.write == old.write
	if sameWrite && !old.expired {
		return true
	}
	return e.coalesces() && old.coalesces()
}

// coalesces reports whether watchers need only the last of such effects in an entry.
func (e *effect) coalesces() bool {
	return e.kind != keyspace.String || !isClientKey(e.key)
}
