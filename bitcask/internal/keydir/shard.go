package keydir

import (
	"bytes"
	"sync"

	"github.com/raftcask/raftcask/bitcask/internal/offheap"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// An arena is compacted when more than 1/garbageDen of it is garbage. So at most seven bytes are
// copied for each byte that is freed.
const garbageDen = 8

// shard holds the keys whose hashes have the same top bits.
type shard struct {
	mu       sync.RWMutex // guards the fields below
	slots    table        // copy of holding.slots, which saves a get one cache miss
	holding  *holding     // nil when there is no key
	used     int          // occupied slots
	number   uint16       // the index in Keydir.shards
	closed   bool
	keys     int                 // records that are not tombstones
	expiring int                 // keys that have an expiry
	reserved int                 // keys that begin with keyspace.Prefix
	hidden   *keyspace.KeyCounts // see countHidden; nil until such a key comes
	_        [24]byte            // pads the shard to two cache lines
}

// holding is the memory of a shard: a table, and the arena that the table points to. The mutex of
// the shard guards it. While refs > 1, the memory must not change, because views read it without a
// lock.
type holding struct {
	slots table
	block offheap.Block // the memory of the table
	arena arena
	refs  int // one for the shard that uses it, and one for each view that pins it
}

func (h *holding) record(s *slot) record { return h.arena.at(s.addr) }

func (h *holding) free(pool *offheap.Pool) {
	pool.Free(h.block)
	h.arena.free(pool)
}

func (h *holding) clone(pool *offheap.Pool) *holding {
	c := &holding{refs: 1}
	c.slots, c.block = makeTable(pool, len(h.slots))
	copy(c.slots, h.slots)
	c.arena = h.arena.clone(pool)
	return c
}

// find returns the slot of a key, or the empty slot where the key would go.
func (s *shard) find(h uint64, key []byte) (i int, ok bool) {
	if len(s.slots) == 0 {
		return 0, false
	}
	hash := slotHash(h)
	for i = s.slots.home(hash); ; i = s.slots.next(i) {
		at := &s.slots[i]
		if at.addr == 0 {
			return i, false
		}
		if at.hash == hash && bytes.Equal(s.holding.record(at).key(), key) {
			return i, true
		}
	}
}

// load stores the item of slot i in *it.
func (s *shard) load(i int, it *Item) {
	at := &s.slots[i]
	at.load(s.holding.record(at), it)
}

// findPlace returns the slot with the hash h that points to the given place on disk.
func (s *shard) findPlace(h uint64, segment, offset uint32) (i int, ok bool) {
	if len(s.slots) == 0 {
		return 0, false
	}
	hash := slotHash(h)
	for i = s.slots.home(hash); ; i = s.slots.next(i) {
		at := &s.slots[i]
		if at.addr == 0 {
			return i, false
		}
		if at.hash == hash && at.segment == segment && at.offset == offset {
			return i, true
		}
	}
}

// replace stores an item under the key that is in slot i.
func (s *shard) replace(d *Keydir, i int, h uint64, key []byte, it *Item) {
	s.own(d)
	at := &s.slots[i]
	r := s.holding.record(at)
	if r.expires() != (it.ExpireAt != 0) { // the item gains or loses its expiry, which changes the size of the record
		s.remove(d, i)
		s.insert(d, h, key, it)
		s.collect(d)
		return
	}
	s.count(r, -1)
	at.setItem(r, it)
	s.count(r, 1)
}

// insert adds a key that the shard does not have.
func (s *shard) insert(d *Keydir, h uint64, key []byte, it *Item) {
	s.own(d)
	if s.holding == nil {
		d.occupied.add(s.number)
		s.holding = &holding{refs: 1, arena: arena{expect: int(d.expectBytes.Load())}}
	}
	if s.slots.full(s.used + 1) {
		s.resize(d, max(s.used+1, int(d.expectKeys.Load())))
	}
	a := &s.holding.arena
	n := recordBytes(len(key), it.ExpireAt != 0)
	addr := a.address(n)
	if addr >= 1<<32 {
		panic("keydir: the keys of one shard exceed 4 GiB") // 4 TiB of keys in all
	}
	r := a.append(&d.pool, n)
	i := s.slots.place(slot{hash: slotHash(h), addr: uint32(addr)})
	s.slots[i].setItem(r, it)
	r.setKey(key)
	s.used++
	s.count(r, 1)
}

// remove deletes the key in slot i. Its record becomes garbage: the caller must call collect.
func (s *shard) remove(d *Keydir, i int) {
	s.own(d)
	r := s.holding.record(&s.slots[i])
	s.count(r, -1)
	s.holding.arena.garbage += r.bytes()
	s.used--
	s.slots.vacate(i)
}

// count updates the numbers of keys. delta is 1 for a new record, and -1 for one that is removed.
func (s *shard) count(r record, delta int) {
	if r.tombstone() {
		return
	}
	s.keys += delta
	if r.expires() {
		s.expiring += delta
	}
	if keyspace.Reserved(r.key()) {
		s.reserved += delta
		s.countHidden(r, delta)
	}
}

// countHidden counts a key with keyspace.Prefix. If it expires, it is subtracted from database 0,
// to which KeyCounts adds s.expiring.
func (s *shard) countHidden(r record, delta int) {
	if s.hidden == nil {
		s.hidden = new(keyspace.KeyCounts)
	}
	c, expiring := s.hidden, 0
	if r.expires() {
		expiring = delta
	}
	c.Databases[0].Expiring -= expiring
	if db, _, ok := keyspace.SplitDatabase(r.key()); ok {
		c.Databases[db].Keys += delta
		c.Databases[db].Expiring += expiring
	} else if db, _, ok := keyspace.HashOfTimer(r.key()); ok {
		c.FieldTimers[db] += delta
	}
	switch keyspace.Kind(r.flags() >> kindShift) {
	case keyspace.Node:
		c.Nodes += delta
	case keyspace.Trash:
		c.Trash += delta
	}
}

// own prepares a change of the shard. If a view uses the memory of the shard, own gives the shard a
// copy.
func (s *shard) own(d *Keydir) {
	d.totals.changed.add(s.number)
	if s.holding == nil || s.holding.refs == 1 {
		return
	}
	shared := s.holding
	s.hold(shared.clone(&d.pool))
	shared.refs--
}

// hold makes h the memory of the shard.
func (s *shard) hold(h *holding) { s.holding, s.slots = h, h.slots }

// collect compacts the shard if enough of its arena is garbage.
func (s *shard) collect(d *Keydir) {
	if s.holding == nil {
		return
	}
	switch a := &s.holding.arena; {
	case a.garbage*garbageDen <= a.bytes:
	case d.delayed.Load():
		d.overdue.Store(true)
	default:
		s.compact(d)
	}
}

// compact copies the table and its records, without the garbage, into memory of the right size.
func (s *shard) compact(d *Keydir) {
	if s.used == 0 {
		s.reset(d)
		return
	}
	d.totals.changed.add(s.number)
	old := s.holding
	h := &holding{refs: 1, arena: arena{expect: old.arena.bytes - old.arena.garbage}}
	h.slots, h.block = makeTable(&d.pool, sizeFor(s.used))
	for i := range old.slots {
		at := old.slots[i]
		if at.addr == 0 {
			continue
		}
		r := old.record(&at)
		r = r[:r.bytes()]
		at.addr = uint32(h.arena.address(len(r)))
		copy(h.arena.append(&d.pool, len(r)), r)
		h.slots.place(at)
	}
	s.hold(h)
	s.unref(d, old)
}

// resize moves the slots to a new table that has room for n keys.
func (s *shard) resize(d *Keydir, n int) {
	h := s.holding
	old, block := h.slots, h.block
	h.slots, h.block = makeTable(&d.pool, sizeFor(n))
	for _, at := range old {
		if at.addr != 0 {
			h.slots.place(at)
		}
	}
	d.pool.Free(block)
	s.slots = h.slots
}

// reset empties the shard. Views keep what they have pinned.
func (s *shard) reset(d *Keydir) {
	if h := s.detach(d); h != nil {
		s.unref(d, h)
	}
}

// detach empties the shard and returns its memory. The caller must drop the shard's reference to
// that memory.
func (s *shard) detach(d *Keydir) *holding {
	d.totals.changed.add(s.number)
	d.occupied.remove(s.number)
	h := s.holding
	s.holding, s.slots, s.used = nil, nil, 0
	s.keys = 0
	s.expiring = 0
	s.reserved, s.hidden = 0, nil
	return h
}

// unref drops one reference to h. If it was the last one, unref frees the memory.
func (s *shard) unref(d *Keydir, h *holding) {
	h.refs--
	if h.refs == 0 {
		h.free(&d.pool)
	}
}

// pinLocked returns the shard's contents for reading without a lock, or nil if it is empty.
func (s *shard) pinLocked() *holding {
	if s.holding != nil {
		s.holding.refs++
	}
	return s.holding
}

func (s *shard) unpin(d *Keydir, h *holding) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unref(d, h)
}

// dropTombstones removes all tombstones in one pass. It also frees memory that was allocated for
// more keys than there are.
func (s *shard) dropTombstones(d *Keydir) {
	if s.holding == nil {
		return
	}
	if s.used > s.keys {
		s.sweepTombstones(d)
	}
	if h := s.holding; h != nil {
		if sizeFor(s.used) < len(s.slots)*3/4 || h.arena.oversized() {
			s.compact(d)
		}
		s.holding.arena.expect = 0
	}
}

func (s *shard) sweepTombstones(d *Keydir) {
	s.own(d)
	h := s.holding
	for i := range h.slots {
		if at := &h.slots[i]; at.addr != 0 {
			if r := h.record(at); r.tombstone() {
				h.arena.garbage += r.bytes()
				s.used--
				at.addr = 0 // until resize builds a new table, find may miss keys that come after this slot
			}
		}
	}
	if s.used == 0 {
		s.reset(d)
		return
	}
	s.resize(d, s.used)
	s.collect(d)
}

// hash returns the same hash for a key on every node that uses the same seed.
func (d *Keydir) hash(key []byte) uint64 {
	digest := d.digest // a copy on the stack: seeding again would cost a few ns
	_, _ = digest.Write(key)
	return digest.Sum64()
}
