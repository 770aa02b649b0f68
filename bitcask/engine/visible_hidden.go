package engine

import "github.com/raftcask/raftcask/internal/data/keyspace"

// KeyCount divides the keys of a store by who may see them. A node keeps its own state in hidden
// keys, which begin with "\x00raftcask:". The engine only counts them apart: it reads and writes
// them like any key. Expired keys count until they are removed, and flushed ones as hidden.
type KeyCount struct {
	Visible int // the keys of clients, in all databases
	Hidden  int
	// Strays are those of the visible keys that begin like hidden ones. A cluster has none from
	// feature level 1 on.
	Strays int
}

// CountKeys counts the keys at one moment.
func (s *Store) CountKeys() (c KeyCount) {
	s.visible.RLock()
	defer s.visible.RUnlock()
	return s.visible.countKeysLocked()
}

func (v *liveData) countKeysLocked() (count KeyCount) {
	if in := v.interim; in != nil {
		return in.visible
	}
	if v.segments == nil {
		return count
	}
	all := v.keys.Counts()
	count.Hidden, count.Strays = keyspace.Split(all.Reserved, v.hasLocked)
	keyCounts := v.keyCountsLocked()
	for _, db := range keyCounts.Databases[1:] {
		count.Hidden -= db.Keys
	}
	count.Visible = all.Keys - count.Hidden
	if keyCounts.Stale > 0 { // the stale keys of database 0 do not look hidden
		count.Visible = 0
		for _, db := range keyCounts.Databases {
			count.Visible += db.Keys
		}
		count.Hidden = all.Keys - count.Visible
	}
	return count
}

// KeyCounts counts the keys of each database, and the parts of collections, at one moment.
func (s *Store) KeyCounts() keyspace.KeyCounts {
	s.visible.RLock()
	defer s.visible.RUnlock()
	return s.visible.keyCountsLocked()
}

func (v *liveData) keyCountsLocked() keyspace.KeyCounts {
	if in := v.interim; in != nil {
		return in.keyCounts
	}
	keyCounts := v.keys.KeyCounts()
	if !keyspace.RuleOf(v.hasLocked).Whole { // then what looks like a key of a database is a stray
		all := v.keys.Counts()
		_, strays := keyspace.Split(all.Reserved, v.hasLocked)
		keyCounts.Databases[0].Keys += strays
		keyCounts.Databases[0].Expiring = all.Expiring
		clear(keyCounts.Databases[1:])
	}
	return keyCounts
}

func (v *liveData) hasLocked(key []byte) bool {
	_, found := v.keys.Get(key)
	return found
}
