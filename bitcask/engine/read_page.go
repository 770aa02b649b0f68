package engine

import (
	"bytes"
	"errors"
	"slices"

	"github.com/raftcask/raftcask/bitcask/internal/keydir"
	"github.com/raftcask/raftcask/bitcask/internal/order"
	"github.com/raftcask/raftcask/internal/sys/threshold"
)

// Commits wait while a page is filled. So a page ends after pageKeys keys, or pageBytes bytes of
// them.
const (
	pageKeys  = 1024
	pageBytes = 64 << 10
)

// firstPageKeys is the size of the first page of a walk. Each key costs two waits for memory, so
// pages begin small, and grow by half of what the walk has passed.
const firstPageKeys = 10

// nextPageKeys returns the size of a page that follows the given number of keys.
func nextPageKeys(passed int) int {
	return min(max(firstPageKeys, passed/2), threshold.Count(pageKeys))
}

// keyPage has neighboring keys of a pin or of the present state, in ascending or descending order.
// It may also have keys that are missing in that state: their places have no segment.
//
// A page holds no references on segments. Its places are valid for as long as the store publishes
// the same segments, and the pin is open.
type keyPage struct {
	ReadSnapshot
	shown *shown
	more  bool   // other keys may follow the last one
	names []byte // the memory of the keys
}

// fillLocked replaces the page with up to n keys, as order.Set.Walk finds them. The pin is nil for
// the present state. The set must have all keys of that state, except those in the pin's history.
// The caller has read-locked visible.
func (pg *keyPage) fillLocked(v *liveData, set *order.Set, pin *Pin, bound []byte, back bool, n int) {
	pg.keys, pg.places, pg.names = slices.Grow(pg.keys[:0], n), slices.Grow(pg.places[:0], n), pg.names[:0]
	pg.shown, pg.cache, pg.more = v.published.Load(), v.cache, false
	pg.fetched.Store(0)
	set.Walk(bound, back, func(key []byte) bool {
		if cap(pg.names) == 0 {
			pg.names = make([]byte, 0, min(n*len(key), pageBytes))
		}
		start := len(pg.names)
		pg.names = append(pg.names, key...)
		pg.keys = append(pg.keys, pg.names[start:len(pg.names):len(pg.names)])
		pg.more = len(pg.keys) == n || len(pg.names) > pageBytes
		return !pg.more
	})
	if pin != nil {
		pg.addHistory(pin.history, bound, back, n)
	}
	pg.lookUpLocked(v, pin)
}

// lookUpLocked finds the places of the keys. Most are where the keydir says.
func (pg *keyPage) lookUpLocked(v *liveData, pin *Pin) {
	var seg *segment // of the last key; neighbors often share it
	current := pin == nil || pin.keepsOrderLocked()
	add := func(key []byte, it *keydir.Item) {
		var place snapshotPlace
		switch {
		case it != nil && current && (pin == nil || it.Version <= pin.Index):
			if seg == nil || seg.ID != it.Segment {
				seg = v.segments[it.Segment]
			}
			place = snapshotPlace{*it, seg}
		case pin != nil:
			place = pin.findLocked(key)
		}
		pg.places = append(pg.places, place)
	}
	for some := range slices.Chunk(pg.keys, keydir.PrefetchKeys) {
		v.keys.GetAll(some, pg.shown.prefetch, add)
	}
}

// addHistory merges the keys of a history into the page, as far as both lists reach.
func (pg *keyPage) addHistory(h *pinHistory, bound []byte, back bool, n int) {
	compare, ordered := inDirection(back), len(pg.keys)
	var end []byte // the page is complete up to this key; nil if it has all
	if pg.more {
		end = pg.keys[ordered-1]
	}
	h.walk(bound, back, func(key []byte) bool {
		if end != nil && compare(key, end) > 0 {
			return false
		}
		pg.keys = append(pg.keys, key)
		if len(pg.keys)-ordered < n {
			return true
		}
		end, pg.more = key, true
		return false
	})
	if len(pg.keys) == ordered {
		return
	}
	slices.SortFunc(pg.keys, compare)
	pg.keys = slices.CompactFunc(pg.keys, bytes.Equal)
	if end != nil {
		last, _ := slices.BinarySearchFunc(pg.keys, end, compare)
		pg.keys = pg.keys[:last+1]
	}
}

// inDirection returns a comparison by which the key that a walk meets first is less.
func inDirection(back bool) func(a, b []byte) int {
	if back {
		return func(a, b []byte) int { return bytes.Compare(b, a) }
	}
	return bytes.Compare
}

// errMoved means that a merge may have moved a value since its page was filled.
var errMoved = errors.New("the value may have moved")

// appendValue is ReadSnapshot.ReadInto, but may return errMoved.
func (pg *keyPage) appendValue(v *liveData, i int, buf []byte) ([]byte, error) {
	l := v.readers.enter() // keeps the segments open that a merge replaces from now on
	defer l.leave()
	if v.published.Load() != pg.shown {
		return buf, errMoved
	}
	return pg.ReadInto(i, buf)
}

// keepsOrderLocked reports whether the store's order has all keys of the pin that are not in its
// history. A flush takes keys out of the order, but leaves them in the keydir.
func (p *Pin) keepsOrderLocked() bool {
	return p.history.rest == nil && p.store.visible.keys.Flushes() == p.flushes
}
