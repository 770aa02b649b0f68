// Package handover has what a Client does for the waiters of package lock, and for nobody else.
package handover

import "context"

type key struct{}

// Await returns the context for the watch by which a waiter hears that it has been handed a lock.
// The whole line waits for that one report, so the Client keeps such a watch at the leader: any
// other node may lag.
func Await(ctx context.Context) context.Context { return context.WithValue(ctx, key{}, true) }

// IsAwaited reports whether ctx comes from Await.
func IsAwaited(ctx context.Context) bool { return ctx.Value(key{}) != nil }
