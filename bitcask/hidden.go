package bitcask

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
	return s.countKeysLocked()
}

func (s *Store) countKeysLocked() (c KeyCount) {
	if in := s.visible.interim; in != nil {
		return in.visible
	}
	if s.visible.segments == nil {
		return c
	}
	all := s.visible.keys.Counts()
	c.Hidden, c.Strays = keyspace.Split(all.Reserved, s.hasLocked)
	census := s.censusLocked()
	for _, db := range census.Databases[1:] {
		c.Hidden -= db.Keys
	}
	c.Visible = all.Keys - c.Hidden
	if census.Stale > 0 { // the stale keys of database 0 do not look hidden
		c.Visible = 0
		for _, db := range census.Databases {
			c.Visible += db.Keys
		}
		c.Hidden = all.Keys - c.Visible
	}
	return c
}

// Census counts the keys of each database, and the parts of collections, at one moment.
func (s *Store) Census() keyspace.Census {
	s.visible.RLock()
	defer s.visible.RUnlock()
	return s.censusLocked()
}

func (s *Store) censusLocked() keyspace.Census {
	if in := s.visible.interim; in != nil {
		return in.census
	}
	c := s.visible.keys.Census()
	if !keyspace.RuleOf(s.hasLocked).Whole { // then what looks like a key of a database is a stray
		all := s.visible.keys.Counts()
		_, strays := keyspace.Split(all.Reserved, s.hasLocked)
		c.Databases[0].Keys += strays
		c.Databases[0].Expiring = all.Expiring
		clear(c.Databases[1:])
	}
	return c
}

func (s *Store) hasLocked(key []byte) bool {
	_, found := s.visible.keys.Get(key)
	return found
}
