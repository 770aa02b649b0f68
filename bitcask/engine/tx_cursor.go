package engine

import (
	"bytes"
	"errors"
	"math"
	"slices"

	"github.com/google/btree"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/bitcask/internal/order"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// Cursor moves through the keys of a transaction in order. The package bitcask has the rules.
//
// It merges two lists of candidates. Pages have the store's keys, as the transaction found them.
// The overlay has the keys that an Update sees otherwise. The cursor holds no lock between calls.
type Cursor struct {
	tx *Tx
	// A loop sees only the keys from low up to high, unless these are empty, and not those that
	// the transaction adds after its first records.
	low, high []byte
	records   int

	at     position
	key    []byte // at a key, and while a move looks for one
	paged  bool   // the key is the one before next in the page, and not in the overlay
	stored Item   // of such a key

	page   keyPage
	back   bool // the direction of the page
	next   int  // the first candidate in the page that the cursor has not passed
	passed int  // keys in the earlier pages since the last jump or turn
}

type position uint8

const (
	nowhere position = iota
	atKey
	beforeFirst
	afterLast
)

// Cursor returns a cursor that is at no key yet.
func (tx *Tx) Cursor() *Cursor { return &Cursor{tx: tx, records: math.MaxInt} }

// First moves to the lowest key.
func (c *Cursor) First() bool { return c.Seek(c.low) }

// Last moves to the highest key.
func (c *Cursor) Last() bool { return c.jump(c.high, true) }

// Seek moves to the first key that is not below the given one.
func (c *Cursor) Seek(key []byte) bool { return c.jump(key, false) }

// Next moves to the next higher key.
func (c *Cursor) Next() bool {
	switch c.at {
	case atKey:
		return c.move(append(c.key, 0), false)
	case afterLast:
		return c.stay()
	}
	return c.First()
}

// Prev moves to the next lower key.
func (c *Cursor) Prev() bool {
	switch c.at {
	case atKey:
		return c.move(c.key, true)
	case beforeFirst:
		return c.stay()
	}
	return c.Last()
}

// Key returns a copy of the key, or nil if the cursor is at none.
func (c *Cursor) Key() []byte {
	if c.at != atKey {
		return nil
	}
	return bytes.Clone(c.key)
}

// Value returns a copy of the key's value.
func (c *Cursor) Value() ([]byte, error) {
	value, err := c.valueAfter(nil)
	if err != nil {
		return nil, err
	}
	return value, nil
}

// sharedBytes is the longest value that shares an allocation with its key. A caller who keeps the
// key also keeps that value in memory.
const sharedBytes = 256

// pair returns copies of the key and its value.
func (c *Cursor) pair() (key, value []byte, err error) {
	if n := len(c.key); c.paged && c.stored.ValueLen <= sharedBytes && c.stored.Kind == keyspace.String {
		both, err := c.valueAfter(c.key)
		if err != nil {
			return nil, nil, err
		}
		return both[:n:n], both[n:], nil
	}
	value, err = c.Value()
	return c.Key(), value, err
}

// valueAfter returns a copy of head with the key's value behind it, in one allocation.
func (c *Cursor) valueAfter(head []byte) ([]byte, error) {
	tx := c.tx
	tx.mu.Lock()
	defer tx.mu.Unlock()
	if c.at != atKey {
		return nil, ErrNotFound
	}
	_, own := tx.written[string(c.key)]
	if c.paged && !own && !tx.done && c.stored.Kind == keyspace.String {
		buf := append(make([]byte, 0, len(head)+c.stored.ValueLen), head...)
		buf, err := c.page.appendValue(&tx.store.visible, c.next-1, buf)
		if !errors.Is(err, errMoved) {
			return buf, err
		}
	}
	value, err := readFunc(tx.readLocked).string(c.key, tx.now)
	if err != nil || len(head) == 0 {
		return value, err
	}
	return slices.Concat(head, value), nil
}

func (c *Cursor) jump(bound []byte, back bool) bool {
	c.dropPage(back)
	return c.move(append(c.key[:0], bound...), back)
}

func (c *Cursor) dropPage(back bool) {
	c.page.keys, c.page.more, c.back, c.next, c.passed = c.page.keys[:0], true, back, 0, 0
}

// move goes to the first key from bound on, or back to the first one below it. It takes over the
// memory of bound.
func (c *Cursor) move(bound []byte, back bool) bool {
	tx := c.tx
	tx.mu.Lock()
	defer tx.mu.Unlock()
	tx.mustBeOpenLocked()
	if back != c.back {
		c.dropPage(back)
	}
	c.key, c.at = bound, afterLast
	if back {
		c.at = beforeFirst
	}
	found, err := c.findLocked()
	if err != nil {
		_ = tx.failLocked(err)
	}
	if found {
		c.at = atKey
	}
	return found
}

// stay is a move beyond an end that the cursor has passed already.
func (c *Cursor) stay() (found bool) {
	c.tx.mu.Lock()
	defer c.tx.mu.Unlock()
	c.tx.mustBeOpenLocked()
	return false
}

// mustBeOpenLocked panics after the transaction, because false would pass for the end of the keys.
func (tx *Tx) mustBeOpenLocked() {
	if tx.done {
		panic(ErrTxDone)
	}
}

// findLocked passes candidates until the transaction has one. It begins at the bound in c.key.
func (c *Cursor) findLocked() (found bool, err error) {
	if c.tx.store.visible.published.Load().segments == nil {
		return false, ErrClosed
	}
	for {
		if c.next == len(c.page.keys) && c.page.more {
			if err := c.refillLocked(); err != nil {
				return false, err
			}
		}
		stored, more := c.passCandidateLocked()
		if !more || c.isOutside(c.key) {
			return false, nil
		}
		found, err := c.hasKeyLocked(stored)
		if found || err != nil {
			return found, err
		}
		if !c.back {
			c.key = append(c.key, 0)
		}
	}
}

// passCandidateLocked replaces the bound in c.key with the nearer of the next keys in the page and
// in the overlay. stored says whether the page has a live value for it.
func (c *Cursor) passCandidateLocked() (stored, more bool) {
	changed := c.tx.nextInOverlayLocked(c.key, c.back)
	if c.next < len(c.page.keys) {
		key := c.page.keys[c.next]
		if changed == "" || changed == string(key) || (changed < string(key)) == c.back {
			it, exists := c.page.Item(c.next)
			c.key, c.paged, c.stored = append(c.key[:0], key...), changed != string(key), it
			c.next++
			return exists && it.liveString(c.tx.now) == nil, true
		}
	}
	c.key, c.paged = append(c.key[:0], changed...), false
	return false, changed != ""
}

func (c *Cursor) isOutside(key []byte) bool {
	if c.back {
		return bytes.Compare(key, c.low) < 0
	}
	return len(c.high) > 0 && bytes.Compare(key, c.high) >= 0
}

// hasKeyLocked reports whether the cursor stops at its candidate.
func (c *Cursor) hasKeyLocked(stored bool) (bool, error) {
	tx := c.tx
	if c.paged {
		return stored, nil
	}
	w, own := tx.written[string(c.key)]
	switch {
	case own && w.deleted:
		return false, nil
	case own && w.addedAt < c.records:
		return true, nil
	case own && w.recreated:
		return false, nil
	}
	_, err := readFunc(tx.store.readLatest).item(c.key, tx.now)
	if errors.Is(err, ErrNotFound) || errors.Is(err, ErrCollection) {
		return false, nil
	}
	return err == nil, err
}

// refillLocked gets the page that begins at the bound in c.key.
func (c *Cursor) refillLocked() error {
	tx, v := c.tx, &c.tx.store.visible
	tx.makeOverlayLocked() // first, because a pending key may become visible after the page is filled
	c.next, c.passed = 0, c.passed+c.next
	for {
		v.RLock()
		closed, set := v.segments == nil, tx.ownOrder
		shared := tx.pin == nil || tx.pin.keepsOrderLocked()
		if set == nil && shared && v.orders.isComplete() {
			set = &v.orders.keys
		}
		if set != nil && !closed {
			c.page.fillLocked(v, set, tx.pin, c.key, c.back, nextPageKeys(c.passed))
		}
		v.RUnlock()
		switch {
		case closed || (set == nil && tx.store.ctx.Err() != nil):
			c.dropPage(c.back)
			return ErrClosed
		case set != nil:
			return nil
		case shared:
			v.completeOrders(tx.store.ctx)
		default:
			tx.ownOrder = tx.pin.sortKeys()
		}
	}
}

// sortKeys returns the keys of a pin in order, or some of them if the store is closed. The caller
// must clear the set.
func (p *Pin) sortKeys() *order.Set {
	set := new(order.Set)
	_ = p.EachKey(nil, false, func(key []byte, _ Item) Step { // it fails only if the store is closed
		set.Add(key)
		return Step{}
	})
	return set
}

func (tx *Tx) makeOverlayLocked() {
	if tx.pin != nil || tx.overlay != nil {
		return
	}
	tx.overlay = btree.NewOrderedG[string](16)
	for key := range tx.written {
		tx.overlay.ReplaceOrInsert(key)
	}
	tx.store.committer.eachPending(func(r *disk.Change, _ *segment) bool {
		tx.overlay.ReplaceOrInsert(string(r.Key))
		return true
	})
}

// nextInOverlayLocked returns the first key that order.Set.Walk would find, or "".
func (tx *Tx) nextInOverlayLocked(bound []byte, back bool) (found string) {
	if tx.overlay == nil || tx.overlay.Len() == 0 {
		return ""
	}
	pivot := string(bound)
	take := func(key string) (more bool) {
		if back && key == pivot {
			return true
		}
		found = key
		return false
	}
	switch {
	case !back:
		tx.overlay.AscendGreaterOrEqual(pivot, take)
	case pivot != "":
		tx.overlay.DescendLessOrEqual(pivot, take)
	default:
		tx.overlay.Descend(take)
	}
	return found
}
