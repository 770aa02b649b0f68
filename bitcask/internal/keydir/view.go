package keydir

import (
	"bytes"

	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// View shows the Keydir as it was at one moment. It takes memory only for shards that change while
// the view is open. Such a shard is copied only once, even if several views are open. A view must
// not be used by several goroutines at once.
type View struct {
	d       *Keydir
	pinned  []*holding // what is still pinned, by shard
	flushes *keyspace.Flushes
}

// View returns a view of the present contents, which the caller must close. It locks all shards
// together for some microseconds, so that the view shows all keys at the same moment.
func (d *Keydir) View() *View {
	v := &View{d: d, pinned: make([]*holding, shards)}
	d.lockAll()
	defer d.unlockAll()
	v.flushes = d.Flushes()
	for i := range d.shards {
		v.pinned[i] = d.shards[i].pinLocked()
	}
	return v
}

// Range calls fn for the keys that begin with prefix, in no particular order.
//
// Call Range only once for each view: it releases each shard after passing its keys, so that later
// changes need not copy the shard. Range holds no lock while fn runs, so fn may call any method of
// the Keydir. The key is valid only during the call.
func (v *View) Range(prefix []byte, fn func(key []byte, it Item)) {
	for i, h := range v.pinned {
		if h == nil {
			continue
		}
		for j := range h.slots {
			at := &h.slots[j]
			if at.addr == 0 {
				continue
			}
			r := h.record(at)
			if key := r.key(); bytes.HasPrefix(key, prefix) {
				fn(key, at.item(r, v.flushes))
			}
		}
		v.unpin(i)
	}
}

// Get returns the item of a key as it was when the view was made. It finds nothing after Range or
// Close.
func (v *View) Get(key []byte) (it Item, ok bool) {
	hash := v.d.hash(key)
	h := v.pinned[hash>>(64-shardBits)]
	if h == nil {
		return it, false
	}
	s := shard{slots: h.slots, holding: h}
	i, ok := s.find(hash, key)
	if ok {
		s.load(i, &it)
		it.Stale = v.flushes.Stale(key, it.Version)
	}
	return it, ok
}

// Close releases what is still pinned. Closing again does nothing.
func (v *View) Close() {
	for i := range v.pinned {
		v.unpin(i)
	}
}

func (v *View) unpin(i int) {
	if h := v.pinned[i]; h != nil {
		v.d.shards[i].unpin(v.d, h)
		v.pinned[i] = nil
	}
}

// NextShard is Keydir.NextShard at the moment of the view.
func (v *View) NextShard(from int) int {
	for from < shards && v.pinned[from] == nil {
		from++
	}
	return from
}

// EachInShard is Keydir.EachInShard at the moment of the view. Unlike Range, it does not use the
// view up.
func (v *View) EachInShard(shard int, fn func(key []byte, it Item)) {
	if h := v.pinned[shard]; h != nil {
		h.each(v.flushes, fn)
	}
}

func (h *holding) each(flushes *keyspace.Flushes, fn func(key []byte, it Item)) {
	for i := range h.slots {
		if at := &h.slots[i]; at.addr != 0 {
			r := h.record(at)
			fn(r.key(), at.item(r, flushes))
		}
	}
}
