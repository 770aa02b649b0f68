// Package wait has a pause that ends early if its context ends:
//
//	for !ready() {
//		if !wait.For(ctx, pause) {
//			return ctx.Err()
//		}
//	}
//
// It also has a Signal, which wakes another goroutine, and the Budget of a command.
package wait

import (
	"context"
	"time"
)

// For returns true after the duration d, or false as soon as ctx ends.
func For(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// Tick is like For, but waits for the next tick. Use it in a loop that runs as long as the node.
func Tick(ctx context.Context, period time.Duration) bool { return For(ctx, UntilTick(period)) }

// UntilTick returns the time until the multiple of period that is nearest to one period from now.
// Loops that wait this long wake an idle process together. Waking it costs far more than their
// work. The result is between a half and one and a half periods, even if the clock is set.
func UntilTick(period time.Duration) time.Duration {
	now := time.Now()
	return now.Add(period).Round(period).Sub(now)
}

// Signal tells a goroutine that there is work. Several notifications can arrive as one, so the
// goroutine must look for all the work that there is.
type Signal chan struct{}

// NewSignal returns a signal that is not set.
func NewSignal() Signal { return make(Signal, 1) }

// Notify sets the signal, and never waits.
func (s Signal) Notify() {
	select {
	case s <- struct{}{}:
	default: // it is set already
	}
}
