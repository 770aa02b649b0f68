package dispatch

import (
	"context"
	"fmt"
	"slices"

	"github.com/raftcask/raftcask/command"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/receipt"
)

var once, _ = command.Find([]byte("once"))

// admitOnce is Admit for ONCE slot number [command argument…]. The request is that of the inner
// command, with a ticket.
func (c *Client) admitOnce(args [][]byte) (Request, *command.Reply) {
	ticket, refused := c.ticketOf(args)
	if refused != nil {
		c.d.stats.bySpec[once].rejected.Add(1)
		return Request{}, refused
	}
	r := Request{call: command.Call{Spec: once, Args: args}, client: c, checked: c.who.users}
	if len(args) > 3 {
		r, refused = c.Admit(args[3:])
	} else if c.from.Refuses != nil {
		refused = c.from.Refuses(once)
	}
	if refused != nil {
		return Request{}, refused
	}
	if spec := r.Spec(); !spec.Class.Data() && (spec.Carrier == nil || spec.Carrier.Class != command.Write) {
		return Request{}, c.notOnData()
	}
	if err := c.needLevel(receipt.Level); err != nil {
		return Request{}, command.LevelTooLow(once, err.Error())
	}
	r.call, r.ticket = r.call.Once(ticket), ticket
	return r, nil
}

// notOnData refuses ONCE for a command that can have no receipt. The SDK learns from this reply
// whether the cluster has the level, if its user may not use INFO. So the reply never waits.
func (c *Client) notOnData() *command.Reply {
	ended, cancel := context.WithCancel(c.ctx)
	cancel()
	if err := c.d.backend.NeedLevel(ended, receipt.Level); err != nil {
		return command.LevelTooLow(once, err.Error())
	}
	return new(command.Err("NORECEIPT this command did not run: ONCE takes only EXEC and commands on data"))
}

// ticketOf checks the arguments of ONCE itself.
func (c *Client) ticketOf(args [][]byte) (*receipt.Ticket, *command.Reply) {
	if c.who.user == nil {
		return nil, c.refuses(once, args[:3])
	}
	number, ok := command.ParseInt(args[2])
	switch {
	case len(args) == 3 && !slices.ContainsFunc(command.All(), c.mayWriteWith): // settling takes a slot of the budget
		return nil, new(command.Err("NOPERM User " + c.User() + " has no permissions to run any command that writes"))
	case len(args[1]) == 0 || len(args[1]) > receipt.MaxSlotBytes:
		return nil, new(command.Err(fmt.Sprintf("ERR the slot of ONCE must have 1 to %d bytes", receipt.MaxSlotBytes)))
	case !ok || number < 1:
		return nil, new(command.Err("ERR the number of ONCE must be a positive integer"))
	case len(args) > 3 && command.IsWord(args[3], "ONCE"):
		return nil, new(command.Err("ERR ONCE calls can not be nested"))
	}
	return &receipt.Ticket{Key: keyspace.ClientReceipt(c.User(), args[1]), Number: uint64(number)}, nil
}

// mayWriteWith reports whether a command or one of its subcommands writes, and the user may run it
// for some keys.
func (c *Client) mayWriteWith(spec *command.Spec) bool {
	if spec.Subs != nil {
		return slices.ContainsFunc(spec.Subs, c.mayWriteWith)
	}
	if spec == once || spec.Class != command.Write || slices.Contains(spec.Flags, "readonly") {
		return false
	}
	what, _ := c.who.user.Denies(spec, make([][]byte, max(spec.Arity, -spec.Arity)))
	return what == ""
}

// Once reports whether the command came inside ONCE.
func (r Request) Once() bool { return r.ticket != nil }

// Ticket gives the ticket of an EXEC, if it has one, to the transaction that AddTransaction has
// just added to the batch.
func (b *Batch) Ticket(exec Request) {
	last := &b.calls[len(b.calls)-1]
	*last = last.Once(exec.ticket)
}
