package lock

// This file tells a waiter when it has been handed the lock, or should make another attempt.

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/client/internal/handover"
)

// These are the pauses between two attempts after an error, and while the lock cannot be watched.
const (
	firstPause   = 5 * time.Millisecond
	longestPause = 200 * time.Millisecond
)

// watcher watches a claim's place, so that a release wakes only the waiter that gets the lock. The
// first waiter and those without a place watch the lock's key too, because not every holder hands
// the lock over. If the watch fails, as it does for a user who may not use watches, the claim
// polls. It tries another watch after each longestWait.
//
// Its fields belong to the goroutine of Acquire.
type watcher struct {
	claim *claim
	// keys are being watched. The list is empty while no watch runs.
	keys []string
	// cancel ends the watch, whose goroutine is in running.
	cancel  context.CancelFunc
	running sync.WaitGroup
	notices chan notice
	// pollsUntil is when a watch that has failed is tried again.
	pollsUntil time.Time
	pause      time.Duration
}

// notice ends a wait. With a token or an error, it is the last one of its watch.
type notice struct {
	// notification is zero if the notice is not from the place.
	notification
	err error
}

func (n notice) isLast() bool { return n.token > 0 || n.err != nil }

func newWatcher(c *claim) *watcher {
	return &watcher{claim: c, cancel: func() {}, notices: make(chan notice)}
}

// follow makes sure that the watch has the keys that matter after an answer.
func (w *watcher) follow(ctx context.Context, a answer) {
	var keys []string
	if w.claim.ticket > 0 {
		keys = append(keys, w.claim.place())
	}
	if a.first || !a.inLine() {
		keys = append(keys, w.claim.name)
	}
	if w.polls() || slices.Equal(keys, w.keys) {
		return
	}
	w.stop()
	ctx, w.cancel = context.WithCancel(handover.Await(ctx))
	w.keys = keys
	w.running.Go(func() { w.claim.watch(ctx, keys, a.revision, w.notices) })
}

func (w *watcher) polls() bool { return time.Now().Before(w.pollsUntil) }

func (w *watcher) stop() {
	w.cancel()
	w.running.Wait()
}

// wait returns the token if the latest attempt is handed the lock. It returns 0 when another
// attempt is worthwhile, after the timeout, or when ctx ends.
func (w *watcher) wait(ctx context.Context, timeout time.Duration) (token int64) {
	if w.polls() {
		timeout = min(timeout, w.nextPause())
	}
	select {
	case n := <-w.notices:
		if n.isLast() {
			w.keys = nil
		}
		if n.err != nil && !errors.Is(n.err, client.ErrTooOld) {
			w.pollsUntil = time.Now().Add(longestWait)
		}
		if n.attempt == w.claim.attempts {
			return n.token
		}
	case <-time.After(timeout):
	case <-ctx.Done():
	}
	return 0
}

func (w *watcher) nextPause() time.Duration {
	w.pause = min(max(2*w.pause, firstPause), longestPause)
	return w.pause/2 + rand.N(w.pause/2)
}

// watch sends notices about the changes after a revision. It ends by itself with a handed lock,
// because a canceled watch would cost the Client a connection.
func (c *claim) watch(ctx context.Context, keys []string, revision int64, notices chan<- notice) {
	var opts []client.WatchOption
	mayHaveMissed := revision <= 0
	if !mayHaveMissed {
		opts = append(opts, client.After(client.CursorAt(revision)))
	}
	for changes, err := range c.client.WatchKeys(ctx, keys, opts...) {
		n, found := c.lastNotice(changes.Events)
		n.err = err
		if !found && err == nil && !mayHaveMissed {
			continue
		}
		mayHaveMissed = false
		select {
		case notices <- n:
		case <-ctx.Done():
			return
		}
		if n.isLast() {
			return
		}
	}
}

// lastNotice finds the last event that has removed a key, or has notified the claim.
func (c *claim) lastNotice(events []client.Event) (_ notice, found bool) {
	for _, e := range slices.Backward(events) {
		if e.Kind != client.EventSet {
			return notice{}, true
		}
		if n, notified := parseNotification(e.Value); notified && e.Key != c.name {
			return notice{notification: n}, true
		}
	}
	return notice{}, false
}
