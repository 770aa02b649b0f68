package propose

// This file evaluates one operation, and decides what becomes of it. Tx.evaluate has the steps, and
// keeps these invariants:
//
//   - An operation ends in one of three ways. Its effects stay in the entry; or it fails, and
//     leaves none; or it leaves none, and is evaluated again at the beginning of the next entry.
//   - The limits on disks, memory and long commands are checked after the operation has run. Only
//     then is it known what the operation adds.
//   - Nothing that one operation has noted reaches the next: beginOp resets every concern.

import (
	"errors"
	"fmt"
	"time"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/internal/data/receipt"
	"github.com/raftcask/raftcask/internal/sys/headroom"
)

// requestState is what the operations of one request share while they are in one entry.
type requestState struct {
	// renews is Proposal.Renews.
	renews bool
	// observer is told of each operation, so that it can write a receipt. It may be nil.
	observer receipt.Observer
}

// operation is the state of the operation that is being evaluated. It begins as the zero value.
type operation struct {
	// part is the innermost call of Tx.Try, or else the whole operation.
	part part
	// purpose says why the present writes are made.
	purpose purpose
	// refusal is a failure that the command does not know of, so it replaces the command's reply.
	refusal error

	// fromClient says that the operation is a client's command, and not the leader's own work.
	fromClient bool
	// staged says that the operation only carries leaves of the running long command
	// (long_staging.go). That command has passed the checks as a whole.
	staged bool
	// flushes says that the operation has called Clear or Flush.
	flushes bool
	// beginsEntry says that no effect of another operation may precede this one in its entry.
	beginsEntry bool
	// awaitsLevel says that the operation needs a feature level that is about to be reached.
	awaitsLevel bool
	// hidExpired says that it has hidden an expired key without deleting it; see Tx.hides.
	hidExpired bool

	// locks has the keys that it may renew (tx_locks.go).
	locks locks
	// scanned has the keys that Scan leaves out when it walks through the engine; see scanPending.
	// It is nil before the first walk.
	scanned map[string]struct{}
	// fieldRoom is how many more fields the sweep may remove in this step. It is nil in a command.
	fieldRoom *int
}

// part is what can be taken back as a unit: an operation, or a call of Tx.Try within it.
type part struct {
	// err is the part's first failure, which its command has reported.
	err error
	// wrote says that the part has made a write of its own; see purpose.
	wrote bool
	// depth counts the calls of Try that have not ended.
	depth int
	// floor is the number of the entry's effects when the innermost Try began.
	floor int
}

// purpose says why a write is made. Only an operation's own writes count as growth, or make Abort
// take it back. The others follow from a deletion and replace records that exist, so full disks
// must accept them.
type purpose uint8

const (
	forOperation purpose = iota // the operation has asked for it
	forDeletion                 // it removes what belonged to a deleted key
	forExpiry                   // it removes what has expired: a lease's keys, or a hash's fields
)

func (op *operation) noteWrite() {
	if op.purpose == forOperation {
		op.part.wrote = true
	}
}

// noteFlush is called by Clear and Flush. In the middle of an entry, they would hide its earlier
// writes from watchers.
func (op *operation) noteFlush() {
	op.flushes = true
	op.beginsEntry = true
}

func (op *operation) refuseForDamage() { op.refusal = errDamaged }

// failed reports whether the present part has failed.
func (op *operation) failed() bool { return op.part.err != nil }

// beginOp forgets the last operation.
func (tx *Tx) beginOp() {
	tx.op = operation{}
	tx.memory.beginOp()
	tx.disks.beginOp()
	tx.long.beginOp()
	tx.claim.Rank = headroom.Ordinary // the claim itself lasts as long as the transaction
}

// opResult is what has become of an operation.
type opResult struct {
	// nextEntry says that the operation must be evaluated again, as the first of the next entry.
	// It has left no effect, and the other fields are zero.
	nextEntry bool
	// refusal is why the operation was refused, or nil. A command that has failed by itself is not
	// refused: its reply has the error.
	refusal error
	// onlyReads says that the operation counts as a read (entry_reads.go).
	onlyReads bool
	// logsTime says that this read needs an empty entry, to advance the time in the log.
	logsTime bool
}

// evaluate runs eval as operation i of its request. afterRead says that the request's previous
// operation only read; see skipped. entryBytes is Options.EntryBytes.
func (tx *Tx) evaluate(eval func(*Tx, int), i int, afterRead bool, entryBytes int) (result opResult) {
	tx.overlay.begin()
	tx.beginOp()
	wasEmpty := tx.entry.bytes() == 0
	firstEffect := len(tx.entry.effects)
	env := tx.Env()
	env.OnlyReads = false
	env.LogsTime = false

	eval(tx, i)

	if tx.op.beginsEntry && !wasEmpty {
		tx.overlay.rollback(tx.entry, 0)
		return opResult{nextEntry: true}
	}
	// After a read, or after a command that was taken back as slow, eval may do nothing for the
	// rest of its request. These empty operations must not force an entry into the log.
	skipped := !tx.op.fromClient && (afterRead || tx.entry.closed)
	mayBeRead := env.OnlyReads || skipped || (tx.op.fromClient && !tx.disks.refusesAnyway())
	result.logsTime = tx.disks.isFull() && tx.needsOnlyTime() && tx.reserveUse() == engine.ReserveLow
	result.onlyReads = result.logsTime || (mayBeRead && tx.needsNoEntry())
	result.refusal = tx.acceptOp(result.onlyReads, firstEffect, entryBytes)
	if result.refusal != nil || tx.op.failed() {
		tx.overlay.rollback(tx.entry, 0)
	}
	return result
}

// acceptOp returns why the operation that has just run is refused, or nil. It checks the floor, the
// disks, the size of the entry, the memory and the running long command, in this order. The last
// two checks also account for the operation's effects, which begin at firstEffect.
func (tx *Tx) acceptOp(onlyReads bool, firstEffect, entryBytes int) error {
	if tx.op.refusal != nil {
		return tx.op.refusal
	}
	failed := tx.op.failed()
	if tx.gate != nil && !failed && !tx.onlyDeletes(firstEffect) {
		return tx.gate
	}
	if !onlyReads {
		oversized := tx.entry.bytes() > entryBytes
		if !tx.disks.accepts(failed, oversized, (*entryFacts)(tx)) {
			return errFull
		}
		// Proposer.stage checks the size of a long command's entry.
		tooLarge := tx.entry.bytes() > mostEntryBytes && !tx.entry.alone
		if tooLarge && !failed {
			return fmt.Errorf("%w: the command's changes, including the expired keys that it removes, are too large for one log entry", ErrNotApplied)
		}
	}
	if !failed {
		if err := tx.takeMemory(firstEffect); err != nil {
			return err
		}
	}
	admitted := tx.admit()
	if !admitted {
		return heldError(tx.long.other.id)
	}
	return nil
}

// Try runs fn as a part of the operation. If a Put or Delete in fn fails, or if fn returns false,
// the effects of this part are taken back.
func (tx *Tx) Try(fn func() (keep bool)) {
	outer := tx.op.part
	savepoint := tx.overlay.savepoint()
	walked := tx.op.scanned != nil
	var began time.Time
	if outer.depth == 0 { // its time contains that of the inner ones
		began = time.Now()
	}
	tx.op.part = part{depth: outer.depth + 1, floor: len(tx.entry.effects)}
	keep := fn()
	if !keep || tx.op.failed() {
		tx.overlay.rollback(tx.entry, savepoint)
		tx.long.forgetOrder()
		if !walked {
			tx.op.scanned = nil // the first walk began in fn, and does not count any more
		}
	}
	tx.op.part = outer
	tx.attempt.parts++
	if tx.long.isSelf() && !tx.op.flushes {
		tx.overlay.compact(savepoint, outer.floor)
	}
	if outer.depth == 0 && time.Since(began) > slowPart {
		tx.entry.closed = true
	}
}

// slowPart is the time after which a part of an operation, such as a script, counts as slow. The
// entry then gets no more operations, so that the writes in it don't wait for another slow one.
const slowPart = 2 * time.Millisecond

// Abort takes back what a command has written before it broke off with an error; command.Call.Run
// calls it. If the command has only found expired keys, they stay deleted, as its reply may say.
func (tx *Tx) Abort() {
	if tx.op.part.wrote {
		_ = tx.fail(errAborted) // the command has its own error
	}
}

var errAborted = errors.New("the command broke off")

// cleanUp runs fn, whose writes have another purpose than the operation's own. An error of fn
// refuses the operation. A cleanup within an expiry belongs to that expiry.
func (tx *Tx) cleanUp(p purpose, fn func() error) {
	outer := tx.op.purpose
	defer func() { tx.op.purpose = outer }()
	tx.op.purpose = max(outer, p)
	tx.refuse(fn())
}

// fail makes the present part have no effect.
func (tx *Tx) fail(err error) error {
	if !tx.op.failed() {
		tx.op.part.err = err
	}
	return err
}

// refuse makes the whole operation have no effect, for an error that the command does not learn
// of. So the command's reply must not reach the client. refuse ignores nil.
func (tx *Tx) refuse(err error) {
	if err != nil && tx.op.refusal == nil {
		tx.op.refusal = fmt.Errorf("%w: %w", ErrNotApplied, err)
	}
}
