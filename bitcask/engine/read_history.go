package engine

import (
	"bytes"
	"cmp"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/google/btree"

	"github.com/raftcask/raftcask/bitcask/internal/keydir"
)

// pinHistory has each replaced value that an open pin may read, once for all pins. The newest pin
// that can see a value owns it. When that pin is closed, the next one that can see the value
// inherits it. A value without an heir is dropped.
//
// When the keydir drops all keys, the open pins keep their history, and the store begins a new one.
type pinHistory struct {
	// seenBelow is above the version of every value that an open pin can see. It spares commits mu.
	seenBelow atomic.Uint64
	// rest has the values that were not replaced, once a clear or Adopt has dropped them all. It is
	// set with visible and mu locked.
	rest *scan

	mu     sync.Mutex               // lock it after visible
	pins   []*Pin                   // the open ones, by Index
	values *btree.BTreeG[*oldValue] // by key and replacedAt; nil until the first one
}

// oldValue is what a key had from the version of its item until the entry replacedAt.
type oldValue struct {
	key        []byte
	replacedAt uint64
	place      snapshotPlace // the value holds a reference on the segment
}

func (a *oldValue) less(b *oldValue) bool {
	return cmp.Or(bytes.Compare(a.key, b.key), cmp.Compare(a.replacedAt, b.replacedAt)) < 0
}

// openLocked adds a pin of the present state. The caller has read-locked visible.
func (h *pinHistory) openLocked(p *Pin) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.pins = append(h.pins, p)
	h.seenBelow.Store(p.Index + 1)
}

// keepForPinsLocked notes the item that a key had before the entry with the given index.
func (v *liveData) keepForPinsLocked(key []byte, old keydir.Item, index uint64) {
	if old.Version < v.history.seenBelow.Load() {
		v.history.keep(&oldValue{bytes.Clone(key), index, snapshotPlace{old, v.segments[old.Segment]}})
	}
}

func (h *pinHistory) keep(value *oldValue) {
	h.mu.Lock()
	defer h.mu.Unlock()
	owned := h.giveToPin(value)
	if !owned {
		return
	}
	if h.values == nil {
		h.values = btree.NewG(16, (*oldValue).less)
	}
	value.place.segment.acquire()
	h.values.ReplaceOrInsert(value)
}

// giveToPin makes the newest pin that can see a value its owner. The caller holds mu.
func (h *pinHistory) giveToPin(value *oldValue) (owned bool) {
	older, _ := slices.BinarySearchFunc(h.pins, value.replacedAt, func(p *Pin, index uint64) int {
		return cmp.Compare(p.Index, index)
	})
	if older == 0 || h.pins[older-1].Index < value.place.item.Version {
		return false
	}
	owner := h.pins[older-1]
	owner.owned = append(owner.owned, value)
	return true
}

// detachPinsLocked must be called before the keydir drops all keys. The view in rest costs writers
// nothing, because the keydir does not change that memory again.
func (v *liveData) detachPinsLocked() {
	h := v.history
	v.history = new(pinHistory)
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.pins) > 0 {
		h.rest = h.pins[0].store.beginScanLocked()
	}
}

// find returns the value that a key had at an index, or nil if that has not been replaced.
func (h *pinHistory) find(key []byte, index uint64) (found *oldValue) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.values == nil || h.values.Len() == 0 {
		return nil
	}
	h.values.AscendGreaterOrEqual(&oldValue{key: key, replacedAt: index + 1}, func(value *oldValue) bool {
		if bytes.Equal(value.key, key) && value.place.item.Version <= index {
			found = value
		}
		return false
	})
	return found
}

// walk calls fn once for each key that has old values, as order.Set.Walk does. fn may keep the key,
// but must not change it or use the history.
func (h *pinHistory) walk(bound []byte, back bool, fn func(key []byte) (more bool)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.values == nil || h.values.Len() == 0 {
		return
	}
	var last []byte
	visit := func(value *oldValue) bool {
		if bytes.Equal(value.key, last) {
			return true
		}
		last = value.key
		return fn(last)
	}
	pivot := &oldValue{key: bound} // below all values of that key
	switch {
	case !back:
		h.values.AscendGreaterOrEqual(pivot, visit)
	case len(bound) > 0:
		h.values.DescendLessOrEqual(pivot, visit)
	default:
		h.values.Descend(visit)
	}
}

// inheritStep is how many values change their owner while commits wait, which takes about 0.1 ms.
const inheritStep = 256

// close removes a pin, and releases what no other pin needs.
func (h *pinHistory) close(p *Pin) {
	owned, rest := h.remove(p)
	for some := range slices.Chunk(owned, inheritStep) {
		for _, value := range h.passOn(some) {
			value.place.segment.release(p.store.fs, p.store.path)
		}
	}
	if rest != nil {
		rest.end()
	}
}

// remove returns the values of a pin, and h.rest if that was the last pin.
func (h *pinHistory) remove(p *Pin) (owned []*oldValue, rest *scan) {
	h.mu.Lock()
	defer h.mu.Unlock()
	i := slices.Index(h.pins, p)
	h.pins = slices.Delete(h.pins, i, i+1)
	owned, p.owned = p.owned, nil
	if len(h.pins) == 0 {
		h.seenBelow.Store(0)
		return owned, h.rest
	}
	h.seenBelow.Store(h.pins[len(h.pins)-1].Index + 1)
	return owned, nil
}

// passOn finds heirs for values. It drops the others, and returns them in the same memory.
func (h *pinHistory) passOn(values []*oldValue) (dropped []*oldValue) {
	h.mu.Lock()
	defer h.mu.Unlock()
	dropped = slices.DeleteFunc(values, h.giveToPin)
	for _, value := range dropped {
		h.values.Delete(value)
	}
	return dropped
}
