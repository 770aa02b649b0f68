package keydir

import "runtime"

// Batch puts many items into the Keydir with one call, when a store loads its keys. It takes a
// fifth of the time of separate calls to Keydir.PutIfNewer, for two reasons. It locks each shard
// only once. And it first reads the table slots of all items for a shard, so that the processor
// fetches these slots from memory at the same time.
//
//	b := d.NewBatch()
//	b.Add(key, it) // as long as there is room
//	b.PutIfNewer(func(it, old keydir.Item, existed, stored bool) { … })
//
// A Batch is for one goroutine. Several goroutines may put their batches at the same time.
type Batch struct {
	d       *Keydir
	load    *Load // nil if the batch takes all keys
	entries []batchEntry
	keys    []byte
	order   []uint32 // indexes in Batch.entries, ordered by shard
}

type batchEntry struct {
	hash uint64
	key  int // offset of the key in Batch.keys; it ends where the next key begins
	item Item
}

const (
	batchItems   = 1 << 15 // two megabytes of entries
	batchKeySize = 2 << 20
)

// NewBatch returns an empty batch.
func (d *Keydir) NewBatch() *Batch { return &Batch{d: d} }

// Add copies a key and its item into the batch. If Add returns false, the batch is full, and the
// caller must call PutIfNewer.
func (b *Batch) Add(key []byte, it Item) (more bool) {
	b.d.check(key, &it)
	hash := b.d.hash(key)
	if !b.load.wants(int(hash >> (64 - shardBits))) {
		return true
	}
	b.entries = append(b.entries, batchEntry{hash, len(b.keys), it})
	b.keys = append(b.keys, key...)
	return len(b.entries) < batchItems && len(b.keys) < batchKeySize
}

// PutIfNewer puts each item as Keydir.PutIfNewer does, passes each result to fn, and empties the
// batch. Items of the same key are put in the order in which they were added. fn must not call the
// Keydir.
func (b *Batch) PutIfNewer(fn func(it, old Item, existed, stored bool)) {
	ends := b.sort()
	for i, from := 0, uint32(0); i < shards; i++ {
		if from < ends[i] {
			b.putShard(i, b.order[from:ends[i]], fn)
		}
		from = ends[i]
	}
	b.entries, b.keys = b.entries[:0], b.keys[:0]
	b.load.keepInRoom()
}

// sort fills b.order with a counting sort. It returns where the entries of each shard end in
// b.order.
func (b *Batch) sort() *[shards]uint32 {
	var ends [shards]uint32
	for i := range b.entries {
		ends[b.entries[i].hash>>(64-shardBits)]++
	}
	sum := uint32(0)
	for i, n := range ends {
		ends[i] = sum // for now, where the entries of the shard begin
		sum += n
	}
	if cap(b.order) < len(b.entries) {
		b.order = make([]uint32, max(len(b.entries), batchItems))
	}
	b.order = b.order[:len(b.entries)]
	for i := range b.entries {
		next := &ends[b.entries[i].hash>>(64-shardBits)]
		b.order[*next] = uint32(i)
		*next++
	}
	return &ends
}

// putShard puts items of one shard.
func (b *Batch) putShard(n int, order []uint32, fn func(it, old Item, existed, stored bool)) {
	s := &b.d.shards[n]
	s.mu.Lock()
	defer s.mu.Unlock()
	if !b.load.wants(n) { // the pass has given up the shard since Add
		return
	}
	if len(s.slots) > 0 {
		var seen uint32
		for _, i := range order {
			seen ^= s.slots[s.slots.home(slotHash(b.entries[i].hash))].addr
		}
		runtime.KeepAlive(seen)
	}
	for _, i := range order {
		e := &b.entries[i]
		var old Item
		existed, stored := s.updateLocked(b.d, e.hash, b.key(int(i)), &e.item, &old, true)
		fn(e.item, old, existed, stored)
	}
}

func (b *Batch) key(i int) []byte {
	if i+1 < len(b.entries) {
		return b.keys[b.entries[i].key:b.entries[i+1].key]
	}
	return b.keys[b.entries[i].key:]
}
