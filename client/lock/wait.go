package lock

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/client"
)

// These are the pauses between two attempts after an error, and while the lock cannot be watched.
const (
	firstPause   = 5 * time.Millisecond
	longestPause = 200 * time.Millisecond
)

// waiter waits for a lock that somebody else has. It watches the lock's key. If the cluster has no
// watches yet, or the user may not use them, it polls.
type waiter struct {
	client *client.Client
	name   string
	pause  time.Duration

	stop     func()        // ends the watch; nil before it has begun
	free     chan struct{} // the lock may have become free
	watching atomic.Bool
}

// wait returns when the next attempt is worthwhile, or with the error of ctx. taken is false if the
// last attempt has failed without an answer.
func (w *waiter) wait(ctx context.Context, taken bool) error {
	if taken && w.stop == nil {
		w.watch(ctx)
	}
	var retry <-chan time.Time
	if !taken || !w.watching.Load() {
		w.pause = min(max(2*w.pause, firstPause), longestPause)
		retry = time.After(w.pause/2 + rand.N(w.pause/2))
	}
	if taken && retry == nil {
		retry = w.expiry(ctx)
	}
	select {
	case <-retry:
	case <-w.free:
	case <-ctx.Done():
	}
	return ctx.Err()
}

// expiry returns a channel that fires when the lock expires unless it is renewed, or nil. The watch
// learns of that only when the cluster has removed the key, which is late if many keys expire.
func (w *waiter) expiry(ctx context.Context) <-chan time.Time {
	left, err := w.client.TTL(ctx, w.name)
	switch {
	case errors.Is(err, client.ErrNotFound):
		return time.After(0)
	case err != nil || left == client.NoTTL:
		return nil
	}
	return time.After(left + time.Millisecond)
}

func (w *waiter) watch(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan struct{})
	w.stop, w.free = func() { cancel(); <-ended }, make(chan struct{}, 1)
	frees := func(e client.Event) bool { return e.Kind != client.EventSet }
	go func() {
		defer close(ended)
		for changes, err := range w.client.WatchKeys(ctx, []string{w.name}, client.WithoutValues()) {
			// The lock may have been released before the watch began, and after it has failed.
			if was := w.watching.Swap(err == nil); was != (err == nil) || slices.ContainsFunc(changes.Events, frees) {
				select {
				case w.free <- struct{}{}:
				default:
				}
			}
		}
	}()
}

func (w *waiter) close() {
	if w.stop != nil {
		w.stop()
	}
}
