package engine

import (
	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/bitcask/internal/keydir"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// A node empties one of its databases with a marker (package keyspace). The engine shows the stale
// keys as keys that expired long ago, so every reader passes over them, and the node still finds
// them to remove what depends on them. They are missing from the counts and from the order of keys.

// Flushed is the Item.ExpireAt of a key whose database was flushed after the key was written. Only
// the stores of nodes have such keys.
const Flushed = -1

// expiryOf returns the ExpireAt that readers see.
func expiryOf(it keydir.Item) int64 {
	if it.Stale {
		return Flushed
	}
	return it.ExpireAt
}

// flushLocked applies the markers of an entry. It comes before the entry's records, which are as
// new as the markers wherever they stand.
func (v *liveData) flushLocked(p *pendingEntry) {
	for i := range p.Records {
		r := &p.Records[i]
		scope, marker := keyspace.ScopeOfMarker(r.Key)
		if !marker || r.Flags&disk.FlagDelete != 0 || !v.hasLocked(keyspace.Level) {
			continue
		}
		v.keys.Flush(scope, r.Version)
		if o := v.orders; o != nil {
			for _, span := range scope.Spans() {
				o.keys.RemoveRange(span.From, span.To)
				o.queues.RemoveRange(span.From, span.To)
			}
		}
	}
}
