package bitcask

import "github.com/raftcask/raftcask/bitcask/engine"

// Batch collects writes for [Store.Write], which applies all of them or none. Unlike the function
// of [Store.Update], it holds up no other writer while it is filled, and it cannot read. If a key
// occurs twice, the later write wins.
//
// The zero value is an empty batch. A Batch is not safe for concurrent use.
type Batch engine.Batch

func (b *Batch) engine() *engine.Batch { return (*engine.Batch)(b) }

// Put sets key to value, and copies both. The parameter expireAt is no duration, but a moment in
// milliseconds since 1970, or 0 for never.
func (b *Batch) Put(key, value []byte, expireAt int64) error {
	return b.engine().Put(key, value, expireAt)
}

// Delete removes key.
func (b *Batch) Delete(key []byte) error { return b.engine().Delete(key) }

// DeleteAll removes every key of the store, and those from earlier writes of this batch. To use a
// batch again, call Reset instead.
func (b *Batch) DeleteAll() { b.engine().DeleteAll() }

// Reset empties the batch, and keeps its memory. Pass 0 for both parameters.
func (b *Batch) Reset(term uint64, now int64) { b.engine().Reset(term, now) }

// Len returns the number of writes.
func (b *Batch) Len() int { return b.engine().Len() }

// Size returns the bytes that the batch takes. Write accepts up to 80 MiB.
func (b *Batch) Size() int { return b.engine().Size() }
