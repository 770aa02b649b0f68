package engine

import (
	"bytes"
	"sort"

	"github.com/raftcask/raftcask/bitcask/internal/keydir"
	"github.com/raftcask/raftcask/internal/sys/threshold"
)

// EachKey calls fn once for each key of the pin that begins with prefix, also if it has expired.
// fn runs without locks, and must not keep the key.
//
// With inOrder, EachKey takes time only for the keys with the prefix, if the store has them sorted.
// It may then leave out the keys between the present one and a Step.Seek. The calls of fn have no
// certain order either way.
func (p *Pin) EachKey(prefix []byte, inOrder bool, fn func(key []byte, it Item) Step) error {
	w := &keyWalk{pin: p, prefix: prefix, inOrder: inOrder, from: prefix}
	for !w.done {
		if err := w.nextPage(); err != nil {
			return err
		}
		for i, key := range w.page.keys {
			it, exists := w.page.Item(i)
			if !exists || !bytes.HasPrefix(key, prefix) {
				continue
			}
			step := fn(key, it)
			if step.Stop {
				return nil
			}
			if w.inOrder && bytes.Compare(step.Seek, w.from) > 0 {
				w.from = bytes.Clone(step.Seek)
			}
		}
	}
	return nil
}

// keyWalk is the state of one EachKey.
type keyWalk struct {
	pin     *Pin
	prefix  []byte
	inOrder bool
	from    []byte     // the keys below it are done
	shards  *shardWalk // nil while the walk is in order
	page    keyPage
	passed  int // keys in the pages that were in order
	done    bool
}

func (w *keyWalk) nextPage() error {
	v, pg := &w.pin.store.visible, &w.page
	v.RLock()
	defer v.RUnlock()
	if v.segments == nil {
		return ErrClosed
	}
	w.inOrder = w.inOrder && w.pin.keepsOrderLocked() && v.orders.isComplete()
	if !w.inOrder {
		w.fillFromShardsLocked()
		return nil
	}
	pg.fillLocked(v, &v.orders.keys, w.pin, w.from, false, nextPageKeys(w.passed))
	w.passed += len(pg.keys)
	w.done = !pg.more
	if pg.more {
		last := pg.keys[len(pg.keys)-1]
		w.from, w.done = append(bytes.Clone(last), 0), !bytes.HasPrefix(last, w.prefix)
	}
	return nil
}

// fillFromShardsLocked ends the page with the step in which it has looked at enough keys.
func (w *keyWalk) fillFromShardsLocked() {
	if w.shards == nil {
		w.shards = &shardWalk{pin: w.pin, historyFrom: w.from}
	}
	pg := &w.page
	pg.keys, pg.places, pg.names = pg.keys[:0], pg.places[:0], pg.names[:0]
	for seen := 0; !w.shards.done && seen < threshold.Count(pageKeys) && len(pg.names) <= pageBytes; {
		w.shards.skipEmptyLocked()
		seen += w.shards.stepLocked(func(key []byte, place snapshotPlace) {
			if !bytes.HasPrefix(key, w.prefix) || bytes.Compare(key, w.from) < 0 {
				return
			}
			place.item.Stale = w.pin.flushes.Stale(key, place.item.Version) // a later flush does not count
			start := len(pg.names)
			pg.names = append(pg.names, key...)
			pg.keys, pg.places = append(pg.keys, pg.names[start:len(pg.names):len(pg.names)]), append(pg.places, place)
		})
	}
	w.done = w.shards.done
}

// shardWalk finds each key of a pin exactly once, in no order. It walks the shards of the keydir,
// and then the history. There it takes only the values that were replaced before the walk reached
// their shard, because it has found the others.
type shardWalk struct {
	pin         *Pin
	next        int // the shards below it are done
	stretches   []stretch
	historyFrom []byte // the keys of the history below it are done
	done        bool
}

// stretch is the shards that a walk has passed between two commits.
type stretch struct {
	first int    // the shard with which it begins
	index uint64 // the last entry that was visible then
}

// reachedAt returns the last entry that was visible when the walk passed a shard.
func (w *shardWalk) reachedAt(shard int) uint64 {
	after := sort.Search(len(w.stretches), func(i int) bool { return w.stretches[i].first > shard })
	return w.stretches[after-1].index
}

// stepLocked passes the keys of a shard, or of a part of the history, to fn. It returns at how many
// it has looked. The caller has read-locked visible.
func (w *shardWalk) stepLocked(fn func(key []byte, place snapshotPlace)) (seen int) {
	p := w.pin
	if w.next == keydir.Shards {
		return w.stepInHistoryLocked(fn)
	}
	keys, segments := p.keysLocked()
	keys.EachInShard(w.next, func(key []byte, it keydir.Item) {
		seen++
		if it.Version <= p.Index {
			fn(key, snapshotPlace{it, segments[it.Segment]})
		}
	})
	w.advanceLocked(w.next + 1)
	return seen
}

// skipEmptyLocked passes the following shards that have no keys.
func (w *shardWalk) skipEmptyLocked() {
	keys, _ := w.pin.keysLocked()
	if next := keys.NextShard(w.next); next > w.next {
		w.advanceLocked(next)
	}
}

// advanceLocked notes that the shards below next are done.
func (w *shardWalk) advanceLocked(next int) {
	index := w.pin.store.committer.point.Load().index
	if n := len(w.stretches); n == 0 || w.stretches[n-1].index != index {
		w.stretches = append(w.stretches, stretch{w.next, index})
	}
	w.next = next
}

func (w *shardWalk) stepInHistoryLocked(fn func(key []byte, place snapshotPlace)) (seen int) {
	p := w.pin
	var keys [][]byte
	w.done = true
	p.history.walk(w.historyFrom, false, func(key []byte) bool {
		if len(keys) == threshold.Count(pageKeys) {
			w.historyFrom, w.done = key, false
			return false
		}
		keys = append(keys, key)
		return true
	})
	for _, key := range keys {
		old := p.history.find(key, p.Index)
		if old != nil && old.replacedAt <= w.reachedAt(p.store.visible.keys.ShardOf(key)) {
			fn(key, old.place)
		}
	}
	return len(keys)
}
