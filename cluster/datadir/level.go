package datadir

import (
	"fmt"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// LevelOf returns the feature level in a store's data.
func LevelOf(store *engine.Store) int {
	value, _ := store.Get(keyspace.Level) // a key that is absent or damaged allows nothing new
	return keyspace.ParseLevel(value)
}

// Promise raises the directory's format to a feature level. Versions that lack the level then
// refuse the directory.
func (s *IdentityStore) Promise(level int) error {
	if level > keyspace.KnownLevel {
		return fmt.Errorf("%w: the data has feature level %d, and this version knows only level %d; use a newer version of raftcask: nothing is lost",
			ErrRefused, level, keyspace.KnownLevel)
	}
	return s.Update(func(id *Identity) error { id.Format = max(id.Format, level); return nil })
}
