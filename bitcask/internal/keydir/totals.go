package keydir

import (
	"sync"

	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// Counts are numbers of keys, without tombstones.
type Counts struct {
	Keys     int
	Expiring int // those that have an expiry
	Reserved int // those that begin with keyspace.Prefix
}

// totals adds up the shards. A look at all shards takes 15 µs, so a reader of the totals looks only
// at those that have changed since the last one.
type totals struct {
	// changed is added to by a writer that holds the lock of the shard.
	changed shardSet

	mu     sync.Mutex // guards what follows; taken before the lock of a shard
	sum    share
	shares [shards]share // what each shard has added to sum
}

// share is the figures of one shard, or of all.
type share struct {
	Counts
	neededBytes int64
	hidden      *keyspace.KeyCounts // nil if there is no such key
}

// Counts counts the keys. Concurrent changes may be counted or not.
func (d *Keydir) Counts() Counts {
	d.totals.mu.Lock()
	defer d.totals.mu.Unlock()
	return d.sumLocked().Counts
}

// Len is the number of keys.
func (d *Keydir) Len() int { return d.Counts().Keys }

// NeededBytes is the memory that the keys need. Unlike Bytes, it leaves out garbage and the copies
// for views, and it takes each table to have the usual size for its keys. So each deletion lowers
// it at once.
func (d *Keydir) NeededBytes() int64 {
	d.totals.mu.Lock()
	defer d.totals.mu.Unlock()
	return d.sumLocked().neededBytes
}

// KeyCounts counts the records, without tombstones. Database 0 gets the keys that do not begin with
// keyspace.Prefix. Stale keys count for no database.
func (d *Keydir) KeyCounts() keyspace.KeyCounts {
	c := d.keyCounts()
	d.flushes.subtractFrom(&c)
	return c
}

// keyCounts counts stale keys like others.
func (d *Keydir) keyCounts() (c keyspace.KeyCounts) {
	d.totals.mu.Lock()
	defer d.totals.mu.Unlock()
	sum := d.sumLocked()
	if sum.hidden != nil {
		c = *sum.hidden
	}
	c.Databases[0].Keys += sum.Keys - sum.Reserved
	c.Databases[0].Expiring += sum.Expiring
	return c
}

// sumLocked brings the totals up to date.
func (d *Keydir) sumLocked() *share {
	t := &d.totals
	for i := t.changed.next(0); i < shards; i = t.changed.next(i + 1) {
		s, counted := &d.shards[i], &t.shares[i]
		t.sum.add(counted, -1)
		s.mu.RLock()
		t.changed.remove(s.number)
		counted.copyFrom(s)
		s.mu.RUnlock()
		t.sum.add(counted, 1)
	}
	return &t.sum
}

// copyFrom takes the figures of a shard, which the caller has locked.
func (sh *share) copyFrom(s *shard) {
	const slotShareBytes = 20 // for a key: the middle between a full table and one that has just grown
	sh.Counts, sh.neededBytes = Counts{s.keys, s.expiring, s.reserved}, 0
	if h := s.holding; h != nil {
		sh.neededBytes = int64(s.used*slotShareBytes + h.arena.bytes - h.arena.garbage)
	}
	switch {
	case s.hidden == nil:
		sh.hidden = nil
	case sh.hidden == nil:
		sh.hidden = new(*s.hidden)
	default:
		*sh.hidden = *s.hidden
	}
}

// add adds another share if sign is 1, and subtracts it if sign is -1.
func (sh *share) add(other *share, sign int) {
	sh.Keys += sign * other.Keys
	sh.Expiring += sign * other.Expiring
	sh.Reserved += sign * other.Reserved
	sh.neededBytes += int64(sign) * other.neededBytes
	if other.hidden == nil {
		return
	}
	if sh.hidden == nil {
		sh.hidden = new(keyspace.KeyCounts)
	}
	to, from := sh.hidden, other.hidden
	for db := range to.Databases {
		to.Databases[db].Keys += sign * from.Databases[db].Keys
		to.Databases[db].Expiring += sign * from.Databases[db].Expiring
		to.FieldTimers[db] += sign * from.FieldTimers[db]
	}
	to.Nodes += sign * from.Nodes
	to.Trash += sign * from.Trash
}
