package engine

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/bitcask/internal/keydir"
)

// Tx is a transaction, which [Store.Update] or [Store.View] passes to a function. After that
// function has returned, its methods return ErrTxDone. They are safe for concurrent use.
//
// If a write fails, the whole transaction fails with that error, even if the function ignores it.
// Keys expire by the time at which the transaction began.
type Tx struct {
	store *Store
	now   int64
	pin   *Pin // nil in an Update

	mu      sync.Mutex
	done    bool
	failed  error // of the first write that has failed
	batch   Batch
	written map[string]txWrite
}

// txWrite says where the batch has the last value of a key.
type txWrite struct {
	from, to int
	deleted  bool
}

// View calls fn with a transaction that only reads, and returns the error from fn. The transaction
// sees the store as it was when View was called, with every write that had returned by then.
//
// A View stops no writer, and fn may call any method of the store. But the old values of the keys
// that are changed meanwhile keep their room on disk, so end a View soon.
func (s *Store) View(fn func(tx *Tx) error) (err error) {
	if s.health.closed.Load() {
		return ErrClosed
	}
	pin := s.Pin()
	defer pin.Close()
	tx := &Tx{store: s, now: pin.Now, pin: pin}
	defer func() { err = cmp.Or(err, tx.end()) }()
	return fn(tx)
}

// end returns the error of the first write that has failed.
func (tx *Tx) end() error {
	tx.mu.Lock()
	defer tx.mu.Unlock()
	tx.done = true
	return tx.failed
}

// Get returns a copy of the value of key, or ErrNotFound. It sees the transaction's own writes.
func (tx *Tx) Get(key []byte) ([]byte, error) {
	tx.mu.Lock()
	defer tx.mu.Unlock()
	w, own := tx.written[string(key)]
	switch {
	case tx.done:
		return nil, ErrTxDone
	case own && w.deleted:
		return nil, ErrNotFound
	case own:
		return bytes.Clone(tx.batch.buf[w.from:w.to]), nil
	case tx.pin != nil:
		value, _, err := tx.pin.readString(key)
		return value, err
	}
	return tx.store.readLatest(key, tx.now)
}

// Put sets key to value, without an expiry. It copies both slices.
func (tx *Tx) Put(key, value []byte) error {
	return tx.write(func() error { return tx.put(key, value, 0) })
}

// PutWithTTL is Put for a value that expires after ttl, which must be at least a millisecond.
func (tx *Tx) PutWithTTL(key, value []byte, ttl time.Duration) error {
	return tx.write(func() error {
		if err := checkTTL(ttl); err != nil {
			return err
		}
		return tx.put(key, value, tx.store.Now()+ttl.Milliseconds())
	})
}

// Delete removes key. A missing key is no error.
func (tx *Tx) Delete(key []byte) error {
	return tx.write(func() error {
		if err := tx.batch.Delete(key); err != nil {
			return err
		}
		tx.written[string(key)] = txWrite{deleted: true}
		return nil
	})
}

func (tx *Tx) put(key, value []byte, expireAt int64) error {
	if err := tx.store.checkValue(len(value)); err != nil {
		return err
	}
	if err := tx.batch.Put(key, value, expireAt); err != nil {
		return err
	}
	tx.written[string(key)] = txWrite{from: tx.batch.Size() - len(value), to: tx.batch.Size()}
	return nil
}

// write adds a record to the batch, if the transaction may still write.
func (tx *Tx) write(add func() error) error {
	tx.mu.Lock()
	defer tx.mu.Unlock()
	switch {
	case tx.done:
		return ErrTxDone
	case tx.failed != nil:
	case tx.pin != nil:
		tx.failed = viewWriteError{}
	default:
		tx.failed = add()
		if tx.batch.Size() > disk.MaxFrameBytes {
			tx.failed = fmt.Errorf("%w: a transaction may write %d bytes; split it into several", ErrTooLarge, disk.MaxFrameBytes)
		}
	}
	return tx.failed
}

// viewWriteError is an ErrReadOnly.
type viewWriteError struct{}

func (viewWriteError) Error() string        { return "bitcask: a View cannot write; use Update" }
func (viewWriteError) Is(target error) bool { return target == ErrReadOnly }

// Scan calls fn for every key that begins with prefix, in the order of the keys. It sees the
// transaction's own writes. fn may keep its arguments, and may use the transaction, but is not
// called for keys that it adds. An error from fn ends the scan and is returned.
//
// Scan first looks at all keys of the store, and copies those with the prefix. In an Update, other
// writers wait meanwhile.
func (tx *Tx) Scan(prefix []byte, fn func(key, value []byte) error) error {
	keys, err := tx.keysWith(string(prefix))
	if err != nil {
		return err
	}
	for _, key := range keys {
		value, err := tx.Get([]byte(key))
		if errors.Is(err, ErrNotFound) || errors.Is(err, ErrCollection) {
			continue
		}
		if err == nil {
			err = fn([]byte(key), value)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// keysWith returns the transaction's keys with a prefix, sorted, and perhaps some that it does not
// have. A key that moves meanwhile moves to a place where keysWith looks later: from a pending entry
// to the keydir, or from there to the pin.
func (tx *Tx) keysWith(prefix string) (keys []string, err error) {
	tx.mu.Lock()
	defer tx.mu.Unlock()
	if tx.done {
		return nil, ErrTxDone
	}
	add := func(key string) {
		if strings.HasPrefix(key, prefix) {
			keys = append(keys, key)
		}
	}
	addCopy := func(key []byte, _ keydir.Item) {
		if len(key) >= len(prefix) && string(key[:len(prefix)]) == prefix {
			keys = append(keys, string(key))
		}
	}
	for key := range tx.written {
		add(key)
	}
	if tx.pin == nil {
		tx.store.committer.eachPending(func(r *disk.Change, _ *segment) bool {
			addCopy(r.Key, keydir.Item{})
			return true
		})
	}
	for shard := range keydir.Shards {
		if err := tx.eachInShard(shard, addCopy); err != nil {
			return nil, err
		}
	}
	if tx.pin != nil {
		tx.store.visible.RLock()
		for key := range tx.pin.old {
			add(key)
		}
		tx.store.visible.RUnlock()
	}
	slices.Sort(keys)
	return slices.Compact(keys), nil
}

func (tx *Tx) eachInShard(shard int, fn func(key []byte, it keydir.Item)) error {
	v := &tx.store.visible
	v.RLock()
	defer v.RUnlock()
	switch {
	case v.segments == nil:
		return ErrClosed
	case tx.pin != nil && tx.pin.rest != nil:
		tx.pin.rest.view.EachInShard(shard, fn)
	default:
		v.keys.EachInShard(shard, fn)
	}
	return nil
}
