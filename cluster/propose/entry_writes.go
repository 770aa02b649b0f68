package propose

import "github.com/raftcask/raftcask/internal/data/keyspace"

// Watchers read the log, so the log must have every write that a client was told of. An effect
// replaces an earlier one on its key only within one write, which is a command, a transaction or a
// script. A hot counter then takes 20 bytes of log for each write instead of 3.

// replaces reports whether e may take the place of an earlier effect of its entry on the same key.
// That a key has expired stays, even if the same write makes a new one.
func (e *effect) replaces(old *effect) bool {
	return e.write == old.write && !old.expired || e.coalesces() && old.coalesces()
}

// coalesces reports whether watchers need only the last of such effects in an entry.
func (e *effect) coalesces() bool {
	return e.kind != keyspace.String || len(e.key) >= len(keyspace.Prefix) && e.key[:len(keyspace.Prefix)] == keyspace.Prefix
}
