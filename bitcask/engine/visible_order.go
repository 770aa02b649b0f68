package engine

import (
	"bytes"
	"encoding/binary"
	"errors"
	"sync/atomic"

	"github.com/raftcask/raftcask/bitcask/internal/keydir"
	"github.com/raftcask/raftcask/bitcask/internal/order"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/sys/buffer"
)

// ErrUnordered means that the store does not have its keys in order: Options.Ordered is not set, or
// the store is still sorting them after Open or Adopt. Transactions sort the keys, or wait.
var ErrUnordered = errors.New("bitcask: the keys are not in order")

// orders has the keys in the order of their bytes, and in the order of their expiry. Both are made
// from the keydir, so nothing about them is on disk. Commits change them while visible is locked.
// Until they are complete, the sorter adds to them while visible is read-locked, and no other
// reader looks at them.
type orders struct {
	keys     order.Set
	queues   order.Set   // the keys of lists, sorted sets and streams once more; see WalkQueues
	expiries order.Set   // of expiryItems
	timers   order.Set   // the same for the timers of leases, which must not wait behind other keys
	complete atomic.Bool // the sets have all keys
	sorter   *sorter     // nil from then on
}

// expiryItem is an expiry time in 6 bytes, and then the hash of its key, by which the keydir finds
// the key.
type expiryItem [6 + 8]byte

// lastExpiry is the latest time that an expiryItem can hold. It is in the year 10889.
const lastExpiry = 1<<48 - 1

func newExpiryItem(expireAt int64, hash uint64) (item expiryItem) {
	binary.BigEndian.PutUint64(item[:], uint64(min(max(expireAt, 0), lastExpiry))<<16)
	binary.BigEndian.PutUint64(item[6:], hash)
	return item
}

// note records that a key has changed from one item to another. A nil item means that the key is
// absent. note does nothing in a store without orders. Nodes of collections are left out, because
// nobody lists them.
func (o *orders) note(keys *keydir.Keydir, key []byte, from, to *keydir.Item) {
	if o == nil {
		return
	}
	if from != nil && from.Kind == keyspace.Node {
		from = nil
	}
	if to != nil && to.Kind == keyspace.Node {
		to = nil
	}
	if from == nil && to == nil {
		return
	}
	switch was, is := isQueue(from), isQueue(to); {
	case is && !was:
		o.queues.Add(key)
	case was && !is:
		o.queues.Remove(key)
	}
	var before, after int64
	if from != nil {
		before = from.ExpireAt
	}
	if to != nil {
		after = to.ExpireAt
	}
	switch {
	case to == nil:
		o.keys.Remove(key)
	case !to.Stale && (from == nil || from.Stale):
		o.keys.Add(key)
	}
	if before == after {
		return
	}
	byExpiry, hash := &o.expiries, keys.Hash(key)
	if keyspace.IsTimer(key) {
		byExpiry = &o.timers
	}
	if before != 0 {
		item := newExpiryItem(before, hash)
		byExpiry.Remove(item[:])
	}
	if after != 0 {
		item := newExpiryItem(after, hash)
		byExpiry.Add(item[:])
	}
}

func isQueue(it *keydir.Item) bool {
	if it == nil || it.Stale {
		return false
	}
	kind := it.Kind.Type()
	return kind == keyspace.List || kind == keyspace.SortedSet || kind == keyspace.Stream
}

func (o *orders) clear() {
	if o != nil {
		o.keys.Clear()
		o.queues.Clear()
		o.expiries.Clear()
		o.timers.Clear()
	}
}

func (o *orders) isComplete() bool { return o != nil && o.complete.Load() }

// successor returns empty orders that can take the place of o.
func (o *orders) successor() *orders {
	if o == nil {
		return nil
	}
	return new(orders)
}

// beginOrdersLocked begins to fill empty orders from the keydir, if the store keeps any.
func (v *liveData) beginOrdersLocked() {
	if v.orders == nil && v.opts.Ordered {
		v.orders = new(orders)
	}
	o := v.orders
	if o == nil {
		return
	}
	o.keys.Source, o.queues.Source = sourceOf(v.keys), sourceOf(v.keys)
	if v.keys.Len() == 0 {
		o.complete.Store(true)
		return
	}
	o.sorter = &sorter{visible: v, orders: o}
	v.sortNow.Notify()
}

// sourceOf lets an order leave the ends of long keys to the keydir.
func sourceOf(keys *keydir.Keydir) order.Source {
	return order.Source{Hash: keys.Hash, Key: func(tag order.Tag) []byte {
		key, _, _ := keys.Find(tag.Hash, tag.Matches, nil)
		return key
	}}
}

// InOrder reports whether Walk and ExpiredKeys work now.
func (s *Store) InOrder() bool {
	s.visible.RLock()
	defer s.visible.RUnlock()
	return s.visible.orders.isComplete()
}

// Step is what Walk does after it has passed a key. The zero value goes on to the next key.
type Step struct {
	Take bool   // add the key to the read snapshot, so that its value can be read
	Stop bool   // end the walk
	Seek []byte // go on with the first key that is not below this one, which must be above the present key
}

// Walk passes the keys from the given one on to visit, in order, and at one moment. Expired keys
// are included, nodes of collections and flushed keys are not. Commits wait meanwhile, so visit
// must be quick and must end the walk soon. It must not call the store, or keep the key. The caller
// must close the read snapshot.
func (s *Store) Walk(from []byte, visit func(key []byte, it Item) Step) (*ReadSnapshot, error) {
	return s.walk(func(o *orders) *order.Set { return &o.keys }, from, visit)
}

// WalkQueues is Walk for the keys of lists, sorted sets and streams. It takes no time for the other
// keys, so it finds a few queues among millions of strings at once.
func (s *Store) WalkQueues(from []byte, visit func(key []byte, it Item) Step) (*ReadSnapshot, error) {
	return s.walk(func(o *orders) *order.Set { return &o.queues }, from, visit)
}

func (s *Store) walk(setOf func(*orders) *order.Set, from []byte, visit func(key []byte, it Item) Step) (*ReadSnapshot, error) {
	s.visible.RLock()
	defer s.visible.RUnlock()
	if s.visible.segments == nil {
		return nil, ErrClosed
	}
	if !s.visible.orders.isComplete() {
		return nil, ErrUnordered
	}
	m := &ReadSnapshot{Now: s.Now(), Index: s.committer.point.Load().index}
	var names buffer.Slab
	for more := true; more; {
		more = false
		s.visible.ascend(setOf(s.visible.orders), from, func(key []byte, it keydir.Item) bool {
			if it.Stale { // a timer, which no span of its flush has taken out
				return true
			}
			seg := s.visible.segments[it.Segment]
			step := visit(key, itemOf(seg, key, it))
			if step.Take {
				m.keys, m.places = append(m.keys, names.Clone(key)), append(m.places, snapshotPlace{it, seg})
			}
			from, more = step.Seek, step.Seek != nil && !step.Stop
			return !step.Stop && !more
		})
	}
	s.visible.hold(m)
	return m, nil
}

// cutKeyBytes is how much more of a key ascend prefetches if the order has cut it. The processor
// finds the rest of a longer key by itself.
const cutKeyBytes = 192

// ascend is set.Ascend with the item of each key. Once the walk has turned out to be long, it
// prefetches the keydir's memory for several keys at a time. The caller holds visible.
func (v *liveData) ascend(set *order.Set, from []byte, fn func(key []byte, it keydir.Item) bool) {
	var (
		keys    = v.keys
		names   []byte // the collected keys, one after the other
		whole   []byte // the last key that was cut
		ends    [keydir.PrefetchKeys + 1]int
		tags    [keydir.PrefetchKeys]order.Tag
		hashes  [keydir.PrefetchKeys]uint64
		n, seen int
		more    = true
	)
	visit := func(key []byte, tag order.Tag) bool { // the order has only keys that the keydir has
		if tag.IsZero() {
			it, _ := keys.Get(key)
			return fn(key, it)
		}
		var it keydir.Item
		whole, it, _ = keys.Find(tag.Hash, tag.Matches, whole[:0])
		return fn(whole, it)
	}
	key := func(i int) []byte { return names[ends[i]:ends[i+1]:ends[i+1]] }
	pass := func() {
		moreBytes := 0
		for i, tag := range tags[:n] {
			if tag.IsZero() {
				hashes[i] = keys.Hash(key(i))
			} else {
				hashes[i], moreBytes = tag.Hash, cutKeyBytes
			}
		}
		keys.PrefetchHashes(hashes[:n], moreBytes)
		for i := 0; i < n && more; i++ {
			more = visit(key(i), tags[i])
		}
		n, names = 0, names[:0]
	}
	set.AscendStored(from, func(next []byte, tag order.Tag) bool {
		seen++
		if seen <= keydir.PrefetchKeys {
			return visit(next, tag)
		}
		names, tags[n] = append(names, next...), tag
		n++
		ends[n] = len(names)
		if n == keydir.PrefetchKeys {
			pass()
		}
		return more
	})
	pass()
}

// ExpiredKeys returns the keys that have expired at a time, the earliest first. It stops at limit
// keys, or when they have a MiB together. It takes time only for the keys that it finds. It
// leaves out the timers of a node's leases.
func (s *Store) ExpiredKeys(now int64, limit int) (keys [][]byte, err error) {
	return s.visible.expiredIn(func(o *orders) *order.Set { return &o.expiries }, now, limit)
}

// ExpiredTimers is ExpiredKeys for the timers of a node's leases.
func (s *Store) ExpiredTimers(now int64, limit int) (keys [][]byte, err error) {
	return s.visible.expiredIn(func(o *orders) *order.Set { return &o.timers }, now, limit)
}

func (v *liveData) expiredIn(set func(*orders) *order.Set, now int64, limit int) (keys [][]byte, err error) {
	v.RLock()
	defer v.RUnlock()
	if !v.orders.isComplete() {
		return nil, ErrUnordered
	}
	last, room := newExpiryItem(now, 1<<64-1), 1<<20
	set(v.orders).Ascend(nil, func(item []byte) bool {
		if bytes.Compare(item, last[:]) > 0 {
			return false
		}
		v.keys.WithHash(binary.BigEndian.Uint64(item[6:]), func(key []byte, it keydir.Item) {
			if (Item{ExpireAt: it.ExpireAt}).Expired(now) {
				keys, room = append(keys, bytes.Clone(key)), room-len(key)
			}
		})
		return len(keys) < limit && room > 0
	})
	return keys, nil
}
