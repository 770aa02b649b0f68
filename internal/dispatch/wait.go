package dispatch

import (
	"errors"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/feed"
)

// CutOff ends a wait on a node that cannot tell whether anything has changed. Nobody may modify it.
var CutOff = new(command.NotApplied(feed.ErrCutOff.Error() + "; ask another node"))

var (
	errStopping = command.NotApplied("this node is stopping")
	errGone     = command.NotApplied("the client has closed its side of the connection while a command had to wait")
	errNoFeed   = command.Err("ERR this server has no log of changes")
)

// isGone reports whether an error reply is errGone. It is no failure: each idle worker stops that way.
func isGone(r *command.Reply) bool { return r.Text() == errGone.Text() }

// Feed returns the feed of the node's log, or nil if the backend has none.
func (d *Dispatcher) Feed() *feed.Feed {
	f, _ := d.backend.Feed()
	return f
}

// Blocked returns how many clients wait in a command or are held.
func (d *Dispatcher) Blocked() int { return int(d.blocked.Load()) }

// countBlocked makes the client count as blocked until end is called. Calls may be nested.
func (c *Client) countBlocked() (end func()) {
	if c.waits++; c.waits == 1 {
		c.d.blocked.Add(1)
	}
	return func() {
		if c.waits--; c.waits == 0 {
			c.d.blocked.Add(-1)
		}
	}
}

// Wait waits for an entry after a position that changes a key of the filter, at most until a
// deadline; the zero time sets none. No entry up to quiet has changed such a key. If hit is true,
// the next one has, or may have. If the wait ends for another reason, Wait returns the reply.
func (c *Client) Wait(r *Request, filter *feed.Filter, after uint64, deadline time.Time) (quiet uint64, hit bool, refused *command.Reply) {
	f, ok := c.d.backend.Feed()
	if !ok {
		return after, false, &errNoFeed
	}
	bytes := int64(filter.Bytes())
	c.Memory.Take(bytes)
	defer c.Memory.Take(-bytes)
	w := f.Watch(filter, after, c.Wake)
	uncount := c.countBlocked()
	defer uncount()
	for refused == nil && !w.Done() && (deadline.IsZero() || time.Now().Before(deadline)) {
		refused = c.Sleep(r, deadline)
	}
	c.d.Pace() // not in Sleep: a pop must not wait between listening to its client and taking a job
	quiet, hit, err := w.Stop()
	switch {
	case refused != nil:
		return quiet, false, refused
	case errors.As(err, new(*feed.TooOldError)), err != nil && c.holdCutOff(f, err) == nil:
		return quiet, true, nil
	case err != nil:
		return quiet, false, c.feedFailed(err)
	}
	return quiet, hit, nil
}

// feedFailed returns the reply for an error of the feed. Another node may not have that error.
func (c *Client) feedFailed(err error) *command.Reply {
	switch {
	case c.ctx.Err() != nil:
		return &errGone
	case errors.Is(err, feed.ErrCutOff):
		return CutOff
	}
	return new(command.NotApplied(err.Error()))
}

// Sleep returns after Wake, at the deadline, or for no reason; the zero time sets no deadline. The
// client gets its earlier replies first. If the request must not go on, Sleep returns the reply:
// the client has left or has lost its rights, or the node stops.
func (c *Client) Sleep(r *Request, deadline time.Time) *command.Reply {
	began := time.Now()
	c.beginWait()
	if c.from.Sleep == nil || !c.from.Sleep(c.woken, deadline) {
		c.sleepUnchecked(deadline)
	}
	c.slept += time.Since(began)
	ended := c.presence.inputEnded.Load() // first, because the HTTP port closes Closing before it says so
	if c.closing() {
		return &errStopping
	}
	if ended {
		c.abandon()
	}
	if c.ctx.Err() != nil {
		return &errGone
	}
	c.Look()
	return c.Readmit(r)
}

// sleepUnchecked sleeps without listening to the client.
func (c *Client) sleepUnchecked(deadline time.Time) {
	var over <-chan time.Time
	if !deadline.IsZero() {
		timer := time.NewTimer(time.Until(deadline))
		defer timer.Stop()
		over = timer.C
	}
	select {
	case <-c.woken:
	case <-over:
	case <-c.from.Closing:
	case <-c.ctx.Done():
	}
}

// Wake ends the client's Sleep, or its next one. Any goroutine may call it, and it never blocks.
func (c *Client) Wake() {
	c.woken.Notify()
	if c.from.Interrupt != nil {
		c.from.Interrupt()
	}
}
