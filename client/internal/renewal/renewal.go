// Package renewal keeps a lock or a lease alive, and knows when its holder must give it up.
package renewal

import (
	"context"
	"errors"
	"sync"
	"time"
)

// errLate means that no renewal was acknowledged in time.
var errLate = errors.New("no renewal was acknowledged in time")

const (
	// retryPause is the time between a renewal that has failed and the next one.
	retryPause = 50 * time.Millisecond
	// leastPatience is the shortest time before a spare renewal. The Client has noticed a silent node
	// by then, so the spare goes to another one.
	leastPatience = 350 * time.Millisecond
)

// Kind tells the Client how to send a request.
type Kind uint8

const (
	// None is any request that is no renewal.
	None Kind = iota
	// First is a renewal. It may be repeated, and must not wait behind other writes.
	First
	// Spare is a renewal beside one that has no answer yet. It must not wait behind other renewals.
	Spare
)

type kindKey struct{}

// KindOf returns the kind of a request whose context may be from Keep. Package lock has only the
// exported methods of the Client, and these have no option for it.
func KindOf(ctx context.Context) Kind {
	kind, _ := ctx.Value(kindKey{}).(Kind)
	return kind
}

// End returns when the holder must give up, so that no other process can take its place earlier.
// The parameter sent is when the holder sent the last request that succeeded. End subtracts a
// hundredth of ttl, because the cluster's clock may run faster than the clock of this machine.
func End(sent time.Time, ttl time.Duration) time.Time { return sent.Add(ttl - ttl/100) }

// Keep calls renew three times in each ttl, until ctx ends or the holder must give up. It begins
// with the end that End has returned, and returns the last one. The function passes reports whether
// another try can help after an error. The error is nil if ctx has ended. Calls of renew may
// overlap.
func Keep(ctx context.Context, until time.Time, ttl time.Duration, renew func(context.Context) error, passes func(error) bool) (time.Time, error) {
	for next := until.Add(-2 * ttl / 3); ; {
		select {
		case <-time.After(min(time.Until(next), time.Until(until))):
		case <-ctx.Done():
			return until, nil
		}
		sent, err := renewBy(ctx, until, max(ttl/6, leastPatience), renew, passes)
		switch {
		case err == nil:
			until, next = End(sent, ttl), sent.Add(ttl/3)
		case errors.Is(err, errLate) && ctx.Err() != nil:
			return until, nil //nolint:nilerr // the holder has ended the renewals
		default:
			return until, err
		}
	}
}

// renewBy tries until one renewal succeeds, and returns when that one was sent. After each patience
// without an answer it sends a spare, but gives no try up: the disks may only be slow.
func renewBy(ctx context.Context, until time.Time, patience time.Duration, renew func(context.Context) error, passes func(error) bool) (time.Time, error) {
	type result struct {
		sent time.Time
		err  error
	}
	var tries sync.WaitGroup
	defer tries.Wait()
	ctx, cancel := context.WithDeadline(ctx, until)
	defer cancel()
	results, next := make(chan result), time.After(0)
	for open := 0; ctx.Err() == nil; {
		select {
		case <-next:
			try := context.WithValue(ctx, kindKey{}, First)
			if open > 0 {
				try = context.WithValue(ctx, kindKey{}, Spare)
			}
			open, next = open+1, time.After(patience)
			tries.Go(func() {
				r := result{sent: time.Now()}
				r.err = renew(try)
				select {
				case results <- r:
				case <-ctx.Done():
				}
			})
		case r := <-results:
			if r.err == nil || !passes(r.err) {
				return r.sent, r.err
			}
			if open--; open == 0 {
				next = time.After(retryPause)
			}
		case <-ctx.Done():
		}
	}
	return time.Time{}, errLate
}
