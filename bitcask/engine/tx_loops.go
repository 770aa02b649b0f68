package engine

import (
	"bytes"
	"errors"
	"iter"
	"sync"

	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// Ascend yields the keys from from up to, but not including, to, with their values. An empty bound
// is open. A read that fails ends the loop, and fails the transaction.
func (tx *Tx) Ascend(from, to []byte) iter.Seq2[[]byte, []byte] {
	return tx.loop(from, to, (*Cursor).Next)
}

// Descend yields the keys of Ascend in reverse order.
func (tx *Tx) Descend(from, to []byte) iter.Seq2[[]byte, []byte] {
	return tx.loop(from, to, (*Cursor).Prev)
}

// loopCursors keeps the memory of pages, which is half of what a short loop would allocate.
var loopCursors = sync.Pool{New: func() any { return new(Cursor) }}

func (tx *Tx) loop(from, to []byte, move func(*Cursor) bool) iter.Seq2[[]byte, []byte] {
	from, to = bytes.Clone(from), bytes.Clone(to)
	return func(yield func(key, value []byte) bool) {
		c, _ := loopCursors.Get().(*Cursor)
		defer func() {
			c.tx = nil
			loopCursors.Put(c)
		}()
		tx.mu.Lock()
		c.tx, c.low, c.high, c.records, c.at = tx, from, to, tx.batch.Len(), nowhere
		tx.mu.Unlock()
		for move(c) {
			key, value, err := c.pair()
			switch {
			case errors.Is(err, ErrNotFound): // another goroutine has just deleted the key
			case err != nil:
				tx.mu.Lock()
				_ = tx.failLocked(err)
				tx.mu.Unlock()
				return
			case !yield(key, value):
				return
			}
		}
	}
}

// Scan calls fn for every key that begins with prefix, as Ascend finds them. An error from fn ends
// the scan and is returned.
func (tx *Tx) Scan(prefix []byte, fn func(key, value []byte) error) error {
	if err := tx.err(); errors.Is(err, ErrTxDone) {
		return err
	}
	for key, value := range tx.Ascend(prefix, keyspace.PrefixEnd(prefix)) {
		if err := fn(key, value); err != nil {
			return err
		}
	}
	return tx.err()
}

// Range is Tx.Scan in a View.
func (s *Store) Range(prefix []byte, fn func(key, value []byte) error) error {
	return s.View(func(tx *Tx) error { return tx.Scan(prefix, fn) })
}

// err returns why the transaction has ended or failed, or nil.
func (tx *Tx) err() error {
	tx.mu.Lock()
	defer tx.mu.Unlock()
	if tx.done {
		return ErrTxDone
	}
	return tx.failed
}
