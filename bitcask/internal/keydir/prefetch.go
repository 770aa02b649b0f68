package keydir

import "github.com/raftcask/raftcask/bitcask/internal/prefetch"

// In a large Keydir, a lookup waits for memory twice: for the slot, and then for the record with
// the key. The functions here let these waits overlap with others. They change nothing.

const (
	// PrefetchKeys is the largest number of keys for Prefetch. A processor can wait for about that
	// many cache lines at once.
	PrefetchKeys = 16
	// prefetchSlots covers most searches in a table that is 7/8 full.
	prefetchSlots = 12
	// prefetchChunks covers the arena of a shard, up to about ten million keys in all.
	prefetchChunks = 5
	// prefetchBytes covers the record of a key of usual length.
	prefetchBytes = 48
)

// Prefetch prepares for lookups or changes of n keys, which key(0) to key(n-1) return.
func (d *Keydir) Prefetch(n int, key func(i int) []byte) {
	d.PrefetchAhead(n, key, nil)
}

// PrefetchAhead is Prefetch for a caller that will read the records from disk; see GetAhead.
func (d *Keydir) PrefetchAhead(n int, key func(i int) []byte, ahead func(segment, offset uint32)) {
	var hashes [PrefetchKeys]uint64
	for i := range n {
		hashes[i] = d.hash(key(i))
	}
	d.prefetchHashes(hashes[:n], 0, ahead)
}

// GetAll is PrefetchAhead and then Get for up to PrefetchKeys keys, but hashes each only once. It
// passes nil to fn for a missing key. The item is valid only during the call.
func (d *Keydir) GetAll(keys [][]byte, ahead func(segment, offset uint32), fn func(key []byte, it *Item)) {
	var hashes [PrefetchKeys]uint64
	for i, key := range keys {
		hashes[i] = d.hash(key)
	}
	d.prefetchHashes(hashes[:len(keys)], 0, ahead)
	var it Item
	for i, key := range keys {
		if found := d.get(hashes[i], key, nil, &it); found {
			fn(key, &it)
		} else {
			fn(key, nil)
		}
	}
}

// PrefetchHashes is Prefetch for keys whose hashes are known. If the caller knows that the keys are
// long, it passes about how many more bytes than usual they have.
func (d *Keydir) PrefetchHashes(hashes []uint64, moreBytes int) {
	d.prefetchHashes(hashes, moreBytes, nil)
}

func (d *Keydir) prefetchHashes(hashes []uint64, moreBytes int, ahead func(segment, offset uint32)) {
	for _, h := range hashes {
		d.prefetchHome(h)
	}
	for _, h := range hashes {
		s := d.shard(h)
		s.mu.RLock()
		if at := s.candidate(h); at != nil {
			r := s.holding.record(at)
			prefetch.Slice(r[:min(len(r), prefetchBytes+moreBytes)])
			if ahead != nil {
				ahead(at.segment, at.offset)
			}
		}
		s.mu.RUnlock()
	}
}

// PrefetchSlots prepares for a change of one key that follows after other work. It does not wait
// for the slots.
func (d *Keydir) PrefetchSlots(key []byte) { d.prefetchHome(d.hash(key)) }

func (d *Keydir) prefetchHome(h uint64) {
	s := d.shard(h)
	s.mu.RLock()
	s.prefetchSlots(h)
	s.mu.RUnlock()
}

// prefetchSlots asks for the slots where the search for a hash begins, and for the list of chunks,
// which leads from a slot to its record.
func (s *shard) prefetchSlots(h uint64) {
	if s.holding == nil {
		return
	}
	home := s.slots.home(slotHash(h))
	prefetch.Slice(s.slots[home:min(home+prefetchSlots, len(s.slots))])
	chunks := s.holding.arena.chunks
	prefetch.Slice(chunks[:min(len(chunks), prefetchChunks)])
}

// candidate returns the first slot with the hash, which is nearly always that of the key. If there
// is no such slot, it returns nil.
func (s *shard) candidate(h uint64) *slot {
	if len(s.slots) == 0 {
		return nil
	}
	hash := slotHash(h)
	for i := s.slots.home(hash); s.slots[i].addr != 0; i = s.slots.next(i) {
		if at := &s.slots[i]; at.hash == hash {
			return at
		}
	}
	return nil
}
