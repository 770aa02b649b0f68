package feed

import (
	"context"
	"errors"
	"sync"
	"time"
)

// Waiter waits for the first entry that has something for its filter.
type Waiter struct {
	all    *waiters
	filter *Filter
	wake   func()

	// Once the waiter is in all, all.mu guards these fields.
	quiet     uint64 // no entry up to this one is a hit
	done, hit bool
	err       error
}

// Watch begins to wait for an entry after a position that changes a key of the filter, or deletes
// all keys. It calls wake once, when there is such an entry or the wait has failed, perhaps before
// Watch returns. wake must not block. The caller must call Stop.
func (f *Feed) Watch(filter *Filter, after uint64, wake func()) *Waiter {
	w := &Waiter{all: &f.waiters, filter: filter, wake: wake, quiet: after}
	for !w.done {
		matched, added := f.add(w)
		if added {
			return w
		}
		for w.quiet < matched && !w.done { // the method match is past these entries
			e, err := f.Entry(w.quiet + 1)
			if err != nil || filter.hits(e) {
				w.done, w.hit, w.err = true, err == nil, err
			} else {
				w.quiet++
			}
		}
	}
	wake()
	return w
}

// add adds a waiter, unless it is behind the method match. It returns how far that method is.
func (f *Feed) add(w *Waiter) (matched uint64, added bool) {
	ws := &f.waiters
	ws.mu.Lock()
	defer ws.mu.Unlock()
	first := len(ws.all) == 0
	if first {
		ws.matched = f.log.Applied()
	}
	select {
	case <-f.closed:
		w.done, w.err = true, ErrClosed
	default:
	}
	if w.done || w.quiet < ws.matched {
		return ws.matched, false
	}
	ws.addLocked(w)
	if first {
		f.toMatch.Notify()
		f.toFreshen.Notify()
	}
	return ws.matched, true
}

// Done reports whether the wait is over.
func (w *Waiter) Done() bool {
	w.all.mu.Lock()
	defer w.all.mu.Unlock()
	return w.done
}

// Stop ends the wait. No entry after the first position, up to quiet, has anything for the filter.
// If hit is true, the next entry has.
func (w *Waiter) Stop() (quiet uint64, hit bool, err error) {
	w.all.mu.Lock()
	defer w.all.mu.Unlock()
	if !w.done {
		w.all.endLocked(w, false, nil)
	}
	return w.quiet, w.hit, w.err
}

// match shows each new entry to the waiters, as long as there are any.
func (f *Feed) match(ctx context.Context) {
	ws := &f.waiters
	for ctx.Err() == nil {
		ws.mu.Lock()
		matched, idle := ws.matched, len(ws.all) == 0
		ws.mu.Unlock()
		if idle {
			select {
			case <-f.toMatch:
			case <-ctx.Done():
			}
			continue
		}
		if f.Await(ctx, matched+1) != nil {
			return
		}
		e, err := f.Entry(matched + 1)
		for _, w := range ws.show(matched+1, e, err) {
			w.wake()
		}
	}
}

// indexedBytes is how much of a prefix the waiters are sorted by. It limits the lookups for a key.
const indexedBytes = 256

type set map[*Waiter]struct{}

// waiters are those who wait, by their keys and prefixes.
type waiters struct {
	mu       sync.Mutex
	matched  uint64 // the waiters have been shown all entries up to this one
	all      set
	every    set // those with the filter everyEntry
	byKey    map[string]set
	byPrefix map[string]set
	lengths  map[int]int // how many keys of byPrefix have each length
	left     time.Time   // when the last waiter left
}

func (ws *waiters) init() {
	ws.all, ws.every, ws.byKey, ws.byPrefix, ws.lengths = set{}, set{}, map[string]set{}, map[string]set{}, map[int]int{}
}

func (ws *waiters) count() int {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	return len(ws.all)
}

func (ws *waiters) addLocked(w *Waiter) {
	ws.all[w] = struct{}{}
	if w.filter == everyEntry {
		ws.every[w] = struct{}{}
	}
	for _, key := range w.filter.keys {
		join(ws.byKey, key, w)
	}
	for _, prefix := range w.filter.prefixes {
		if n := min(len(prefix), indexedBytes); join(ws.byPrefix, prefix[:n], w) {
			ws.lengths[n]++
		}
	}
}

// endLocked removes a waiter, and records how its wait has ended.
func (ws *waiters) endLocked(w *Waiter, hit bool, err error) {
	w.quiet, w.done, w.hit, w.err = max(w.quiet, ws.matched), true, hit, err
	delete(ws.all, w)
	delete(ws.every, w)
	for _, key := range w.filter.keys {
		leave(ws.byKey, key, w)
	}
	for _, prefix := range w.filter.prefixes {
		if n := min(len(prefix), indexedBytes); leave(ws.byPrefix, prefix[:n], w) {
			if ws.lengths[n]--; ws.lengths[n] == 0 {
				delete(ws.lengths, n)
			}
		}
	}
	if len(ws.all) == 0 {
		ws.left = time.Now()
	}
}

func join(index map[string]set, name string, w *Waiter) (first bool) {
	if first = index[name] == nil; first {
		index[name] = set{}
	}
	index[name][w] = struct{}{}
	return first
}

func leave(index map[string]set, name string, w *Waiter) (last bool) {
	s := index[name]
	delete(s, w)
	if last = s != nil && len(s) == 0; last {
		delete(index, name)
	}
	return last
}

// show ends the waits that an entry concerns, or that need it although it cannot be read. The
// caller must wake the waiters that show returns.
func (ws *waiters) show(index uint64, e *Entry, err error) (ended []*Waiter) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if index != ws.matched+1 { // all waiters have left meanwhile, and new ones began later
		return nil
	}
	if old := (*TooOldError)(nil); errors.As(err, &old) {
		index = old.Oldest
	}
	end := func(candidates set, key []byte) {
		for w := range candidates {
			if w.quiet < index && (key == nil || w.filter.Matches(key)) {
				ws.endLocked(w, err == nil, err)
				ended = append(ended, w)
			}
		}
	}
	if err != nil || e.Flush {
		end(ws.all, nil)
	} else {
		end(ws.every, nil)
		if e.Flushed != 0 {
			end(ws.flushedByLocked(e), nil)
		}
		for i := 0; i < len(e.Changes) && len(ws.all) > 0; i++ {
			key := e.Changes[i].Key
			end(ws.byKey[string(key)], nil)
			for n := range ws.lengths {
				if n <= len(key) {
					end(ws.byPrefix[string(key[:n])], key)
				}
			}
		}
	}
	ws.matched = index
	return ended
}

func (ws *waiters) flushedByLocked(e *Entry) set {
	flushed := set{}
	for w := range ws.all {
		if w.filter.flushedBy(e) {
			flushed[w] = struct{}{}
		}
	}
	return flushed
}

// endAll ends all waits with an error, and returns how many there were.
func (ws *waiters) endAll(err error) int {
	ws.mu.Lock()
	ended := make([]*Waiter, 0, len(ws.all))
	for w := range ws.all {
		ws.endLocked(w, false, err)
		ended = append(ended, w)
	}
	ws.mu.Unlock()
	for _, w := range ended {
		w.wake()
	}
	return len(ended)
}
