package command

import (
	"errors"
	"math"
	"time"

	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/sys/headroom"
)

const (
	// untimedTransactionTime limits a transaction on a Tx whose time the node does not limit.
	untimedTransactionTime = 500 * time.Millisecond
	// maxTransactionBytes limits the size of all changes. If they did not fit into one log entry,
	// the leader would stop. A single change may be larger.
	maxTransactionBytes = 64 << 20
	// changeOverhead is the most that a change takes in the log besides its key and value.
	changeOverhead = 20
	// expectedWrites limits the room that a transaction makes in advance, in keys.
	expectedWrites = 2048
	// endless is the limit of a transaction whose time the node limits.
	endless = time.Duration(math.MaxInt64 / 2)
)

// Bounded is the Tx of several commands that run as one. If they exceed a limit, Refusal returns an
// error reply. Then the caller must undo their effects, and must not use their replies.
type Bounded struct {
	Tx
	what             string
	limit            time.Duration
	deadline         time.Time
	written, replied int
	refusal          *Reply
	level            int // see levelOf; 0 until it is read
	writes           int // how many keys it probably writes, if it writes at all
	longest          *longestValues
	grown            *grownCollections // nil until a long command has added to a collection
	popped           *poppedID         // nil unless the store is cold
}

// Bound limits a transaction or a script. The second argument is "transaction" or "script", for the
// error reply.
func Bound(tx Tx, what string, limit time.Duration) *Bounded {
	return &Bounded{Tx: tx, what: what, limit: limit, deadline: time.Now().Add(limit)}
}

// boundTransaction limits a transaction. A node limits its time like that of any command.
func boundTransaction(tx Tx) *Bounded {
	if tx.Timing() == Untimed {
		return Bound(tx, "transaction", untimedTransactionTime)
	}
	return Bound(tx, "transaction", endless)
}

// Bounds returns b.
func (b *Bounded) Bounds() *Bounded { return b }

// outer returns the limits of the transaction that contains this script, or nil.
func (b *Bounded) outer() *Bounded { return b.Tx.Bounds() }

// Refusal returns the reply if a limit was exceeded, and nil otherwise.
func (b *Bounded) Refusal() *Reply { return b.refusal }

func (b *Bounded) refuse(format string, a ...any) {
	if b.refusal == nil {
		b.refusal = refuse("the "+b.what+" "+format, a...)
	}
}

func (b *Bounded) checkTime() {
	if b.Tx.Spend(1) {
		b.refuse("was interrupted")
	}
	if b.limit != endless && time.Now().After(b.deadline) {
		b.refuse("took longer than the limit of %v", b.limit)
	}
}

// noteError refuses the whole transaction or script if the store cannot be read. Otherwise the
// other commands would still be applied.
func (b *Bounded) noteError(err error) {
	if err != nil && !errors.Is(err, ErrTooMuch) {
		b.refuse("could not be finished: %v", err)
		if outer := b.outer(); outer != nil {
			outer.noteError(err)
		}
	}
}

// Get is part of Tx.
func (b *Bounded) Get(key []byte) (value []byte, meta Meta, ok bool, err error) {
	value, meta, ok, err = b.Tx.Get(key)
	b.noteError(err)
	if ok && b.popped != nil {
		b.popped.follow(key, value, meta.Kind)
	}
	return value, meta, ok, err
}

// GetPart is part of Tx.
func (b *Bounded) GetPart(key []byte, from, to int) (part []byte, meta Meta, ok bool, err error) {
	part, meta, ok, err = b.Tx.GetPart(key, from, to)
	b.noteError(err)
	if ok && b.popped != nil && len(part) == meta.ValueLen {
		b.popped.follow(key, part, meta.Kind)
	}
	return part, meta, ok, err
}

// GetAll is part of Tx.
func (b *Bounded) GetAll(keys [][]byte, maxBytes int) (values [][]byte, err error) {
	values, err = b.Tx.GetAll(keys, maxBytes)
	b.noteError(err)
	for i := 0; i < len(values) && b.popped != nil; i++ {
		b.popped.follow(keys[i], values[i], keyspace.String)
	}
	return values, err
}

// Put is part of Tx.
func (b *Bounded) Put(key, value []byte, expireAt int64) error {
	if err := b.countPut(key, value); err != nil {
		return err
	}
	return b.Tx.Put(key, value, expireAt)
}

// countPut counts only the longest of the values that a key gets, because the log has only the last.
// A short value is not worth a place in the map of writeOnce.
func (b *Bounded) countPut(key, value []byte) error {
	const shortBytes = 64
	if len(value) <= shortBytes || b.Timing() == Untimed { // only a node limits the memory of the others
		return b.write(len(key) + len(value))
	}
	return b.writeOnce(key, len(value))
}

// Delete is part of Tx.
func (b *Bounded) Delete(key []byte) error {
	if err := b.write(len(key)); err != nil {
		return err
	}
	return b.Tx.Delete(key)
}

// write counts a change with n bytes of key and value.
func (b *Bounded) write(n int) error {
	n += changeOverhead
	if b.written > 0 && b.written+n > maxTransactionBytes {
		b.refuse("writes more than %d bytes", maxTransactionBytes)
		return ErrTooLarge
	}
	b.written += n
	return nil
}

// Scan is part of Tx. It ends early when the time is over.
func (b *Bounded) Scan(cursor uint64, count int, fn func(key []byte, m Meta)) (next uint64) {
	if b.checkTime(); b.refusal != nil {
		return 0
	}
	return b.Tx.Scan(cursor, count, fn)
}

// checkReplies refuses the transaction unless its replies may have n bytes.
func (b *Bounded) checkReplies(n int) {
	if !claimOf(b.Tx).Fits(n) {
		b.refuse("could not be finished: %v", headroom.ErrShort)
	} else if limit := (room{tx: b.Tx}); !limit.fits(n) {
		b.refuse("answers more than %d bytes", limit.limit)
	}
}

func (b *Bounded) addReply(r *Reply) {
	n := r.Size()
	if b.replied > 0 && b.replied+n > smallReplyBytes {
		b.checkReplies(b.replied + n)
	}
	b.replied += n
	b.checkTime()
}
