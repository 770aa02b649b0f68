package bitcask

import "github.com/raftcask/raftcask/internal/keyspace"

// KeyCount divides the keys of a store by who may see them. A node keeps its own state in hidden
// keys, which begin with "\x00raftcask:". The engine only counts them apart: it reads and writes
// them like any key. Expired keys count until they are removed.
type KeyCount struct {
	Visible int
	Hidden  int
	// Strays are those of the visible keys that begin like hidden ones. A cluster has none from
	// feature level 1 on.
	Strays int
}

// CountKeys counts the keys at one moment.
func (s *Store) CountKeys() (c KeyCount) {
	s.visible.RLock()
	defer s.visible.RUnlock()
	if s.visible.segments == nil {
		return c
	}
	keys := s.visible.keys
	c.Hidden, c.Strays = keyspace.Split(keys.Reserved(), func(key []byte) bool {
		_, found := keys.Get(key)
		return found
	})
	c.Visible = keys.Len() - c.Hidden
	return c
}
