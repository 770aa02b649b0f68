package executor

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"time"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/receipt"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// receivedMessage is a message with the writes of many clients, while the leader evaluates it
// (forward.go has the sender). If the answer is lost, any later leader must be able to tell the
// sender which commands have run. Two invariants make that possible:
//
//   - A log entry with a change from the message also has its receipt (Seal).
//   - No command runs once its ticket is settled, or its slot has a later ticket (open).
//
// Each client's batch is one run, and all runs are one proposal with one receipt.
//
// The receipt has, for each batch, the replies up to its last command that has changed something.
// Later commands have left no trace, so the sender may run them again. If nothing was changed,
// there is no receipt.
type receivedMessage struct {
	ticket receipt.Ticket
	runs   []run
	starts []int             // starts has the number of each run's first operation.
	kept   [][]command.Reply // kept has each run's replies, in their form for the receipt.
	needed []int             // needed says how many of these the receipt must have.

	// The proposer's goroutine owns the rest until Propose returns.
	at         int  // at is the index of the run with the current operation.
	opened     bool // The receipt was read for the current log entry.
	unsealed   bool // Something was changed since the last receipt.
	stopped    bool // No more commands may run.
	noReceipt  bool // No command has run, because there can be no receipt.
	replyBytes int  // A longer reply cannot be kept.
	keptBytes  int
	allBytes   int
	began      time.Time
}

const (
	// maxReceiptBytes ends a message. Each of its log entries has the whole receipt again.
	maxReceiptBytes = 1 << 20
	// fullReceiptBytes replaces it on full disks. A larger receipt could take the room that is kept
	// for elections.
	fullReceiptBytes = 256 << 10
	// keptReadBytes limits the reply to a read that is kept because a write follows it. Pipelines
	// would otherwise copy all that they read into the log.
	keptReadBytes = 4 << 10
)

// serveWrites answers askWrites.
func (l local) serveWrites(ctx context.Context, req []byte, kept *places) ([]byte, error) {
	ticket, batches, err := parseWrites(req)
	if err != nil {
		return nil, err
	}
	if len(batches) == 0 {
		return nil, errMalformed
	}
	for i, calls := range batches {
		if len(calls) == 0 || slices.ContainsFunc(calls, func(c command.Call) bool { return c.Spec.Class == command.ReadAll }) {
			return nil, errors.New("forwarded batch: it is not one run")
		}
		batches[i] = calls[:l.beforeUnordered(calls)]
		ctx = kept.resume(ctx, calls[0])
	}
	arrived := wait.Arrival(ctx, time.Now())
	for {
		c, bytes := l.receive(ctx, ticket, batches)
		l.prefetchWrites(ctx, forwardedEnd(ctx), c.runs)
		renews := len(batches) == 1 && command.OnlyRenew(batches[0])
		errs := l.group.Offer(ctx, Proposal{N: c.starts[len(batches)], Eval: c.evaluate, Bytes: bytes, OutcomeTimeout: forwardedTimeout(ctx), Renews: renews})
		answer := c.answer(errs)
		r := &c.runs[0]
		if errs != nil {
			c.keepPlaces(kept, arrived)
		}
		// In a shared message, a batch that cannot begin is left out, and comes again alone.
		aloneAndNotBegun := len(batches) == 1 && r.end == 0 && answer[0] == statusDone
		if !aloneAndNotBegun {
			return answer, nil
		}
		if r.why == runSlow {
			long, _ := l.receive(ctx, ticket, [][]command.Call{{r.calls[0]}})
			return l.startLong(ctx, long), nil
		}
		if r.why != runCold {
			return answer, nil
		}
	}
}

// receive prepares a message. bytes is an estimate of what it adds to the log.
func (l local) receive(ctx context.Context, ticket receipt.Ticket, batches [][]command.Call) (c *receivedMessage, bytes int64) {
	n := len(batches)
	c = &receivedMessage{
		ticket: ticket,
		runs:   make([]run, n), starts: make([]int, n+1), kept: make([][]command.Reply, n), needed: make([]int, n),
	}
	for i, calls := range batches {
		for j := range calls {
			if calls[j].Spec.Class == command.Write {
				bytes += int64(l.effectBytes(&calls[j]))
			}
		}
		c.runs[i] = l.newRun(ctx, calls, batchBytes)
		c.starts[i+1] = c.starts[i] + len(calls)
	}
	return c, bytes
}

// evaluate runs operation i.
func (c *receivedMessage) evaluate(tx Tx, i int) {
	for i >= c.starts[c.at+1] {
		c.at++
	}
	if !c.opened && !c.stopped {
		c.open(tx, i)
	}
	c.stopped = c.stopped || c.mustEndBefore(i)
	r, j := c.locate(i)
	if c.stopped {
		r.end = min(r.end, j)
	}
	r.evaluate(tx, j)
	tooLongToKeep := j < r.end && r.replies[j].Size() > c.replyBytes
	if tooLongToKeep && !r.calls[j].IsOnce() { // ONCE has checked its own reply
		if leader := tx.Env().Leader; leader != nil {
			leader.NoteUnkept()
		}
	}
}

// locate returns the run of the current operation i, and the operation's index in that run.
func (c *receivedMessage) locate(i int) (*run, int) { return &c.runs[c.at], i - c.starts[c.at] }

// mustEndBefore reports whether the message has used up its room or its time before operation i.
// One client can cause that. The commands of the others then come again in later messages.
func (c *receivedMessage) mustEndBefore(i int) bool {
	full := c.keptBytes >= c.receiptRoom() || c.allBytes >= batchBytes
	if full {
		return true
	}
	return i > 0 && time.Since(c.began) > maxRunTime
}

// receiptRoom returns the size of the receipt at which the message ends.
func (c *receivedMessage) receiptRoom() int {
	if c.replyBytes < receipt.MaxReplyBytes {
		return fullReceiptBytes
	}
	return maxReceiptBytes
}

// open reads the receipt. It is read again for each log entry, because the sender may have settled
// the ticket in between.
func (c *receivedMessage) open(tx Tx, i int) {
	if i == 0 {
		c.began = time.Now()
	}
	last, replyBytes, err := tx.Receipt(c.ticket)
	c.replyBytes = replyBytes
	switch {
	case err != nil:
		c.stopped = true
		c.noReceipt = i == 0
	case last.Number > c.ticket.Number, last.Number == c.ticket.Number && last.Closed:
		c.stopped = true
	default:
		c.opened = true
		tx.SetReceiptObserver(c)
	}
}

// Evaluated implements receipt.Observer.
func (c *receivedMessage) Evaluated(i int, changed bool, refusal error) {
	r, j := c.locate(i)
	if j >= r.end {
		return
	}
	reply, size := r.replies[j], r.replies[j].Size()
	c.allBytes += size
	switch {
	case errors.Is(refusal, cluster.ErrNoMemory):
		reply = command.OutOfMemory()
	case refusal != nil:
		reply = command.NotAppliedOutOfOrder(Reason(refusal))
	case r.calls[j].Spec.Class != command.Write && size > min(keptReadBytes, c.replyBytes):
		reply = command.Err("ERR the reply to this read was lost with the leader; the commands after it have run, so read again")
	case size > c.replyBytes:
		reply = command.Err("ERR executed, but the reply was lost with the leader, and was too long to be kept")
	default:
		c.keptBytes += size
		if c.kept[c.at] == nil || &c.kept[c.at][0] == &r.replies[0] {
			c.kept[c.at] = r.replies[: j+1 : j+1] // no copy, as long as no reply was replaced
		}
	}
	if len(c.kept[c.at]) == j {
		c.kept[c.at] = append(c.kept[c.at], reply)
	}
	if changed {
		c.needed[c.at] = j + 1
		c.unsealed = true
	}
}

// Seal implements receipt.Observer.
func (c *receivedMessage) Seal(book receipt.Book) {
	c.opened = false
	if !c.unsealed {
		return
	}
	c.unsealed = false
	results := make([][]command.Reply, len(c.runs))
	for i := range results {
		results[i] = c.kept[i][:c.needed[i]]
	}
	book.PutReceipt(c.ticket.Key, receipt.Receipt{Number: c.ticket.Number, Replies: appendResults(nil, results, nil)})
}

// answer returns the answer for the outcomes of the operations.
func (c *receivedMessage) answer(errs []error) []byte {
	switch {
	case c.noReceipt:
		return []byte{statusNoReceipt}
	case slices.ContainsFunc(errs, func(err error) bool { return errors.Is(err, cluster.ErrUnknown) }):
		return []byte{statusInDoubt}
	}
	results := make([][]command.Reply, len(c.runs))
	for i := range c.runs {
		switch r := &c.runs[i]; {
		case len(r.calls) == 0:
			results[i] = []command.Reply{command.NotApplied(command.ErrUnordered.Error())}
		case errs == nil:
			results[i], _, _ = r.outcome(nil)
		default:
			results[i], _, _ = r.outcome(errs[c.starts[i]:])
		}
	}
	return appendResults(c.status(), results, c.runs[0].large)
}

// keepPlaces lets the batches that have waited in vain keep their age. Call answer first.
func (c *receivedMessage) keepPlaces(kept *places, arrived time.Time) {
	for i := range c.runs {
		if r := &c.runs[i]; len(r.calls) > 0 {
			kept.keep(r.calls[0], &r.replies[0], arrived)
		}
	}
}

// status returns what precedes the results in the answer.
func (c *receivedMessage) status() []byte {
	var held []byte
	var id uint64
	for i := range c.runs {
		r := &c.runs[i]
		heldAtStart := r.why == runHeld && r.end == 0
		if heldAtStart {
			if held == nil {
				held = make([]byte, len(c.runs))
			}
			held[i] = 1
			id = max(id, r.heldBy)
		}
	}
	if held == nil {
		return []byte{statusDone}
	}
	return append(binary.AppendUvarint([]byte{statusHeld}, id), held...)
}

// serveSettle answers askSettle. The answer waits for a log entry, so it is final.
func (l local) serveSettle(ctx context.Context, req []byte) ([]byte, error) {
	f := fields{rest: req}
	ticket := f.ticket()
	sentAt := int64(f.number())
	// Without the last byte, the sender has asked release 0.12 for a receipt with a shorter life.
	if f.err != nil || len(f.rest) == 0 {
		return nil, errMalformed
	}
	answer := []byte{statusNoReceipt}
	errs := l.group.Offer(ctx, Proposal{N: 1, OutcomeTimeout: forwardedTimeout(ctx), Eval: func(tx Tx, _ int) {
		// The sender's machine may have been suspended for so long that the receipt has expired.
		if tx.Now()-sentAt >= receipt.ClientLife.Milliseconds() {
			return
		}
		last, _, err := tx.Receipt(ticket)
		if err != nil || last.Number > ticket.Number {
			return
		}
		if last.Number < ticket.Number {
			last = receipt.Receipt{Number: ticket.Number}
		}
		if !last.Closed {
			last.Closed = true
			tx.PutReceipt(ticket.Key, last)
		}
		answer = append([]byte{statusDone}, last.Replies...)
	}})
	if errs != nil {
		return []byte{statusNotLeader}, nil
	}
	return answer, nil
}
