package dispatch

// This file passes the pops of clients through package redeliver.

import (
	"context"
	"slices"
	"time"

	"github.com/raftcask/raftcask/internal/command"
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

// protectOnce prepares a call for a ticket with such a slot.
func (c *Client) protectOnce(call *command.Call, ticket *receipt.Ticket) {
	if call.Spec == once {
		call.DB = c.db // the leader looks for the delivery there
		return
	}
	pop := c.d.cfg.Deliveries.PopFor(call, *ticket)
	if pop != nil && (c.ConfirmsSorted || !redeliver.IsSortedPop(call)) {
		call.Pop = pop
	}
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
	if t.Draining() && slices.ContainsFunc(calls, c.deliveries.MayTakeJob) {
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
