//go:build simulation

package engine

// The methods in this file let tests/sim look into a store.

import (
	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/bitcask/internal/keydir"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// Records calls fn for all live records at one entry, and returns the index of that entry. It
// includes hidden keys and collections, and checks expiry as Digest does.
func (s *Store) Records(fn func(c Change, version uint64)) (index uint64, err error) {
	sc, err := s.beginScan()
	if err != nil {
		return 0, err
	}
	defer sc.end()
	sc.now = sc.point.time
	versions := map[string]uint64{}
	return sc.point.index, sc.each(nil, func(keyspace.Kind) bool { return true },
		func(key []byte, it keydir.Item) { versions[string(key)] = it.Version },
		func(r *disk.Record) error {
			fn(Change{Key: r.Key, Value: r.Value, ExpireAt: r.ExpireAt, Kind: uint8(r.Flags.Kind())}, versions[string(r.Key)])
			return nil
		})
}

// Sealed returns the sizes of the sealed and committed segments by their paths, as the manifest has
// them.
func (s *Store) Sealed() (sizes map[string]int64, err error) {
	if s.health.closed.Load() {
		return nil, ErrClosed
	}
	applied, _ := s.Applied()
	s.files.mu.Lock()
	defer s.files.mu.Unlock()
	sizes = map[string]int64{}
	for _, m := range s.files.manifest.Segments {
		if m.ID != s.files.manifest.Active && m.Last <= applied {
			sizes[disk.SegmentName(s.path, m.ID)] = m.Size
		}
	}
	return sizes, nil
}
