package dispatch

// Many programs send everything on one connection, so a LEASE RENEW may stand behind a command that
// waits. That time must not count against the lease. A renewal may be repeated, so the node renews
// such a lease beside the command, until the renewal has its turn.

import (
	"bytes"
	"context"
	"sync"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/acl"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

const (
	// heldBackTime is how long one renewal that waits keeps its lease. A process that hangs in a BLPOP
	// without a timeout must lose its lease in the end.
	heldBackTime = time.Minute
	// maxHeldBack limits the leases that are renewed for one client.
	maxHeldBack = 4096
)

// heldBack has the renewals that stand behind a client's command.
type heldBack struct {
	open  bool           // the command waits; only the client's goroutine uses this field and the next
	batch []command.Call // the commands that are running, and the rest of their batch

	mu      sync.Mutex
	user    *acl.User            // nil unless open
	arrived map[string]time.Time // the last renewal of each lease, by its id; nil before the first
	news    wait.Signal
	stop    context.CancelCauseFunc // ends the goroutine, which starts with the first renewal
	renewer sync.WaitGroup
}

// beginWait is called before a command waits. It may be called again for the same command.
func (c *Client) beginWait() {
	h := &c.heldBack
	if h.open || c.from.FindRenewals == nil || c.db != 0 || c.who.void {
		return
	}
	h.open = true
	h.mu.Lock()
	h.user = c.who.user
	h.mu.Unlock()
	if !command.OnlyRenew(h.batch) {
		for _, call := range h.batch {
			if call.Spec.Name == "lease|renew" {
				c.HeldBack(call.Args[2])
			}
		}
	}
	c.from.FindRenewals()
}

// endHeldBack is called when a command has ended.
func (c *Client) endHeldBack() {
	h := &c.heldBack
	if h.batch = nil; !h.open {
		return
	}
	h.open = false
	h.mu.Lock()
	if h.arrived != nil {
		h.stop(command.ErrGone)
	}
	h.user, h.arrived = nil, nil
	h.mu.Unlock()
	h.renewer.Wait()
}

// HeldBack says that the client has sent LEASE RENEW for an id, which has not had its turn. It does
// nothing unless a command of the client waits. Any goroutine may call it.
func (c *Client) HeldBack(id []byte) {
	h := &c.heldBack
	h.mu.Lock()
	defer h.mu.Unlock()
	_, known := h.arrived[string(id)]
	if h.user == nil || !known && len(h.arrived) >= maxHeldBack {
		return
	}
	if h.arrived == nil {
		ctx, stop := context.WithCancelCause(c.ctx)
		h.arrived, h.news, h.stop = map[string]time.Time{}, wait.NewSignal(), stop
		news := h.news
		h.renewer.Go(func() { c.renewHeldBack(ctx, news) })
	}
	if h.arrived[string(id)] = time.Now(); !known {
		h.news.Notify()
	}
}

// ForgetHeldBack says that the client has left while its command goes on, so the node must keep its
// leases no longer. Any goroutine may call it.
func (c *Client) ForgetHeldBack() {
	h := &c.heldBack
	h.mu.Lock()
	defer h.mu.Unlock()
	clear(h.arrived)
}

// renewHeldBack renews the leases three times in the shortest time to live, until ctx ends.
func (c *Client) renewHeldBack(ctx context.Context, news wait.Signal) {
	for ctx.Err() == nil {
		pause := time.Second
		if calls := c.heldBackCalls(); len(calls) > 0 {
			replies, _ := c.d.backend.Try(ctx, calls, new(wait.NewBudget(time.Now(), 0, 0, wait.Nobody{})))
			for i := range replies {
				if ttl := time.Duration(replies[i].Int()) * time.Millisecond; ttl > 0 {
					pause = min(pause, ttl/3)
				} else if mayPass(&replies[i]) || replies[i].Outcome() == command.OutcomeUnknown {
					pause = min(pause, retryPause)
				}
			}
		}
		select {
		case <-time.After(pause):
		case <-news:
		case <-ctx.Done():
		}
	}
}

// heldBackCalls returns the renewals that the client's user may run now.
func (c *Client) heldBackCalls() (calls []command.Call) {
	h := &c.heldBack
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.user == nil {
		return nil
	}
	user := c.d.backend.Users().Find(h.user.Name)
	if !user.On() || user.ID != h.user.ID {
		return nil
	}
	for id, arrived := range h.arrived {
		call := callOf(append(bytes.Fields([]byte("LEASE RENEW")), []byte(id)))
		if time.Since(arrived) < heldBackTime && user.Check(call.Spec, call.Args) == nil && c.d.authorizeLeases(&call, user) == nil {
			calls = append(calls, call.By(command.Caller{User: user.Name, Limited: !user.Unlimited(), Addr: c.from.Addr.String(), ID: user.ID}))
		}
	}
	return calls
}

// readAhead lets the front end find renewals until stop is called. Unlike watchClient, it does not
// end the command if the client leaves.
func (c *Client) readAhead() (stop func()) {
	if c.from.ReadAhead == nil || c.watched {
		return func() {}
	}
	c.beginWait()
	return c.from.ReadAhead()
}
