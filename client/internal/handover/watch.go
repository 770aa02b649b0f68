// Package handover has what a Client does for the waiters of package lock, and for nobody else.
package handover

import "context"

type key struct{}

// Await returns the context for the requests of a waiter in a line. The whole line waits until one
// watch reports a handover, so the Client keeps such a watch at the leader: any other node may lag.
func Await(ctx context.Context) context.Context { return context.WithValue(ctx, key{}, true) }

// IsAwaited reports whether ctx comes from Await.
func IsAwaited(ctx context.Context) bool { return ctx.Value(key{}) != nil }
