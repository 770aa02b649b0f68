package wait

import (
	"context"
	"time"
)

// Forever stands for a wait without end. It is short enough to be added to a time or a duration.
const Forever = 100 * 365 * 24 * time.Hour

type leaderWaitKey struct{}

// WithLeaderWait returns a context for the commands of a client that waits up to d for a leader.
func WithLeaderWait(ctx context.Context, d time.Duration) context.Context {
	return context.WithValue(ctx, leaderWaitKey{}, d)
}

// LeaderWait returns how long the client of a command waits for a leader to tell the outcome of a
// write that is under way. It returns 0 if ctx does not say.
func LeaderWait(ctx context.Context) time.Duration {
	d, _ := ctx.Value(leaderWaitKey{}).(time.Duration)
	return d
}
