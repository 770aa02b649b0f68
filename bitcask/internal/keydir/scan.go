package keydir

// A cursor is the top 48 bits of a hash. It is that short because some clients have no 64-bit
// integers.
const cursorShift = 16

// Scan calls fn for about count keys, and returns the cursor for the next call. The first call gets
// cursor 0. When Scan returns 0, it has passed all keys.
//
// A key that exists from the first call to the last is passed at least once, even if the store
// restarts meanwhile, or another replica with the same seed continues the scan. A key that is added
// or deleted during the scan may be passed or not. If a shard changes, some of its keys may be
// passed twice.
//
// fn runs under the read lock of a shard: it must be quick and must not call methods of the Keydir.
// The key is valid only during the call.
func (d *Keydir) Scan(cursor uint64, count int, fn func(key []byte, it Item)) (next uint64) {
	if cursor >= 1<<(64-cursorShift) {
		return 0 // Scan never returned this cursor
	}
	count = max(count, 1)
	from := cursor << cursorShift
	for n := d.NextShard(int(from >> (64 - shardBits))); n < shards; n = d.NextShard(n + 1) {
		i := uint64(n)
		from = max(from, i<<(64-shardBits))
		seen, next, more := d.shards[i].scan(d, from, count, fn)
		if more {
			return (i<<(64-shardBits) | next) >> cursorShift
		}
		count -= seen
		from = (i + 1) << (64 - shardBits)
		if count <= 0 {
			return from >> cursorShift // after the last shard, from has overflowed to 0, which means the end
		}
	}
	return 0
}

// scan calls fn for the keys of a shard whose hashes are >= from. If it stops before the end, more
// is true, and next is the hash at which to continue, without the bits that select the shard.
func (s *shard) scan(d *Keydir, from uint64, count int, fn func(key []byte, it Item)) (seen int, next uint64, more bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	n := len(s.slots)
	if s.used == 0 {
		return 0, 0, false
	}
	// A key lies at its home slot or after it, with no empty slot between. So begin at the home
	// slot of the lowest wanted hash, and stop only at an empty slot. After the last slot, the loop
	// continues at the first one, with i >= n.
	for i := s.slots.home(slotHash(from)); ; i++ {
		at := &s.slots[i%n]
		if at.addr == 0 {
			if i >= n {
				return seen, 0, false
			}
			if seen >= count && i+1 < n {
				return seen, s.slots.firstHash(i+1) << (32 - shardBits), true
			}
			continue
		}
		r := s.holding.record(at)
		// If the end of the table is full, keys whose home slot is there lie at the beginning. Pass
		// them to fn only after the last slot, to keep the order of the hashes.
		home := i - s.slots.distance(i%n, at.hash)
		if home >= 0 && home < n && (at.hash > slotHash(from) || d.hash(r.key()) >= from) {
			fn(r.key(), at.item(r, d.Flushes()))
			seen++
		}
	}
}

// Shards is the number of shards.
const Shards = shards

// ShardOf returns the number of the shard that has a key.
func (d *Keydir) ShardOf(key []byte) int { return int(d.hash(key) >> (64 - shardBits)) }

// NextShard returns the first shard, beginning at from, that may have keys. It returns Shards if
// there is none.
func (d *Keydir) NextShard(from int) int { return d.occupied.next(from) }

// EachInShard calls fn once for each key of a shard. The rules for fn are those of Scan.
func (d *Keydir) EachInShard(shard int, fn func(key []byte, it Item)) {
	s := &d.shards[shard]
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.used > 0 {
		s.holding.each(d.Flushes(), fn)
	}
}
