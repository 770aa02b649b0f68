package command

// ONCE runs a write at most once; package receipt has the idea. A Call with a ticket is the inner
// command itself, so whatever looks at a command's keys, size or rights need not know about ONCE.

import (
	"fmt"

	"github.com/raftcask/raftcask/internal/data/receipt"
	"github.com/raftcask/raftcask/internal/data/refusal"
)

// once is the command without an inner one, which settles a ticket.
var once = row("once", -3, Write, "write noscript fast", noKeys, "transactions", "7.4.0", "slot number [command [argument ...]]",
	"Run a write at most once for a slot and a number. Without a command, return the reply of that write, or make sure that it never runs.",
	func(Tx, [][]byte) Reply { return Err("ERR ONCE must be the first word of a client's command") },
	wraps(3), Unrestricted, differs("Redis lacks this command."))

var onceRows = []*Spec{once}

// Once returns the call with a ticket. A read needs none, and gets none.
func (c Call) Once(t *receipt.Ticket) Call {
	if c.Spec.Class == Write && (t == nil || !c.isReadingTransaction()) {
		c.ticket = t
	}
	return c
}

// IsOnce reports whether the call has a ticket.
func (c Call) IsOnce() bool { return c.ticket != nil }

// runOnce is Run for a call with a ticket.
func (c *Call) runOnce(tx Tx, scripts Interpreter) Reply {
	t := c.ticket
	last, replyBytes, err := tx.Receipt(*t)
	switch {
	case err != nil:
		return Err("NORECEIPT this command did not run: " + err.Error())
	case last.Number > t.Number:
		return Err(fmt.Sprintf("NORECEIPT this command did not run: the slot has gone on to number %d", last.Number))
	case last.Number == t.Number:
		c.renewFetched(tx)
		return c.repeat(last)
	case c.Spec == once:
		if string(c.Args[len(c.Args)-1]) == afterWait {
			tx.NoteGrowth()
		}
		c.confirmPrevious(tx)
		tx.PutReceipt(t.Key, receipt.Receipt{Number: t.Number, Closed: true})
		return Nil()
	}
	inner := *c
	inner.ticket = nil
	var reply Reply
	tx.Try(func() bool { reply = inner.Run(tx, scripts); return true }) // a failure gets a receipt too
	if c.foundNothing(&reply) || reply.Outcome() == OutcomeRefused {
		return reply // another attempt may follow with the same ticket; see Settlement
	}
	kept := reply
	if reply.Size() > replyBytes {
		if leader := tx.Env().Leader; leader != nil {
			leader.NoteUnkept()
		}
		kept = Err(replyTooLong + "but the reply was too long to be kept")
	}
	tx.PutReceipt(t.Key, receipt.Receipt{Number: t.Number, Replies: appendReply(nil, &kept)})
	return reply
}

// foundNothing reports whether r is the nil of a command that can wait.
func (c *Call) foundNothing(r *Reply) bool {
	return c.Spec.blocks != nil && (r.kind == KindNil || r.kind == KindNilArray)
}

var errSettled = *refuse("%s", refusal.Settled.Text())

// repeat answers a ticket that has a receipt.
func (c *Call) repeat(r receipt.Receipt) Reply {
	switch {
	case r.Closed && c.Spec == once:
		return Nil()
	case r.Closed:
		return errSettled
	}
	d := decoder{rest: r.Replies}
	reply := d.reply(maxReplyDepth)
	if err := d.end(); err != nil {
		reply = Err(replyTooLong + "but the reply cannot be read: " + err.Error())
	}
	if c.Spec == once {
		return Array(reply)
	}
	return reply
}

// afterWait stands in place of the number in the settlement of a wait that has found nothing. Full
// disks refuse it, or idle workers would use up the room that is kept for deletes and renewals.
const afterWait = "waited"

// Settlement returns the call that settles the ticket of c, if the client must not get r before
// that call has run. These are the final replies for which the leader keeps no receipt: a blocking
// command has found nothing or was unblocked, or a command is beyond a limit. A refusal after which
// the client may send the same again needs no settlement, and leaves the number open.
func (c *Call) Settlement(r *Reply) (settle Call, needed bool) {
	if c.ticket == nil || c.Spec == once {
		return Call{}, false
	}
	unblocked := c.Spec.blocks != nil && r.Cause() == refusal.Unblocked
	if !c.foundNothing(r) && !unblocked && !r.beyondLimit {
		return Call{}, false
	}
	// The leader reads the ticket, and not the slot and the number among the arguments.
	settle = Call{Spec: once, Args: [][]byte{[]byte(once.Name), nil, nil}, ticket: c.ticket}
	if c.foundNothing(r) && c.Wait() != nil {
		settle.Args[2] = []byte(afterWait)
	}
	return settle, true
}

// EndedEmpty reports whether r says that the number of a blocking command is settled. An earlier
// copy may have answered nil, so this one must answer nil too. The leader cannot do that, because
// its nil means that the command goes on waiting.
func (c *Call) EndedEmpty(r *Reply) bool {
	return c.Spec.blocks != nil && r.Cause() == refusal.Settled
}
