// Package keydir is the index of a Bitcask: for every key, where its record lies on disk.
//
//	d := keydir.New(seed)
//	defer d.Close()
//	d.Put(key, keydir.Item{Position: pos, Version: index})
//	it, ok := d.Get(key)
//
// It is built for many small keys. Besides its own length, a key takes 14 bytes in its record, and
// 18.3 to 22.6 bytes in the hash table (up to 9 more if there are fewer than half a million keys).
// All this is outside the Go heap: the garbage collector does not scan it, and the memory of
// deleted keys goes back to the operating system. Get, Put and Delete allocate nothing.
//
//	Keydir ── 1024 shards, by the top 10 bits of the key's hash, each with a lock
//	  shard ── table: slots of 16 bytes (hash, address, position), linear probing, hash order
//	    └───── arena: the records, one after another in chunks of at most 64 KiB
//
// Each shard grows, shrinks and compacts separately. So a put waits at most for the work on one
// shard: about ten thousand keys in a store with ten million.
//
// Views are copy-on-write: opening a view pins the memory of each shard, and the first change of a
// pinned shard copies that memory.
//
// All methods are safe for concurrent use. The package starts no goroutines. Methods panic if the
// system has no memory left, or if the caller passes a key of more than 65535 bytes or a version of
// more than 56 bits.
package keydir

import (
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"

	"github.com/raftcask/raftcask/bitcask/internal/offheap"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

const (
	shardBits = 10
	shards    = 1 << shardBits
)

// Position is the place of a record on disk.
type Position struct {
	Segment uint32
	Offset  uint32
	Size    uint32 // of the whole record on disk
}

// Item is what the index knows about a key.
type Item struct {
	Position
	Version   uint64 // less than 2^56
	ExpireAt  int64  // ms since 1970; 0: never
	Kind      keyspace.Kind
	Tombstone bool // only while loading: the key was deleted at this version
	Stale     bool // a flush has deleted the key; never stored, see flush.go
}

// Keydir maps keys to items. Make one with New.
type Keydir struct {
	digest xxhash.Digest // seeded; never written to
	pool   offheap.Pool
	shards []shard
	// occupied has the shards that may have keys, so that a walk of a small store skips the others.
	occupied shardSet
	totals   totals
	// These are the numbers of keys and of record bytes that each shard will probably get. Expect
	// sets them, and DropTombstones sets them back to 0.
	expectKeys, expectBytes atomic.Int64
	// Only one goroutine at a time may lock all shards: lockAll holds this mutex.
	all     sync.Mutex
	flushes flushes
	// While delayed is true, no shard is compacted. overdue says that one should have been.
	delayed, overdue atomic.Bool
}

// New returns an empty Keydir. Keydirs with the same seed understand each other's Scan cursors.
func New(seed uint64) *Keydir {
	d := &Keydir{shards: make([]shard, shards)}
	d.digest.ResetWithSeed(seed)
	for i := range d.shards {
		d.shards[i].number = uint16(i)
	}
	return d
}

// shard returns the shard of a hash.
func (d *Keydir) shard(h uint64) *shard { return &d.shards[h>>(64-shardBits)] }

// Get returns the item of a key.
func (d *Keydir) Get(key []byte) (it Item, ok bool) { return d.GetAhead(key, nil) }

// GetAhead is Get for a caller that will read the record from disk. Before it compares the key, it
// tells ahead where the record probably is, so that the caller can prefetch it. ahead may be nil,
// and must not call the Keydir.
func (d *Keydir) GetAhead(key []byte, ahead func(segment, offset uint32)) (it Item, ok bool) {
	ok = d.get(d.hash(key), key, ahead, &it)
	return it, ok
}

func (d *Keydir) get(h uint64, key []byte, ahead func(segment, offset uint32), it *Item) (found bool) {
	s := d.shard(h)
	s.mu.RLock()
	defer s.mu.RUnlock()
	if ahead != nil {
		s.prefetchSlots(h)
		if at := s.candidate(h); at != nil {
			ahead(at.segment, at.offset)
		}
	}
	i, ok := s.find(h, key)
	if !ok {
		return false
	}
	*it = Item{}
	s.load(i, it)
	d.flushes.markStale(key, it)
	return true
}

// Put stores an item, and returns the one that it replaced, if any.
func (d *Keydir) Put(key []byte, it Item) (old Item, replaced bool) {
	replaced, _ = d.update(key, &it, &old, false)
	if replaced {
		d.flushes.markStale(key, &old)
		d.flushes.count(key, &old, -1)
	}
	return old, replaced
}

// PutIfNewer stores an item unless one with a higher version is there. It is for loading, where
// records come in any order.
func (d *Keydir) PutIfNewer(key []byte, it Item) (old Item, existed, stored bool) {
	existed, stored = d.update(key, &it, &old, true)
	return old, existed, stored
}

// Holds reports whether the current record of a key is at this place on disk. It does not compare
// keys, because only one record can be at a place.
func (d *Keydir) Holds(key []byte, segment, offset uint32) bool {
	h := d.hash(key)
	s := d.shard(h)
	s.mu.RLock()
	defer s.mu.RUnlock()
	_, ok := s.findPlace(h, segment, offset)
	return ok
}

// Hash returns the hash of a key. It takes no lock, so the function of Scan may call it.
func (d *Keydir) Hash(key []byte) uint64 { return d.hash(key) }

// WithHash calls fn for the keys that have a hash. The rules for fn are those of Scan.
func (d *Keydir) WithHash(h uint64, fn func(key []byte, it Item)) {
	s := d.shard(h)
	s.mu.RLock()
	defer s.mu.RUnlock()
	if len(s.slots) == 0 {
		return
	}
	for i := s.slots.home(slotHash(h)); s.slots[i].addr != 0; i = s.slots.next(i) {
		if at := &s.slots[i]; at.hash == slotHash(h) {
			if r := s.holding.record(at); d.hash(r.key()) == h {
				fn(r.key(), at.item(r, d.Flushes()))
			}
		}
	}
}

// Find looks for a key with the hash h for which match returns true. It appends the key to buf, and
// returns its item. match must not call the Keydir.
func (d *Keydir) Find(h uint64, match func(key []byte) bool, buf []byte) (key []byte, it Item, ok bool) {
	s := d.shard(h)
	s.mu.RLock()
	defer s.mu.RUnlock()
	if len(s.slots) == 0 {
		return nil, it, false
	}
	for i := s.slots.home(slotHash(h)); s.slots[i].addr != 0; i = s.slots.next(i) {
		if at := &s.slots[i]; at.hash == slotHash(h) {
			if r := s.holding.record(at); match(r.key()) {
				return append(buf, r.key()...), at.item(r, d.Flushes()), true
			}
		}
	}
	return nil, it, false
}

// Move stores the new position of a record that was copied. Its key has the hash h. Version and
// expiry stay the same. If the key no longer has that record, Move changes nothing and returns
// false.
func (d *Keydir) Move(h uint64, segment, offset uint32, to Position) bool {
	s := d.shard(h)
	s.mu.Lock()
	defer s.mu.Unlock()
	i, ok := s.findPlace(h, segment, offset)
	if !ok {
		return false
	}
	var it Item
	s.load(i, &it)
	it.Position = to
	s.own(d)
	s.slots[i].setItem(s.holding.record(&s.slots[i]), &it)
	return true
}

// update stores an item. If onlyNewer is true, it does not replace an item of a higher version. It
// sets *old to the item that was there, if any.
func (d *Keydir) update(key []byte, it, old *Item, onlyNewer bool) (existed, stored bool) {
	d.check(key, it)
	h := d.hash(key)
	s := d.shard(h)
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.updateLocked(d, h, key, it, old, onlyNewer)
}

// check panics if the key or the version is too large for a record.
func (d *Keydir) check(key []byte, it *Item) {
	if len(key) > maxKeyBytes || it.Version > maxVersion {
		panic(fmt.Sprintf("keydir: key of %d bytes, version %d: out of range", len(key), it.Version))
	}
}

func (s *shard) updateLocked(d *Keydir, h uint64, key []byte, it, old *Item, onlyNewer bool) (existed, stored bool) {
	i, existed := s.find(h, key)
	if existed {
		s.load(i, old)
	}
	outdated := onlyNewer && existed && it.Version < old.Version
	if s.closed || outdated {
		return existed, false
	}
	if existed {
		s.replace(d, i, h, key, it)
	} else {
		s.insert(d, h, key, it)
	}
	return existed, true
}

// Delete removes a key and returns what was there.
func (d *Keydir) Delete(key []byte) (old Item, existed bool) {
	h := d.hash(key)
	s := d.shard(h)
	s.mu.Lock()
	defer s.mu.Unlock()
	i, ok := s.find(h, key)
	if !ok {
		return Item{}, false
	}
	s.load(i, &old)
	s.remove(d, i)
	s.collect(d)
	d.flushes.markStale(key, &old)
	d.flushes.count(key, &old, -1)
	return old, true
}

// DelayCompaction keeps the memory of deleted keys until Compact is called. A shard that loses most
// of its keys is then copied once, instead of after each eighth of what is left.
func (d *Keydir) DelayCompaction() { d.delayed.Store(true) }

// Compact ends DelayCompaction. It locks one shard at a time.
func (d *Keydir) Compact() {
	d.delayed.Store(false)
	if !d.overdue.Swap(false) {
		return
	}
	for i := range d.shards {
		s := &d.shards[i]
		s.mu.Lock()
		s.collect(d)
		s.mu.Unlock()
	}
}

// Bytes is the memory held outside the Go heap, copies for open views included.
func (d *Keydir) Bytes() int64 { return d.pool.Bytes() }

// Expect prepares for loading, so that memory need not grow step by step. The argument keys is the
// approximate number of keys that will come, and keyBytes is their total length. If fewer keys
// come, DropTombstones frees the excess.
func (d *Keydir) Expect(keys, keyBytes int) {
	d.expectKeys.Store(int64(keys / shards))
	d.expectBytes.Store(int64((keys*headerBytes + keyBytes) / shards))
}

// DropTombstones ends loading. It removes the tombstones, which only loading needs.
func (d *Keydir) DropTombstones() {
	d.expectKeys.Store(0)
	d.expectBytes.Store(0)
	for i := range d.shards {
		s := &d.shards[i]
		s.mu.Lock()
		s.dropTombstones(d)
		s.mu.Unlock()
	}
}

// Clear removes all keys in one step, so that no reader finds only a part of them. Open views keep
// all keys.
func (d *Keydir) Clear() { d.clear(false) }

// Close empties the Keydir and frees its memory, except what open views still use. After Close, Put
// stores nothing.
func (d *Keydir) Close() { d.clear(true) }

func (d *Keydir) clear(closing bool) {
	var unused []*holding
	d.lockAll()
	d.flushes.clear()
	for i := range d.shards {
		s := &d.shards[i]
		s.closed = s.closed || closing
		h := s.detach(d)
		if h == nil {
			continue
		}
		h.refs--
		if h.refs == 0 {
			unused = append(unused, h)
		}
	}
	d.unlockAll()
	// Freeing memory takes system calls, so do it after unlocking the shards.
	for _, h := range unused {
		h.free(&d.pool)
	}
}

// lockAll locks all shards. Taking a thousand free locks takes about ten microseconds.
func (d *Keydir) lockAll() {
	d.all.Lock()
	for i := range d.shards {
		d.shards[i].mu.Lock()
	}
}

func (d *Keydir) unlockAll() {
	for i := range d.shards {
		d.shards[i].mu.Unlock()
	}
	d.all.Unlock()
}
