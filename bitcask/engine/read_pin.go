package engine

import (
	"fmt"
	"math"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/bitcask/internal/keydir"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// Pin shows all keys as they were at one moment, for a reader that does not know its keys in
// advance. Writers continue. While a pin is open, each commit notes the old place of the keys that
// it replaces or deletes (pinHistory), and the files with these values stay. So close a pin soon.
// It is not safe for concurrent use.
//
// A view of the keydir would do the same, but then writers copy its shards: with two million keys,
// committing 2,048 writes takes 250 ms with a view, 1.4 ms with a pin, and 0.8 ms without either.
type Pin struct {
	// Now is the time of the read snapshot in ms since 1970. Use it to check expiry.
	Now int64
	// Index is that of the last entry that was committed at that time.
	Index uint64
	// Waiter may be set, to learn when Read is about to wait for the disk.
	Waiter Waiter

	store   *Store
	flushes *keyspace.Flushes // of the read snapshot
	history *pinHistory
	owned   []*oldValue // guarded by history.mu
}

// Pin returns a read snapshot of the present state. The caller must close it.
func (s *Store) Pin() *Pin {
	s.visible.rlockKeys()
	defer s.visible.RUnlock()
	return s.pinLocked()
}

func (s *Store) pinLocked() *Pin {
	v := &s.visible
	p := &Pin{Now: s.Now(), Index: s.committer.point.Load().index, store: s, flushes: v.keys.Flushes(), history: v.history}
	p.history.openLocked(p)
	return p
}

// findLocked returns where the value of a key was. The segment is nil if there was none.
func (p *Pin) findLocked(key []byte) snapshotPlace {
	place := p.placeLocked(key)
	place.item.Stale = p.flushes.Stale(key, place.item.Version) // a later flush does not count
	return place
}

func (p *Pin) placeLocked(key []byte) snapshotPlace {
	keys, segments := p.keysLocked()
	if it, ok := keys.Get(key); ok && it.Version <= p.Index {
		return snapshotPlace{it, segments[it.Segment]}
	}
	if old := p.history.find(key, p.Index); old != nil {
		return old.place
	}
	return snapshotPlace{}
}

// keyTable is the keydir, or a view of it.
type keyTable interface {
	Get(key []byte) (keydir.Item, bool)
	NextShard(from int) int
	EachInShard(shard int, fn func(key []byte, it keydir.Item))
}

// keysLocked returns where the values of the pin are that no commit has replaced.
func (p *Pin) keysLocked() (keyTable, map[uint32]*segment) {
	if rest := p.history.rest; rest != nil {
		return rest.view, rest.segments
	}
	return p.store.visible.keys, p.store.visible.segments
}

// Lookup is Store.Lookup at the moment of the pin.
func (p *Pin) Lookup(key []byte) (Item, bool) {
	p.store.visible.RLock()
	defer p.store.visible.RUnlock()
	place := p.findLocked(key)
	if place.segment == nil {
		return Item{}, false
	}
	return itemOf(place.segment, key, place.item), true
}

// Read is Store.Read at the moment of the pin.
func (p *Pin) Read(key []byte, maxBytes int) ([]byte, Item, error) {
	return p.ReadInto(key, maxBytes, nil)
}

// ReadInto is Read, but appends the value to buf.
func (p *Pin) ReadInto(key []byte, maxBytes int, buf []byte) ([]byte, Item, error) {
	return p.read(key, maxBytes, func(seg *disk.Segment, at keydir.Item) ([]byte, error) {
		return p.store.visible.cache.Value(seg, at.Offset, at.Size, at.ExpireAt, key, buf, p.Waiter)
	})
}

// ReadPart is Store.ReadPart at the moment of the pin.
func (p *Pin) ReadPart(key []byte, from, to int) ([]byte, Item, error) {
	return p.read(key, math.MaxInt, func(seg *disk.Segment, at keydir.Item) ([]byte, error) {
		return p.store.visible.cache.Part(seg, at.Offset, at.Size, at.ExpireAt, key, from, to, p.Waiter)
	})
}

// read finds the record of a key, and calls readRecord for it.
func (p *Pin) read(key []byte, maxBytes int, readRecord func(*disk.Segment, keydir.Item) ([]byte, error)) ([]byte, Item, error) {
	s := p.store
	l := s.visible.readers.enter() // keeps a segment open that a merge replaces meanwhile
	defer l.leave()
	s.visible.RLock()
	place, closed := p.findLocked(key), s.visible.segments == nil
	s.visible.RUnlock()
	switch {
	case closed:
		return nil, Item{}, ErrClosed
	case place.segment == nil:
		return nil, Item{}, ErrNotFound
	}
	it := itemOf(place.segment, key, place.item)
	if it.ValueLen > maxBytes {
		return nil, it, ErrTooLarge
	}
	value, err := readRecord(place.segment.Segment, place.item)
	if err != nil {
		return nil, it, fmt.Errorf("bitcask: read at entry %d: %w", p.Index, err)
	}
	return value, it, nil
}

// Close releases the files. Call it exactly once.
func (p *Pin) Close() { p.history.close(p) }
