package redeliver

// The Go SDK pops inside ONCE, and confirms each job itself, through any node. The leader's rules are
// in internal/command/list_delivery_once.go. Nothing that happens to the connection confirms such a
// job, so a proxy cannot lose it. Its node only renews the delivery while the reply is on its way.

import (
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/delivery"
	"github.com/raftcask/raftcask/internal/data/receipt"
)

// confirmTime is how long a node goes on renewing after the reply has arrived. In an overload, the
// client's confirmation waits behind other writes.
const confirmTime = 4 * time.Second

// PopFor returns the delivery for a call that is about to get a ticket, or nil if it is not covered.
func (t *Tracker) PopFor(call *command.Call, ticket receipt.Ticket) *delivery.Pop {
	if !IsPop(call) || isRQMove(call) { // the SDK confirms no move
		return nil
	}
	covered, exempt := t.match(call)
	if !covered {
		return nil
	}
	return &delivery.Pop{ID: delivery.TicketID(call.DB, ticket), Except: exempt}
}

// RunOnce passes calls to run, and renews the deliveries that they have from PopFor.
func (c *Conn) RunOnce(calls []command.Call, run func() []command.Reply) (replies []command.Reply) {
	var jobs []*job
	for i := range calls {
		if pop := calls[i].Pop; pop != nil {
			j := c.newJob(i)
			j.pop, j.once = *pop, true
			c.t.add(j)
			jobs = append(jobs, j)
		}
	}
	if len(jobs) == 0 {
		return run()
	}
	defer func() { // also after a panic, or the jobs would be renewed for ever
		c.endCarrying(nil, false)
		for _, j := range jobs {
			c.endPop(j, calls, replies)
		}
	}()
	return run()
}

func (t *Tracker) add(j *job) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.jobs = append(t.jobs, j)
	t.work.Notify()
}

// forgetConfirmed ends the renewal of the jobs that their clients have confirmed.
func (t *Tracker) forgetConfirmed() {
	var arrived, confirmed []*job
	t.mu.Lock()
	for _, j := range t.jobs {
		if j.once && j.arrived() {
			arrived = append(arrived, j)
		}
	}
	t.mu.Unlock()
	if len(arrived) == 0 {
		return
	}
	t.peek(func(tx command.Tx) {
		for _, j := range arrived {
			if _, found := tx.Lookup(j.pop.ID.Key()); !found {
				confirmed = append(confirmed, j)
			}
		}
	})
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, j := range confirmed {
		j.state = over
	}
}
