package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/raftcask/raftcask/client/internal/renewal"
)

// ErrLeaseLost means that a lease was revoked, or could not be renewed in time. It is the cause
// with which the Lease's context then ends.
var ErrLeaseLost = errors.New("client: the lease is lost")

// Lease lets keys live as long as this process does. WithLease gives it a key.
type Lease struct {
	client *Client
	id     string
	ttl    time.Duration

	ctx     context.Context // ends with the lease
	end     context.CancelCauseFunc
	renewed chan struct{} // closed when the renewals have ended
}

// Lease begins a lease, and renews it in the background until Revoke or Close. If this process dies
// or is cut off for ttl, the cluster deletes all keys of the lease in one step. ttl must be at
// least a second. With two or more, the lease survives a leader that falls silent.
func (c *Client) Lease(ctx context.Context, ttl time.Duration) (*Lease, error) {
	if ttl < time.Second {
		return nil, fmt.Errorf("client: a lease of %v: it must be at least 1 s", ttl)
	}
	ms, _ := milliseconds(ttl) // ttl is positive
	for range 3 {
		until := renewal.End(time.Now(), ttl)
		id, err := c.one(ctx, leaseRequest("GRANT", ms)).Bytes()
		if err != nil {
			return nil, err
		}
		if time.Until(until) < ttl/2 { // the answer was slow, as in an election
			continue
		}
		l := &Lease{client: c, id: string(id), ttl: ttl, renewed: make(chan struct{})}
		l.ctx, l.end = context.WithCancelCause(context.WithoutCancel(ctx))
		go l.keep(until)
		return l, nil
	}
	return nil, fmt.Errorf("%w: the cluster answers too slowly for a lease of %v", ErrLeaseLost, ttl)
}

// leaseRequest makes a request that is not quick, so that it never waits behind other writes.
func leaseRequest(subcommand, arg string) request { return newRequest("LEASE", subcommand, arg) }

func (l *Lease) keep(until time.Time) {
	defer close(l.renewed)
	renew := func(ctx context.Context) error {
		return l.client.one(ctx, leaseRequest("RENEW", l.id).asRenewal(ctx)).Err
	}
	passes := func(err error) bool {
		return !errors.Is(err, ErrClosed) && (errors.Is(err, ErrOutcomeUnknown) || errors.Is(err, ErrNotApplied))
	}
	if _, err := renewal.Keep(l.ctx, until, l.ttl, renew, passes); err != nil {
		l.end(fmt.Errorf("%w: %w", ErrLeaseLost, err))
	}
}

// ID returns the id by which commands name the lease.
func (l *Lease) ID() string { return l.id }

// Context returns a context that ends when the lease is revoked or lost. If the renewals fail, it
// ends before the cluster deletes the keys. If somebody else revokes the lease, it ends at the next
// renewal. It has the values of the context that Client.Lease got, but does not end with that one.
func (l *Lease) Context() context.Context { return l.ctx }

// Revoke ends the lease and deletes its keys. ErrLeaseLost means that the lease had ended already.
// After any other error, the keys may stay until the lease's time is over.
func (l *Lease) Revoke(ctx context.Context) error {
	l.end(context.Canceled)
	<-l.renewed
	err := l.client.one(ctx, leaseRequest("REVOKE", l.id)).Err
	if refused, ok := errors.AsType[*ServerError](err); ok && refused.Code() == "NOLEASE" {
		return ErrLeaseLost
	}
	return err
}

// WithLease gives the key to a lease. The key keeps the lease until it is deleted, also if it is
// set again without this option. If the lease has ended, Set returns a ServerError with the code
// NOLEASE.
func WithLease(l *Lease) SetOption {
	return setOption(func(s *setCommand) { s.lease = l.id })
}
