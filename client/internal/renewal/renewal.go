// Package renewal keeps a lock or a lease alive, and knows when its holder must give it up.
package renewal

import (
	"context"
	"errors"
	"time"
)

// errLate means that no renewal was acknowledged in time.
var errLate = errors.New("no renewal was acknowledged in time")

// retryPause is the time between a renewal that has failed and the next one.
const retryPause = 200 * time.Millisecond

// End returns when the holder must give up, so that no other process can take its place earlier.
// The parameter sent is when the holder sent the last request that succeeded. End subtracts a
// hundredth of ttl, because the cluster's clock may run faster than the clock of this machine.
func End(sent time.Time, ttl time.Duration) time.Time { return sent.Add(ttl - ttl/100) }

// Keep calls renew three times in each ttl, until ctx ends or the holder must give up. It begins
// with the end that End has returned, and returns the last one. The function passes reports whether
// another try can help after an error. The error is nil if ctx has ended.
func Keep(ctx context.Context, until time.Time, ttl time.Duration, renew func(context.Context) error, passes func(error) bool) (time.Time, error) {
	for next := until.Add(-2 * ttl / 3); ; {
		select {
		case <-time.After(min(time.Until(next), time.Until(until))):
		case <-ctx.Done():
			return until, nil
		}
		sent := time.Now()
		if !sent.Before(until) {
			return until, errLate
		}
		attempt, cancel := context.WithDeadline(ctx, until)
		err := renew(attempt)
		cancel()
		switch {
		case err == nil:
			until, next = End(sent, ttl), sent.Add(ttl/3)
		case passes(err):
			next = time.Now().Add(retryPause)
		default:
			return until, err
		}
	}
}
