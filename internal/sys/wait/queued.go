package wait

import "context"

type queuedKey struct{}

// WithQueued returns a context for a write that others want to follow without awaiting its commit.
// The function is called each time that the write enters the queue of the leader, or the queue in
// which a follower passes writes on. It must not block.
//
// Later writes then come after this one, unless it is held or repeated, or the queue is so long
// that it is served by size. So only fairness may depend on that order.
func WithQueued(ctx context.Context, queued func()) context.Context {
	return context.WithValue(ctx, queuedKey{}, queued)
}

// NoteQueued calls the function of WithQueued, if ctx has one.
func NoteQueued(ctx context.Context) {
	if queued, ok := ctx.Value(queuedKey{}).(func()); ok {
		queued()
	}
}
