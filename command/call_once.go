package command

// ONCE runs a write at most once; package receipt has the idea. A Call with a ticket is the inner
// command itself, so whatever looks at a command's keys, size or rights need not know about ONCE.

import (
	"errors"
	"fmt"

	"github.com/raftcask/raftcask/internal/data/receipt"
)

// once is the command without an inner one, which settles a ticket.
var once = row("once", -3, Write, "write noscript fast", noKeys, "transactions", "7.4.0", "slot number [command [argument ...]]",
	"Run a write at most once for a slot and a number. Without a command, return the reply of that write, or make sure that it never runs.",
	func(Tx, [][]byte) Reply { return Err("ERR ONCE must be the first word of a client's command") },
	wraps(3), level(receipt.Level), Unrestricted, differs("Redis lacks this command."))

var onceRows = []*Spec{once}

// Once returns the call with a ticket. A read needs none, and gets none.
func (c Call) Once(t *receipt.Ticket) Call {
	if c.Spec.Class == Write {
		c.ticket = t
	}
	return c
}

// runOnce is Run for a call with a ticket.
func (c *Call) runOnce(tx WholeTx, scripts Interpreter) Reply {
	t := c.ticket
	if !ruleOf(tx).Whole {
		return *LevelTooLow(once, `"raftcask cluster status" says why`)
	}
	last, replyBytes, err := tx.Receipt(*t)
	switch {
	case errors.Is(err, errNoReceipts):
		return *LevelTooLow(once, `"raftcask cluster status" says why`)
	case err != nil:
		return Err("NORECEIPT this command did not run: " + err.Error())
	case last.Number > t.Number:
		return Err(fmt.Sprintf("NORECEIPT this command did not run: the slot has gone on to number %d", last.Number))
	case last.Number == t.Number:
		return c.repeat(last)
	case c.Spec == once:
		tx.PutReceipt(t.Key, receipt.Receipt{Number: t.Number, Closed: true})
		return Nil()
	}
	inner := *c
	inner.ticket = nil
	var reply Reply
	tx.Try(func() bool { reply = inner.Run(tx, scripts); return true }) // a failure gets a receipt too
	if c.Spec.has("blocking") && (reply.kind == KindNil || reply.kind == KindNilArray) {
		return reply // the command waits, and its next attempt has the same ticket
	}
	if reply.Outcome() == OutcomeRefused {
		return reply
	}
	kept := reply
	if reply.Size() > replyBytes {
		kept = Err(replyTooLong + "but the reply was too long to be kept")
	}
	tx.PutReceipt(t.Key, receipt.Receipt{Number: t.Number, Replies: appendReply(nil, &kept)})
	return reply
}

// repeat answers a ticket that has a receipt.
func (c *Call) repeat(r receipt.Receipt) Reply {
	switch {
	case r.Closed && c.Spec == once:
		return Nil()
	case r.Closed:
		return *refuse("this number was settled; send the command with a higher one")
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
