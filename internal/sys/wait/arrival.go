package wait

import (
	"context"
	"errors"
	"time"
)

// ErrLate says that another node has got a request too late to begin it.
var ErrLate = errors.New("the request arrived after its deadline")

type arrivalKey struct{}

// WithArrival returns a context for a write that has waited already: at a follower, or in an
// earlier try. That time counts towards its age in the leader's queue.
func WithArrival(ctx context.Context, first time.Time) context.Context {
	return context.WithValue(ctx, arrivalKey{}, first)
}

// Arrival returns the time of WithArrival, or now if ctx has none.
func Arrival(ctx context.Context, now time.Time) time.Time {
	if first, ok := ctx.Value(arrivalKey{}).(time.Time); ok {
		return first
	}
	return now
}
