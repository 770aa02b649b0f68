// Package renewal keeps a lock or a lease alive, and knows when its holder must give it up.
package renewal

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"
)

// errLate means that no renewal was acknowledged in time.
var errLate = errors.New("no renewal was acknowledged in time")

const (
	// retryPause is the time between a renewal that has failed and the next one.
	retryPause = 50 * time.Millisecond
	// leastSpareDelay is the shortest time before a spare renewal. The Client has noticed a silent
	// node by then, so no spare goes there.
	leastSpareDelay = 350 * time.Millisecond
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
// another try can help after an error. The error is nil if ctx has ended.
//
// After each sixth of ttl without an answer, Keep sends a spare, so calls of renew overlap. The
// disks may only be slow, so it gives a try up only when a later one has succeeded.
func Keep(ctx context.Context, until time.Time, ttl time.Duration, renew func(context.Context) error, passes func(error) bool) (time.Time, error) {
	return KeepEarly(ctx, until, ttl, 0, renew, passes)
}

// KeepEarly is Keep with renewals that begin earlier, by at most a sixth of ttl.
func KeepEarly(
	ctx context.Context, until time.Time, ttl, early time.Duration, renew func(context.Context) error, passes func(error) bool,
) (time.Time, error) {
	early = min(max(early, 0), ttl/6)
	t := tries{renew: renew, results: make(chan *try)}
	defer t.running.Wait()
	all, cancel := context.WithCancel(ctx)
	defer cancel()
	// A lock with a long ttl may begin with a few seconds.
	spareDelay := max(min(ttl/6, time.Until(until)/3), leastSpareDelay)
	for next := until.Add(-2*ttl/3 - early); ; {
		select {
		case <-ctx.Done():
			return until, nil
		case <-time.After(min(time.Until(next), time.Until(until))):
			if !time.Now().Before(until) && ctx.Err() == nil {
				return until, errLate
			}
			t.begin(all)
			next = time.Now().Add(spareDelay)
		case r := <-t.results:
			switch wanted := t.end(r); {
			case !wanted || r.err != nil && ctx.Err() != nil:
			case !time.Now().Before(until):
				return until, errLate
			case r.err == nil:
				spareDelay = max(ttl/6, leastSpareDelay)
				if until = End(r.sent, ttl); len(t.open) == 0 {
					next = r.sent.Add(ttl/3 - early)
				}
			case !passes(r.err):
				return until, r.err
			case len(t.open) == 0:
				next = time.Now().Add(retryPause)
			}
		}
	}
}

// try is one call of renew.
type try struct {
	sent   time.Time
	cancel context.CancelFunc
	err    error
}

// tries has the calls that are under way.
type tries struct {
	renew   func(context.Context) error
	open    []*try // the oldest first
	results chan *try
	running sync.WaitGroup
}

func (t *tries) begin(ctx context.Context) {
	kind := First
	if len(t.open) > 0 {
		kind = Spare
	}
	ctx, cancel := context.WithCancel(context.WithValue(ctx, kindKey{}, kind))
	r := &try{sent: time.Now(), cancel: cancel}
	t.open = append(t.open, r)
	t.running.Go(func() {
		defer cancel()
		r.err = t.renew(ctx)
		select {
		case t.results <- r:
		case <-ctx.Done():
		}
	})
}

// end forgets a try that has returned, and after a success all earlier ones. It returns false if
// the try was given up before.
func (t *tries) end(r *try) (wanted bool) {
	i := slices.Index(t.open, r)
	if i < 0 {
		return false
	}
	from := i
	if r.err == nil {
		from = 0
	}
	for _, earlier := range t.open[from:i] {
		earlier.cancel()
	}
	t.open = slices.Delete(t.open, from, i+1)
	return true
}
