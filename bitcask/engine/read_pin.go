package engine

import (
	"bytes"
	"fmt"
	"slices"
	"sync"

	"github.com/raftcask/raftcask/bitcask/internal/keydir"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// Pin shows all keys as they were at one moment, for a reader that does not know its keys in
// advance. Writers continue. While a pin is open, each commit notes the old place of the keys that
// it replaces or deletes, and the files with these values stay. So close a pin soon. It is not safe
// for concurrent use.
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
	// The owner no longer needs the keys in the first walked shards of the keydir, nor those below
	// passed. Both change with visible read-locked.
	walked int
	passed []byte
	// Commits change these fields, with visible locked.
	old map[string]snapshotPlace // the pin holds a reference for each
	// rest has the other keys, once a clear or Adopt has dropped them all.
	rest *scan
}

// pins are the open pins whose rest is nil. To use them, lock visible, or read-lock it and lock mu.
type pins struct {
	mu   sync.Mutex
	open []*Pin
}

// Pin returns a read snapshot of the present state. The caller must close it.
func (s *Store) Pin() *Pin {
	s.visible.rlockKeys()
	defer s.visible.RUnlock()
	return s.pinLocked()
}

func (s *Store) pinLocked() *Pin {
	p := &Pin{Now: s.Now(), Index: s.committer.point.Load().index, store: s, flushes: s.visible.keys.Flushes()}
	s.visible.pins.mu.Lock()
	defer s.visible.pins.mu.Unlock()
	s.visible.pins.open = append(s.visible.pins.open, p)
	return p
}

// keepForPinsLocked notes the item that a key had before the present commit.
func (v *liveData) keepForPinsLocked(key []byte, old keydir.Item) {
	for _, p := range v.pins.open {
		done := bytes.Compare(key, p.passed) < 0 || (p.walked > 0 && v.keys.ShardOf(key) < p.walked)
		if done || old.Version > p.Index {
			continue
		}
		if p.old == nil {
			p.old = map[string]snapshotPlace{}
		}
		seg := v.segments[old.Segment]
		seg.acquire()
		p.old[string(key)] = snapshotPlace{old, seg}
	}
}

// detachPinsLocked must be called before the keydir drops all keys. The views cost writers nothing,
// because the keydir does not change that memory again.
func (v *liveData) detachPinsLocked() {
	for _, p := range v.pins.open {
		p.rest = p.store.beginScanLocked()
	}
	v.pins.open = nil
}

// findLocked returns where the value of a key was. The segment is nil if there was none.
func (p *Pin) findLocked(key []byte) snapshotPlace {
	place := p.placeLocked(key)
	place.item.Stale = p.flushes.Stale(key, place.item.Version) // a later flush does not count
	return place
}

func (p *Pin) placeLocked(key []byte) snapshotPlace {
	if place, ok := p.old[string(key)]; ok {
		return place
	}
	get, segments := p.store.visible.keys.Get, p.store.visible.segments
	if p.rest != nil {
		get, segments = p.rest.view.Get, p.rest.segments
	}
	if it, ok := get(key); ok && it.Version <= p.Index {
		return snapshotPlace{it, segments[it.Segment]}
	}
	return snapshotPlace{}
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
	value, err := s.visible.cache.Value(place.segment.Segment, place.item.Offset, place.item.Size, place.item.ExpireAt, key, nil, p.Waiter)
	if err != nil {
		return nil, it, fmt.Errorf("bitcask: read at entry %d: %w", p.Index, err)
	}
	return value, it, nil
}

// Close releases the files. Call it exactly once.
func (p *Pin) Close() {
	s := p.store
	s.visible.RLock()
	s.visible.pins.mu.Lock()
	if i := slices.Index(s.visible.pins.open, p); i >= 0 {
		s.visible.pins.open = slices.Delete(s.visible.pins.open, i, i+1)
	}
	s.visible.pins.mu.Unlock()
	s.visible.RUnlock()
	for _, place := range p.old {
		place.segment.release(s.fs, s.path)
	}
	if p.rest != nil {
		p.rest.end()
	}
}
