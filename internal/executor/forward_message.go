package executor

// This file follows one message of the forwarder, from its departure until its outcome is known.
//
// The leader keeps one receipt for each slot of a follower, and a later ticket of the slot replaces
// it. So a message keeps its ticket until it is answered, settled or given up. One goroutine owns
// the message, and wakes each of its clients with the result exactly once (message.finish).

import (
	"context"
	"encoding/binary"
	"errors"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/receipt"
	"github.com/raftcask/raftcask/internal/sys/wait"
	"github.com/raftcask/raftcask/transport"
)

// message is one message, from its departure until all its clients have their replies.
type message struct {
	members  []*batch // A member becomes nil when it has its replies.
	batches  [][]command.Call
	ticket   receipt.Ticket
	sentAt   int64     // sentAt is in milliseconds of the cluster's clock.
	departed time.Time // departed is when the message, or its last askRenew, was sent.
	hasSlot  bool
	slow     func() // slow lets the next message leave. It may be nil, and may be called often.
}

// carry sends one message, and gives each batch its replies.
func (f *forwarder) carry(members []*batch, slow func()) {
	t := message{members: members[:0], batches: make([][]command.Call, 0, len(members)), slow: slow}
	bytes := 0
	now := time.Now()
	for _, p := range members {
		if p.ctx.Err() != nil || !now.Before(p.deadline) {
			close(p.done)
			continue
		}
		t.members = append(t.members, p)
		t.batches = append(t.batches, p.calls)
		bytes += p.bytes
	}
	defer t.finish(func(int, *batch) bool { return true }) // the batches that are left were not executed
	if len(t.members) == 0 {
		return
	}
	// The leader begins nothing after this deadline, so it is safe for each of the clients.
	ctx, cancel := context.WithDeadline(f.ctx, t.nextDeadline())
	defer cancel()
	ticket, ok := f.borrow(ctx)
	if !ok {
		return
	}
	t.ticket = ticket
	t.hasSlot = true
	t.departed = now
	defer f.giveBack(&t)
	f.counters.Messages.Add(1)
	f.counters.Batches.Add(uint64(len(t.batches)))
	t.sentAt = f.local.group.ReadTx().Now()
	if bytes > agedBytes {
		ctx = wait.WithArrival(ctx, t.members[0].arrival)
	}
	answer, err := f.remote.ask(ctx, encodeWrites(t.ticket, t.batches, bytes), f.watchLeader(&t))
	f.leaveGate(&t, answer, err)
	f.conclude(&t, answer, err)
}

// conclude acts on the answer to a message, or on the error in its place. It settles the message
// unless the outcome is certain.
func (f *forwarder) conclude(t *message, answer []byte, err error) {
	// These errors prove that nothing has run, but only if they are the message's own. After
	// askRenew they prove nothing.
	_, refused := errors.AsType[*transport.RemoteError](err)
	notSent := errors.Is(err, transport.ErrNotSent)
	late := errors.Is(err, wait.ErrLate)

	says := func(status byte) bool { return err == nil && answer[0] == status }
	if says(statusRunning) && len(t.members) == 1 {
		if t.slow != nil {
			t.slow()
		}
		answer, err = f.renew(t)
	}
	certain := true
	switch {
	case late:
		t.finishWith(fateLate)
	case notSent, says(statusNotLeader): // carry ends the batches without replies
	case says(statusHeld):
		certain = t.deliverHeld(answer[1:])
	case refused, says(statusNoReceipt):
		// The leader refuses a message before it executes anything. One command may be to blame,
		// such as one of a later version, so each client sends its own.
		t.finishWith(fatePlain)
	case says(statusDone):
		certain = t.deliver(answer[1:], t.leaveOut)
	default:
		certain = false
	}
	if !certain {
		f.settle(t, err)
	}
}

// settle asks the leader what has become of a message, until the time of the try is over. As long
// as a receipt can tell, each client gets the rest of its budget too. cause is why the message has
// no answer, or nil if the leader did not know the outcome.
func (f *forwarder) settle(t *message, cause error) {
	if cause == nil {
		cause = context.DeadlineExceeded
	}
	req := binary.AppendUvarint(appendTicket([]byte{askSettle}, t.ticket), uint64(t.sentAt))
	req = append(req, 1)
	hasReceipt := true
	for pause := time.Duration(0); ; {
		if t.slow != nil {
			t.slow()
		}
		now := time.Now()
		var until time.Time // when the next client's time is over
		t.finish(func(_ int, p *batch) bool {
			end := p.deadline
			worthWaiting := hasReceipt && p.ctx.Err() == nil
			if worthWaiting && p.answerBy.After(end) {
				end = p.answerBy
			}
			if now.Before(end) && f.ctx.Err() == nil {
				if until.IsZero() || end.Before(until) {
					until = end
				}
				return false
			}
			p.replies = brokenReplies(p.calls, cause)
			return true
		})
		if until.IsZero() {
			return
		}
		ctx, cancel := context.WithTimeout(f.ctx, min(until.Sub(now), RequestBudget+f.remote.load.Slack()))
		answer, err := f.askSettle(ctx, req)
		settled := false
		if err == nil && answer[0] == statusDone {
			settled = t.deliverSettled(answer[1:])
		}
		if err == nil && answer[0] == statusNoReceipt {
			hasReceipt = false
		}
		if settled {
			f.counters.Settled.Add(1)
		} else {
			pause = wait.RetryPause(pause, now.Sub(t.departed))
			wait.For(ctx, pause)
		}
		cancel()
	}
}

func (f *forwarder) askSettle(ctx context.Context, req []byte) ([]byte, error) {
	if f.local.group.IsLeader() {
		return f.local.serveSettle(ctx, req[1:])
	}
	return f.remote.ask(ctx, req, nil)
}

// deliver gives the batches their replies, and calls unanswered for each batch that gets none. It
// returns false if the replies cannot be read.
func (t *message) deliver(b []byte, unanswered func(i int, p *batch)) bool {
	results, err := parseResults(b, t.batches)
	if err != nil {
		return false
	}
	t.finish(func(i int, p *batch) bool {
		p.replies = results[i]
		if len(p.replies) == 0 {
			unanswered(i, p)
		}
		return true
	})
	return true
}

// leaveOut gives a batch without replies another chance, if it has shared its message.
func (t *message) leaveOut(_ int, p *batch) {
	if len(t.batches) > 1 {
		p.fate = fateLeftOut
	}
}

// deliverSettled is deliver for the answer to askSettle. Before the end of a try, the reason for
// that request was a lost leader or connection, and not the time.
func (t *message) deliverSettled(b []byte) bool {
	return t.deliver(b, func(_ int, p *batch) {
		if !time.Now().Before(p.deadline) {
			p.fate = fateLate
		}
	})
}

// deliverHeld is deliver for what follows statusHeld.
func (t *message) deliverHeld(b []byte) bool {
	id, n := binary.Uvarint(b)
	if n <= 0 || len(b)-n < len(t.members) {
		return false
	}
	held, results := b[n:], b[n+len(t.members):]
	return t.deliver(results, func(i int, p *batch) {
		if held[i] == 1 {
			p.fate = fateHeld
			p.hold = wait.DecodeHold(id)
		} else {
			t.leaveOut(i, p)
		}
	})
}

// finish calls fn for each batch whose client waits, and wakes the client if fn returns true.
func (t *message) finish(fn func(i int, p *batch) bool) {
	for i, p := range t.members {
		if p == nil {
			continue
		}
		finished := fn(i, p)
		if finished {
			close(p.done)
			t.members[i] = nil
		}
	}
}

// finishWith gives all batches whose clients wait the same fate, and wakes the clients.
func (t *message) finishWith(outcome fate) {
	t.finish(func(_ int, p *batch) bool {
		p.fate = outcome
		return true
	})
}

// nextDeadline returns the earliest deadline of the clients that wait, or zero if none does.
func (t *message) nextDeadline() (deadline time.Time) {
	for _, p := range t.members {
		if p == nil {
			continue
		}
		if deadline.IsZero() || p.deadline.Before(deadline) {
			deadline = p.deadline
		}
	}
	return deadline
}

// borrow returns the next ticket of a slot that is not in use. It prefers the slot that was used
// last, so that few receipts exist.
func (f *forwarder) borrow(ctx context.Context) (t receipt.Ticket, ok bool) {
	select {
	case f.slots <- struct{}{}:
	case <-ctx.Done():
		return t, false
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if last := len(f.idle) - 1; last >= 0 {
		t, f.idle = f.idle[last], f.idle[:last]
	} else {
		t.Key = keyspace.NewNodeReceipt()
	}
	t.Number++
	return t, true
}

// giveBack lets a later message use the slot of this one, with the next ticket.
func (f *forwarder) giveBack(t *message) {
	f.mu.Lock()
	f.idle = append(f.idle, t.ticket)
	f.mu.Unlock()
	f.freeSlot(t)
}

// freeSlot lets another message leave. The message keeps its ticket.
func (f *forwarder) freeSlot(t *message) {
	if t.hasSlot {
		t.hasSlot = false
		<-f.slots
	}
}
