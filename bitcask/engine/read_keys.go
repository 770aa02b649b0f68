package engine

import (
	"bytes"

	"github.com/raftcask/raftcask/bitcask/internal/keydir"
	"github.com/raftcask/raftcask/internal/sys/threshold"
)

// Commits wait while EachKey copies a page. A page ends after pageKeys keys or pageBytes bytes of
// them, or else with the shard of the keydir in which that happens.
const (
	pageKeys  = 1024
	pageBytes = 64 << 10
)

// EachKey calls fn once for each key of the pin that begins with prefix, also if it has expired.
// fn runs without locks, and must not keep the key. Afterwards the pin can only be closed.
//
// With inOrder, EachKey takes time only for the keys with the prefix, if the store has them sorted.
// It may then leave out the keys between the present one and a Step.Seek. The calls of fn have no
// certain order either way.
//
// If a commit changes a key before the walk reaches it, the keydir no longer has a version of the
// pin's time, and the pin has noted the key. Otherwise the walk finds it, and the pin never notes
// it.
func (p *Pin) EachKey(prefix []byte, inOrder bool, fn func(key []byte, it Item) Step) error {
	w := keyWalk{pin: p, prefix: prefix, inOrder: inOrder, from: prefix}
	for p.walked < keydir.Shards {
		if err := w.nextPage(); err != nil {
			return err
		}
		start := 0
		for _, found := range w.page {
			step := fn(w.names[start:found.end:found.end], found.item)
			if step.Stop {
				return nil
			}
			if w.inOrder && bytes.Compare(step.Seek, w.from) > 0 {
				w.from = bytes.Clone(step.Seek)
			}
			start = found.end
		}
	}
	for name, old := range p.old { // commits no longer change it
		key := []byte(name)
		if !bytes.HasPrefix(key, prefix) {
			continue
		}
		step := fn(key, w.itemOf(old.segment, key, old.item))
		if step.Stop {
			break
		}
	}
	return nil
}

// keyWalk is the state of one EachKey.
type keyWalk struct {
	pin     *Pin
	prefix  []byte
	inOrder bool
	from    []byte // the keys below it are done

	page  []foundKey
	names []byte // the keys of the page, one after the other
	seen  int    // keys that were examined for the page
}

type foundKey struct {
	end  int // in keyWalk.names
	item Item
}

func (w *keyWalk) nextPage() error {
	p, v := w.pin, &w.pin.store.visible
	w.page, w.names, w.seen = w.page[:0], w.names[:0], 0
	v.RLock()
	defer v.RUnlock()
	if v.segments == nil {
		return ErrClosed
	}
	// A flush takes keys out of the order, but leaves them in the keydir.
	w.inOrder = w.inOrder && p.rest == nil && v.keys.Flushes() == p.flushes && v.orders.isComplete()
	if w.inOrder {
		w.ascendLocked(v)
		return nil
	}
	eachInShard, segments := v.keys.EachInShard, v.segments
	if p.rest != nil {
		eachInShard, segments = p.rest.view.EachInShard, p.rest.segments
	}
	for ; p.walked < keydir.Shards && !w.full(); p.walked++ {
		eachInShard(p.walked, func(key []byte, it keydir.Item) {
			w.seen++
			if bytes.HasPrefix(key, w.prefix) && bytes.Compare(key, w.from) >= 0 {
				w.add(segments, key, it)
			}
		})
	}
	return nil
}

func (w *keyWalk) ascendLocked(v *liveData) {
	var next []byte
	v.ascend(&v.orders.keys, w.from, func(key []byte, it keydir.Item) bool {
		if !bytes.HasPrefix(key, w.prefix) {
			return false
		}
		if w.full() {
			next = bytes.Clone(key)
			return false
		}
		w.seen++
		w.add(v.segments, key, it)
		return true
	})
	if next == nil {
		w.pin.walked = keydir.Shards
		return
	}
	w.from, w.pin.passed = next, next
}

func (w *keyWalk) full() bool { return w.seen >= threshold.Count(pageKeys) || len(w.names) > pageBytes }

func (w *keyWalk) add(segments map[uint32]*segment, key []byte, it keydir.Item) {
	if it.Version <= w.pin.Index {
		w.names = append(w.names, key...)
		w.page = append(w.page, foundKey{len(w.names), w.itemOf(segments[it.Segment], key, it)})
	}
}

func (w *keyWalk) itemOf(seg *segment, key []byte, it keydir.Item) Item {
	it.Stale = w.pin.flushes.Stale(key, it.Version) // a later flush does not count
	return itemOf(seg, key, it)
}
