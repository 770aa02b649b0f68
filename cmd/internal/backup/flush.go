package backup

import (
	"fmt"
	"slices"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/internal/data/entrylog"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// manyKeys is how many keys an entry must delete to count as a flush. DELPREFIX deletes key by
// key, and so does FLUSHDB in the logs of release 0.3.
const manyKeys = 1000

// flush is an entry that has deleted all keys, a database, or many keys.
type flush struct {
	Revision   uint64 `json:"revision"`
	Time       string `json:"time"`
	Deleted    string `json:"deleted"`    // for people
	Restorable bool   `json:"restorable"` // the backup has the moment before it
}

func (f flush) String() string {
	return fmt.Sprintf("entry %d deleted %s at %s", f.Revision, f.Deleted, f.Time)
}

// flushFinder finds the flushes among entries that follow each other.
type flushFinder struct {
	found []flush
	// sweeping has the databases whose flushed keys the leader is still removing.
	sweeping [keyspace.Scopes]bool
	// bulk says that no key was set since an entry deleted many. Further ones continue that flush.
	bulk bool
}

func (ff *flushFinder) look(r entrylog.Record) {
	var databases []keyspace.Scope
	cleared, deleted, e := false, 0, entryOf(r)
	_, _, _ = e.Changes(func(c engine.Change) { // a node has decoded the same bytes
		db, _, ofClient := keyspace.SplitDatabase(c.Key)
		if scope, isSign := keyspace.ScopeOfSign(c.Key); isSign && !slices.Contains(databases, scope) {
			databases = append(databases, scope)
		}
		switch scope, isMarker := keyspace.ScopeOfMarker(c.Key); {
		case c.Cleared:
			cleared, ff.sweeping = true, [keyspace.Scopes]bool{}
		case isMarker:
			if ff.sweeping[scope] = !c.Deleted; !c.Deleted {
				databases = append(databases, scope)
			}
		case ofClient && !c.Deleted:
			ff.bulk = false
		case ofClient && !c.Expired && !ff.sweeping[db]:
			deleted++
		}
	})
	f := flush{Revision: r.Index, Time: formatTime(r.Time)}
	for _, scope := range databases {
		if scope != keyspace.LeaseScope {
			cleared, f.Deleted = cleared || f.Deleted != "", fmt.Sprintf("database %d", scope)
		}
	}
	switch {
	case cleared:
		f.Deleted = "all keys"
	case f.Deleted == "" && deleted >= manyKeys && !ff.bulk:
		f.Deleted, ff.bulk = fmt.Sprintf("%d keys", deleted), true
	}
	if f.Deleted != "" {
		ff.found = append(ff.found, f)
	}
}
