package wait

import "context"

type clientWatchKey struct{}

// WithClientWatch returns a context for the commands of a client. After a call of watch, and until
// stop is called, that context must end if the client leaves.
func WithClientWatch(ctx context.Context, watch func() (stop func())) context.Context {
	return context.WithValue(ctx, clientWatchKey{}, watch)
}

// WatchClient is called on a client's goroutine before a long wait. Until stop is called, ctx ends
// if the client leaves. That costs too much for each command.
func WatchClient(ctx context.Context) (stop func()) {
	if watch, ok := ctx.Value(clientWatchKey{}).(func() func()); ok {
		return watch()
	}
	return func() {}
}
