package dispatch

// This file passes the pops of clients through package redeliver.

import (
	"context"
	"slices"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/downgrade"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/receipt"
	"github.com/raftcask/raftcask/internal/dispatch/redeliver"
)

// TrackDeliveries makes the client's pops at-least-once. It returns nil without a tracker.
func (c *Client) TrackDeliveries(progress func() redeliver.Progress) *redeliver.Conn {
	if t := c.d.cfg.Deliveries; t != nil {
		c.deliveries = t.NewConn(c.from.Addr, progress)
	}
	return c.deliveries
}

// notePop is called for each command on data when it arrives.
func (c *Client) notePop(call *command.Call) {
	if c.deliveries != nil && c.d.cfg.Deliveries.Covers(*call) {
		c.deliveries.Next()
	}
}

// confirmingPrefix begins the slots of ONCE whose jobs a client with ConfirmsJobs confirms.
const confirmingPrefix = "ack:"

// protectOnce prepares a call for a ticket with such a slot, or returns the reply that refuses it.
func (c *Client) protectOnce(call *command.Call, ticket *receipt.Ticket) *command.Reply {
	if call.Spec == once {
		call.DB = c.db // the leader looks for the delivery there
		return nil
	}
	pop := c.d.cfg.Deliveries.PopFor(call, *ticket)
	if pop == nil || redeliver.IsSortedPop(call) && !c.ConfirmsSorted {
		return nil
	}
	protects, known := c.d.protectsQueues(c.ctx)
	if !known {
		return new(command.NoLeader())
	}
	if protects {
		call.Pop = pop
	}
	return nil
}

// onlyConfirms reports whether all calls may be confirmations of jobs. They change no data, and pass
// a CLIENT PAUSE, during which their jobs would return.
func (c *Client) onlyConfirms(calls []command.Call) bool {
	return c.ConfirmsJobs && !slices.ContainsFunc(calls, func(call command.Call) bool { return call.Spec != once })
}

// tryConfirmedPops is Backend.Try for a client with ConfirmsJobs.
func (c *Client) tryConfirmedPops(ctx context.Context, calls []command.Call) (replies []command.Reply, taken bool) {
	replies = c.deliveries.RunOnce(calls, func() []command.Reply {
		replies, taken = c.tryUnconfirmed(ctx, calls)
		return replies
	})
	return replies, taken
}

// tryPlainPops is Backend.Try, and gives a delivery to each covered call without a ticket.
func (c *Client) tryPlainPops(ctx context.Context, calls []command.Call) (replies []command.Reply, taken bool) {
	t := c.d.cfg.Deliveries
	c.awaitResumption(ctx, t.Paused())
	switch protects, known := c.d.protectsQueues(ctx); {
	case !known:
		return slices.Repeat([]command.Reply{command.NoLeader()}, len(calls)), false
	case !protects:
		return c.d.backend.Try(ctx, calls, &c.budget)
	case t.Draining() && slices.ContainsFunc(calls, c.deliveries.MayTakeJob):
		select { // the worker would connect to this node again
		case <-c.from.Closing:
		case <-ctx.Done():
		}
		return slices.Repeat([]command.Reply{errStopping}, len(calls)), true
	}
	replies = c.deliveries.Run(calls, func(calls []command.Call) []command.Reply {
		replies, taken = c.d.backend.Try(ctx, calls, &c.budget)
		return replies
	})
	return replies, taken
}

// awaitResumption holds a pop back while its node waits to be removed.
func (c *Client) awaitResumption(ctx context.Context, pause time.Duration) {
	if pause == 0 {
		return
	}
	select {
	case <-time.After(pause):
	case <-c.from.Closing:
	case <-ctx.Done():
	}
}

// protectsQueues reports whether the cluster has the feature level. Only --redeliver raises
// it, because that closes the downgrade window. While something holds the level back, the node asks
// the leader only once a second.
func (d *Dispatcher) protectsQueues(ctx context.Context) (protects, known bool) {
	if d.backend.NeedLevel(d.ended, keyspace.LevelDeliveries) == nil {
		return true, true
	}
	if at := d.unprotectedAt.Load(); at != nil && time.Since(*at) < time.Second {
		return false, true
	}
	ctx, cancel := context.WithTimeout(ctx, levelWait+d.slack())
	defer cancel()
	if d.cfg.Deliveries.NamesQueues() {
		ctx = downgrade.For(ctx, "--redeliver")
	}
	err := d.backend.NeedLevel(ctx, keyspace.LevelDeliveries)
	if err == nil || ctx.Err() != nil {
		return err == nil, err == nil
	}
	if before := d.unprotectedAt.Swap(new(time.Now())); before == nil {
		d.cfg.Logger.Warn("the queues are not protected yet: redelivery needs feature level 7", "reason", err)
	}
	return false, true
}
