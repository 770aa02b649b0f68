package propose

// A transaction has one of three roles towards long commands (long.go):
//
//   - It is that of a long command. Then it freezes what it reads.
//   - It is the proposer's, and a long command runs beside it. Then each operation must be admitted
//     by that command before it is kept.
//   - No long command runs, and nothing here has any effect.
//
// The first two exclude each other. An operation is admitted at most once, because the long command
// then waits until its writes are applied.

import (
	"sync/atomic"
	"time"
)

// longRole is the role of one transaction. Its zero value stands for the third.
type longRole struct {
	// self is the engine of the transaction if that is a long command's, and nil otherwise.
	self *freezer
	// sorted speeds up the walks of that long command.
	sorted sortedEffects

	// other is the long command that runs beside the transaction, or nil.
	other *long
	// queued counts the long commands that wait for their turn. It is set if other is.
	queued *atomic.Int32

	// admitted says that other has accepted the present operation's effects.
	admitted bool
	// renewals has the timers of leases that the present operation has started (long_spared.go).
	renewals []renewal
}

// writes is an operation that has run, as a long command sees it.
type writes struct {
	// overlay has the operation's steps, and entry its effects.
	overlay *overlay
	entry   *entry
	// flushes says that the operation has called Clear or Flush, so it may have written any key.
	flushes bool
	// locks has the keys that it may only have renewed.
	locks locks
}

func (r *longRole) beginOp() {
	r.admitted = false
	r.renewals = nil
}

// isSelf reports whether the transaction is that of a long command.
func (r *longRole) isSelf() bool { return r.self != nil }

// isBeside reports whether a long command runs beside the transaction.
func (r *longRole) isBeside() bool { return r.other != nil }

// wouldQueue reports whether a further long command would have to wait, and few wait so far.
func (r *longRole) wouldQueue() bool { return r.isBeside() && r.queued.Load() < maxBusyQueued }

// freezeAll makes a long command hold up all other writes.
func (r *longRole) freezeAll() {
	if r.isSelf() {
		r.self.long.freezeScope(scopeAll)
	}
}

// forgetOrder must be called when effects are taken back or dropped.
func (r *longRole) forgetOrder() { r.sorted = sortedEffects{} }

// noteRenewal is called for a put of a lease's timer, with the time that is left on it.
func (r *longRole) noteRenewal(timer []byte, leftMillis int64) {
	if r.isSelf() || r.isBeside() {
		ttl := time.Duration(min(leftMillis, mostSpared.Milliseconds())) * time.Millisecond
		r.renewals = append(r.renewals, renewal{timer, ttl})
	}
}

// needsAdmission reports whether a long command has yet to accept the present operation.
func (r *longRole) needsAdmission() bool { return r.isBeside() && !r.admitted }

// admit reports whether the operation may keep its effects. The caller must have checked
// needsAdmission.
func (r *longRole) admit(w writes) bool {
	r.admitted = r.other.admits(w, r.renewals)
	return r.admitted
}

// admit reports whether the operation may keep its effects beside the long command. That command
// does not hold up its own leaves, although they come with a write to its frozen trash.
func (tx *Tx) admit() bool {
	if !tx.long.needsAdmission() || tx.op.failed() || tx.op.staged {
		return true
	}
	if tx.needsOnlyTime() { // the time in the log stays at the start of the long command
		return false
	}
	return tx.long.admit(writes{overlay: tx.overlay, entry: tx.entry, flushes: tx.op.flushes, locks: tx.op.locks})
}
