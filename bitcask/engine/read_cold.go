package engine

// This file lets a caller overlap its waits for values that the page cache lacks. Only 64-bit Linux
// tells which these are. Elsewhere, all values count as cached.

import (
	"errors"
	"time"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
)

// ErrNotCached means that ReadCached would have to wait for the disk.
var ErrNotCached = errors.New("bitcask: the value is not in the page cache")

// DiskWaits describes the reads of values that the page cache did not have.
type DiskWaits struct {
	Waiting int           // reads that wait for the disk now
	Count   uint64        // reads that have waited since Open
	Time    time.Duration // the sum of their waits
}

// Waiter is told before a read waits for the disk. Pause must not block, nor call the store.
type Waiter interface{ Pause() }

// Cold reports whether a read waits for the disk now, or reads have lately waited for more than a
// tenth of the time. Only then is Fetch worth its lookup.
func (s *Store) Cold() bool { return s.visible.cache.Cold() }

// ReadCached is Read, but returns only the Item and ErrNotCached if the page cache lacks the value.
func (s *Store) ReadCached(key []byte, maxBytes int) ([]byte, Item, error) {
	l := s.visible.readers.enter()
	defer l.leave()
	found, seg, err := s.visible.find(key, true)
	if err != nil {
		return nil, Item{}, err
	}
	it := itemOf(seg, key, found)
	if !s.visible.cache.Has(seg.Segment, found.Offset, found.Size) {
		return nil, it, ErrNotCached
	}
	if it.ValueLen > maxBytes {
		return nil, it, ErrTooLarge
	}
	value, err := s.visible.cache.OneValue(seg.Segment, found.Offset, found.Size, found.ExpireAt, key, nil)
	return value, it, err
}

// Fetch lets the disk begin to read the value of a key, unless it is cached or missing. Call it for
// many keys before you get them, and the disk reads them at the same time.
func (s *Store) Fetch(key []byte) (cached bool) { return s.withRecord(key, (*disk.PageCache).Fetch) }

// FetchAll is Fetch for several keys. Values that lie next to each other take one read together.
func (s *Store) FetchAll(keys [][]byte) {
	l := s.visible.readers.enter()
	defer l.leave()
	records := make([]disk.Extent, 0, len(keys))
	for _, key := range keys {
		if it, seg, err := s.visible.find(key, false); err == nil {
			records = append(records, disk.Extent{Segment: seg.Segment, Offset: it.Offset, Size: it.Size})
		}
	}
	s.visible.cache.FetchAll(records)
}

// Cached reports whether a get of key needs no disk. It returns false if the system cannot tell.
func (s *Store) Cached(key []byte) bool { return s.withRecord(key, (*disk.PageCache).SurelyHas) }

// Preload reads the values of keys into the page cache, all at the same time, and waits for them.
// It checks nothing, and leaves errors to the gets that follow.
func (s *Store) Preload(keys [][]byte) {
	if len(keys) > 1 {
		for _, key := range keys {
			s.Fetch(key)
		}
	}
	for _, key := range keys {
		s.withRecord(key, func(c *disk.PageCache, seg *disk.Segment, offset, size uint32) bool {
			c.Load(seg, offset, size)
			return true
		})
	}
}

// withRecord returns the result of fn for the record of a key, or true if there is none.
func (s *Store) withRecord(key []byte, fn func(c *disk.PageCache, seg *disk.Segment, offset, size uint32) bool) bool {
	l := s.visible.readers.enter()
	defer l.leave()
	it, seg, err := s.visible.find(key, false)
	return err != nil || fn(s.visible.cache, seg.Segment, it.Offset, it.Size)
}

// fetchAhead is how many values of a read snapshot the disk reads at the same time.
const fetchAhead = 128

// beforeWait lets the disk read the values from the i-th on, because that one is not cached.
func (m *ReadSnapshot) beforeWait(i int) {
	if m.Waiter != nil {
		m.Waiter.Pause()
	}
	end := min(i+fetchAhead, len(m.places))
	fetched := int(m.fetched.Swap(int64(end)))
	for i = max(i, fetched); i < end; i++ {
		if p := &m.places[i]; p.segment != nil {
			m.cache.Fetch(p.segment.Segment, p.item.Offset, p.item.Size)
		}
	}
}
