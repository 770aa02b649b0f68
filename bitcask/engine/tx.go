package engine

import (
	"bytes"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/google/btree"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/bitcask/internal/order"
)

// Tx is a transaction, which [Store.Update] or [Store.View] passes to a function. The package
// bitcask has the rules for it and its methods.
type Tx struct {
	store *Store
	now   int64
	pin   *Pin // nil in an Update

	mu      sync.Mutex
	done    bool
	failed  error // of the first write or loop that has failed
	batch   Batch
	written map[string]txWrite

	// Cursors make these when they need them.
	overlay  *btree.BTreeG[string] // in an Update, the keys of written and of the pending entries
	ownOrder *order.Set            // in a View, if the store's order has dropped its keys
}

// txWrite says where the batch has the last value of a key.
type txWrite struct {
	from, to int
	expireAt int64
	deleted  bool
	// addedAt is the number of records before the first put since the last delete. If there was
	// such a delete, the key is recreated.
	addedAt   int
	recreated bool
}

// View calls fn with a transaction that only reads, and sees the store as it is now.
func (s *Store) View(fn func(tx *Tx) error) (err error) {
	if s.health.closed.Load() {
		return ErrClosed
	}
	if err := s.awaitEarlierWrites(); err != nil {
		return err
	}
	pin := s.Pin()
	defer pin.Close()
	tx := &Tx{store: s, now: pin.Now, pin: pin}
	defer func() { err = tx.end(err) }()
	return fn(tx)
}

// end returns the result of the transaction, given that of its function. An error of the function
// does not hide a failure, which may have caused it.
func (tx *Tx) end(err error) error {
	tx.mu.Lock()
	defer tx.mu.Unlock()
	tx.done = true
	if tx.ownOrder != nil {
		tx.ownOrder.Clear()
	}
	switch {
	case err == nil:
		return tx.failed
	case tx.failed == nil || errors.Is(err, tx.failed):
		return err
	}
	return errors.Join(err, tx.failed)
}

// Get returns a copy of the value of key, or ErrNotFound.
func (tx *Tx) Get(key []byte) ([]byte, error) {
	tx.mu.Lock()
	defer tx.mu.Unlock()
	return readFunc(tx.readLocked).string(key, tx.now)
}

// TTL returns the time that a key had left when the transaction began, or NoTTL.
func (tx *Tx) TTL(key []byte) (time.Duration, error) {
	tx.mu.Lock()
	defer tx.mu.Unlock()
	return readFunc(tx.readLocked).ttl(key, tx.now)
}

// readLocked is Store.Read with the transaction's own writes.
func (tx *Tx) readLocked(key []byte, maxBytes int) ([]byte, Item, error) {
	w, own := tx.written[string(key)]
	it := Item{ExpireAt: w.expireAt, ValueLen: w.to - w.from}
	switch {
	case tx.done:
		return nil, Item{}, ErrTxDone
	case tx.pin != nil:
		return tx.pin.Read(key, maxBytes)
	case !own:
		return tx.store.readLatest(key, maxBytes)
	case w.deleted:
		return nil, it, ErrNotFound
	case it.ValueLen > maxBytes:
		return nil, it, ErrTooLarge
	}
	return bytes.Clone(tx.batch.buf[w.from:w.to]), it, nil
}

// Put sets key to value, without an expiry.
func (tx *Tx) Put(key, value []byte) error { return tx.PutWithTTL(key, value, NoTTL) }

// PutWithTTL is Put for a value that expires ttl after the transaction began.
func (tx *Tx) PutWithTTL(key, value []byte, ttl time.Duration) error {
	return tx.write(key, func(last txWrite, own bool) (txWrite, error) {
		w := txWrite{expireAt: expiryAfter(tx.now, ttl), addedAt: tx.batch.Len(), recreated: last.deleted}
		if own && !last.deleted {
			w.addedAt, w.recreated = last.addedAt, last.recreated
		}
		if err := errors.Join(checkTTL(ttl), tx.store.checkValue(len(value))); err != nil {
			return w, err
		}
		err := tx.batch.Put(key, value, w.expireAt)
		w.from, w.to = tx.batch.Size()-len(value), tx.batch.Size()
		return w, err
	})
}

// Delete removes key.
func (tx *Tx) Delete(key []byte) error {
	return tx.write(key, func(txWrite, bool) (txWrite, error) {
		return txWrite{deleted: true}, tx.batch.Delete(key)
	})
}

// write lets add put a record into the batch, if the transaction may still write. add gets the
// transaction's last write of the key, if it has one.
func (tx *Tx) write(key []byte, add func(last txWrite, own bool) (txWrite, error)) error {
	tx.mu.Lock()
	defer tx.mu.Unlock()
	switch {
	case tx.done:
		return ErrTxDone
	case tx.failed != nil:
		return tx.failed
	case tx.pin != nil:
		return tx.failLocked(viewWriteError{})
	}
	last, own := tx.written[string(key)]
	w, err := add(last, own)
	if err != nil {
		return tx.failLocked(err)
	}
	if tx.batch.Size() > disk.MaxFrameBytes {
		return tx.failLocked(fmt.Errorf("%w: a transaction may write %d bytes; split it into several", ErrTooLarge, disk.MaxFrameBytes))
	}
	name := string(key)
	tx.written[name] = w
	if tx.overlay != nil && !own {
		tx.overlay.ReplaceOrInsert(name)
	}
	return nil
}

// failLocked makes the transaction fail, and returns err.
func (tx *Tx) failLocked(err error) error {
	if tx.failed == nil {
		tx.failed = err
	}
	return err
}

// viewWriteError is an ErrReadOnly.
type viewWriteError struct{}

func (viewWriteError) Error() string        { return "bitcask: a View cannot write; use Update" }
func (viewWriteError) Is(target error) bool { return target == ErrReadOnly }
