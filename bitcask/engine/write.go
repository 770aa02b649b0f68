package engine

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/sys/buffer"
)

func (s *Store) put(key, value []byte, expireAt int64) error {
	if err := s.checkValue(len(value)); err != nil {
		return err // checked early, before the value is copied
	}
	if s.opts.Durability != Always { // during a sync, the memory would leave the cache again
		s.visible.published.Load().keys.PrefetchSlots(key)
	}
	w := s.writers.take()
	if err := w.own.Put(key, value, expireAt); err != nil {
		return err
	}
	return s.writers.release(w, s.write(w, &w.own))
}

func (s *Store) checkValue(bytes int) error {
	if limit := s.opts.MaxValueBytes; bytes > limit {
		return fmt.Errorf("%w: value of %d bytes, the limit is %d (Options.MaxValueBytes)", ErrTooLarge, bytes, limit)
	}
	return nil
}

// Write applies a batch: all of it or nothing, also in a crash. [Store.Update] does the same, can
// read too, and is harder to misuse. Don't change the batch until Write returns.
//
// Write refuses a batch that is valid in one term only (see Batch.Reset), because this store has no
// terms. It also refuses one whose times look like durations, or have the wrong unit.
//
// Write appends the batch to the log, syncs, and then commits. Concurrent writers share one write
// and one sync.
func (s *Store) Write(b *Batch) error {
	if b.Len() == 0 {
		return nil
	}
	if err := s.checkTimes(b); err != nil {
		return err
	}
	w := s.writers.take()
	return s.writers.release(w, s.write(w, b))
}

func (s *Store) write(w *writer, b *Batch) error {
	if s.opts.Replicated {
		return ErrReplicated
	}
	if s.health.closing.Load() { // new garbage would keep Close merging
		return ErrClosed
	}
	if term, _ := BatchTerm(b.buf); term != 0 {
		return fmt.Errorf("bitcask: the batch is valid in term %d only, but this store has no terms: reset the batch to term 0; nothing was applied", term)
	}
	if err := s.checkValue(b.maxValue); err != nil {
		return err
	}
	if b.Size() > disk.MaxFrameBytes { // checked before it can fail a whole group
		return fmt.Errorf("%w: batch of %d bytes, the limit is %d", ErrTooLarge, b.Size(), disk.MaxFrameBytes)
	}
	if err := s.updates.refuseInside(); err != nil {
		return err
	}
	err := s.writeChecked(w, b)
	if err == nil || !s.mergeWouldHelp(err, b.Bytes()) {
		return err
	}
	if err := s.appendAfterMerges(b.Bytes()); err != nil {
		return err
	}
	return s.settle()
}

// mergeWouldHelp reports whether a batch of deletes has failed for lack of room.
func (s *Store) mergeWouldHelp(err error, data []byte) bool {
	return errors.Is(err, ErrNoSpace) && !s.opts.Merge.Disabled && onlyDeletes(Entry{Data: data})
}

// appendAfterMerges takes the turn before mergeFor takes its locks, as Update does.
func (s *Store) appendAfterMerges(data []byte) error {
	s.updates.turn.Lock()
	defer s.updates.turn.Unlock()
	if s.health.closing.Load() {
		return ErrClosed
	}
	return s.merges.mergeFor(func() error { return s.appendInTurn(data) })
}

func (s *Store) writeChecked(w *writer, b *Batch) error {
	if s.opts.Durability == Always {
		return s.writeInGroup(w, b.Bytes())
	}
	s.lockForWrite()
	defer s.appender.mu.Unlock()
	index, err := s.appendOwn(b.Bytes())
	if err != nil {
		return err
	}
	return s.commitOwn(index)
}

// appendOwn appends an encoded batch to a store that numbers its own entries. The caller holds
// appender.mu.
func (s *Store) appendOwn(data []byte) (index uint64, err error) {
	index = s.log.lastLocked() + 1
	return index, s.appendOwnEntries([]Entry{{Index: index, Kind: KindData, Data: data}})
}

func (s *Store) appendOwnEntries(entries []Entry) error {
	before := s.log.lastLocked()
	err := s.reserves.roomForWrites()
	if err == nil {
		err = s.appender.growReserves()
		if err == nil || onlyDeletes(entries...) {
			err = s.appendLocked(entries, false)
		}
	}
	if err == nil {
		return nil
	}
	s.merges.makeRoomAfter(err)
	if rest := entries[s.log.lastLocked()-before:]; errors.Is(err, ErrNoSpace) && onlyDeletes(rest...) {
		return s.appendInReserve(rest, false, err)
	}
	return err
}

// onlyDeletes reports whether entries set no key.
func onlyDeletes(entries ...Entry) bool {
	only := true
	for i := range entries {
		err := disk.EachRecord(entries[i].Data, func(_ int, r disk.Record) { only = only && r.Flags&(disk.FlagDelete|disk.FlagClear) != 0 })
		only = only && err == nil
	}
	return only
}

// commitOwn makes the entries up to index visible in a store that numbers its own entries.
func (s *Store) commitOwn(index uint64) error {
	s.committer.mu.Lock()
	defer s.committer.mu.Unlock()
	return s.commitLocked(index)
}

// commitAll makes all appended entries visible. With Durability Always, it syncs them first. The
// caller holds appender.mu.
func (s *Store) commitAll() error {
	if applied, _ := s.Applied(); applied == s.log.lastLocked() {
		return nil
	}
	if s.opts.Durability == Always {
		if err := s.appender.sync(); err != nil {
			return err
		}
	}
	return s.commitOwn(s.log.lastLocked())
}

// MaxKeyBytes is 64 KiB - 1: a record keeps the key's length in a uint16.
const MaxKeyBytes = disk.MaxKeyBytes

// Batch collects the records of one log entry, which become visible together or not at all. The
// zero value is an empty batch that is valid in any term. If a key occurs twice, the later record
// wins. A Batch is not safe for concurrent use.
type Batch struct {
	buf      []byte // header and records, as on disk
	count    int
	maxValue int   // size of the largest value in bytes
	soonest  int64 // the lowest expireAt that Put has got, or 0
}

// Reset empties the batch. An application passes 0 for both parameters, which are for Raft: term is
// the term in which the batch is valid, and now is the leader's time in ms since 1970. Reset also
// invalidates what Bytes returned. To keep the encoded batch, get it from Detach instead.
func (b *Batch) Reset(term uint64, now int64) {
	b.buf = append(b.buf[:0], make([]byte, disk.BatchHeaderBytes)...)
	disk.PutBatchHeader(b.buf, 0, term, now)
	b.count, b.maxValue, b.soonest = 0, 0, 0
}

// Grow makes room for n more bytes of records, so that a large batch is not copied while it grows.
// A record takes 12 bytes beside its key and value, and 8 more with an expiry.
func (b *Batch) Grow(n int) {
	b.lazyInit()
	b.buf = buffer.Grow(b.buf, n)
}

// Detach returns the encoded batch and leaves an empty one behind. The caller owns the returned
// memory.
func (b *Batch) Detach() []byte {
	data := b.Bytes()
	*b = Batch{}
	return data
}

// Put adds a record that sets key to value. The parameter expireAt is no duration, but a moment in
// ms since 1970: 0 for never, and 1 for long ago. Put copies key and value.
func (b *Batch) Put(key, value []byte, expireAt int64) error {
	err := b.PutKind(key, value, expireAt, keyspace.String)
	if err == nil && expireAt != 0 && expireAt != 1 && (b.soonest == 0 || expireAt < b.soonest) {
		b.soonest = expireAt
	}
	return err
}

// PutKind is Put for a record of any kind. Nodes store the parts of collections with it. Releases
// without collections take a store with such records for damaged.
func (b *Batch) PutKind(key, value []byte, expireAt int64, kind keyspace.Kind) error {
	if err := checkKey(key); err != nil {
		return err
	}
	if len(value) > disk.MaxValueBytes {
		return fmt.Errorf("%w: value of %d bytes, the limit is %d", ErrTooLarge, len(value), disk.MaxValueBytes)
	}
	flags := disk.KindFlags(kind)
	if !flags.Known() || flags.Kind() != kind {
		return fmt.Errorf("bitcask: %d is no kind of record", kind)
	}
	if expireAt != 0 {
		flags |= disk.FlagExpiry
	}
	b.add(flags, key, value, expireAt)
	b.maxValue = max(b.maxValue, len(value))
	return nil
}

// Delete adds a record that removes key.
func (b *Batch) Delete(key []byte) error {
	if err := checkKey(key); err != nil {
		return err
	}
	b.add(disk.FlagDelete, key, nil, 0)
	return nil
}

// DeleteAll adds a record that removes every key of the store, and those from earlier records of
// this batch. To use a batch again, empty it with Reset(0, 0) instead.
func (b *Batch) DeleteAll() {
	b.lazyInit()
	b.buf = b.buf[:disk.BatchHeaderBytes]
	b.count, b.maxValue, b.soonest = 0, 0, 0
	b.add(disk.FlagClear, nil, nil, 0)
}

// Len returns the number of records.
func (b *Batch) Len() int { return b.count }

// Size returns the length of the encoding so far, in bytes.
func (b *Batch) Size() int { return max(len(b.buf), disk.BatchHeaderBytes) }

// Bytes returns the encoded batch: the payload of a KindData entry. The result shares memory with
// the batch.
func (b *Batch) Bytes() []byte {
	b.lazyInit()
	binary.LittleEndian.PutUint32(b.buf[4:], uint32(b.count))
	return b.buf
}

func (b *Batch) lazyInit() {
	if len(b.buf) == 0 {
		b.Reset(0, 0)
	}
}

func (b *Batch) add(flags disk.Flags, key, value []byte, expireAt int64) {
	b.lazyInit()
	b.buf = disk.AppendRecord(buffer.Grow(b.buf, disk.RecordHeaderBytes+8+len(key)+len(value)), flags, key, value, expireAt, 0)
	b.count++
}

// BatchTerm returns the term in which an encoded batch is valid. ok is false if data is not a
// batch.
func BatchTerm(data []byte) (term uint64, ok bool) { return disk.BatchTerm(data) }

func checkKey(key []byte) error {
	if len(key) == 0 {
		return ErrEmptyKey
	}
	if len(key) > MaxKeyBytes {
		return fmt.Errorf("%w: key of %d bytes, the limit is %d", ErrTooLarge, len(key), MaxKeyBytes)
	}
	return nil
}
