package feed

import (
	"context"
	"time"

	"github.com/raftcask/raftcask/internal/sys/wait"
)

const (
	// MaxAge is how long a node may go without knowing that it has all acknowledged writes, and
	// still say that nothing has changed. Most elections take less. Feed.Slack is added to it.
	MaxAge = 2 * time.Second
	// freshEvery is the pause between two requests to the leader, and the time for one.
	freshEvery = 500 * time.Millisecond
	// retryPause is the pause after a request that got no answer.
	retryPause = 50 * time.Millisecond
	// linger is how long the feed stays in use after its last waiter. Readers come back at once.
	linger = 2 * time.Second
)

// Freshen returns nil when this node shows every write that was acknowledged before the call. It
// tries for MaxAge.
func (f *Feed) Freshen(ctx context.Context) error {
	limited, cancel := context.WithTimeout(ctx, MaxAge+f.Slack())
	defer cancel()
	for f.staleness.Freshen(limited) != nil {
		if !wait.For(limited, retryPause) {
			if err := ctx.Err(); err != nil {
				return err
			}
			return ErrCutOff
		}
	}
	return nil
}

// Current returns nil when this node's data is no older than MaxAge. A reader calls it before it
// says that nothing has changed.
func (f *Feed) Current(ctx context.Context) error {
	switch {
	case f.young():
		return nil
	case f.unanswered.Load(): // the reader has waited long enough
		return ErrCutOff
	}
	return f.Freshen(ctx)
}

// Age returns the highest possible age of this node's data. While anybody waits, it stays low.
func (f *Feed) Age() (age time.Duration, known bool) { return f.staleness.Age() }

func (f *Feed) young() bool {
	age, known := f.staleness.Age()
	return known && age < MaxAge+f.Slack()
}

// InUse reports whether anybody waits, or did so a moment ago.
func (f *Feed) InUse() bool {
	ws := &f.waiters
	ws.mu.Lock()
	defer ws.mu.Unlock()
	return len(ws.all) > 0 || time.Since(ws.left) < linger
}

// keepFresh ends all waits while this node is cut off.
func (f *Feed) keepFresh(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-f.toFreshen:
		}
		for began := time.Now(); f.InUse(); {
			limited, cancel := context.WithTimeout(ctx, freshEvery+f.Slack())
			err, pause := f.staleness.Freshen(limited), freshEvery
			cancel()
			f.unanswered.Store(err != nil)
			if err != nil && ctx.Err() == nil {
				if pause = retryPause; time.Since(began) >= MaxAge+f.Slack() && !f.young() {
					f.cutOff.Add(uint64(f.waiters.endAll(ErrCutOff)))
				}
			}
			if !wait.For(ctx, pause) {
				return
			}
		}
		f.unanswered.Store(false)
		f.cache.clear()
	}
}

// CutOffTimeout is how long a reader goes on after ErrCutOff, at least. An election is over long
// before.
const CutOffTimeout = 3 * time.Second

// Outage is the time for which a reader has not reached the cluster. It has the rule for when the
// reader gives up. The zero value means that all is well.
type Outage struct{ since time.Time }

// Begin notes a failure. It does nothing if the outage has begun already.
func (o *Outage) Begin() {
	if !o.Begun() {
		o.since = time.Now()
	}
}

// End notes that the reader has reached the cluster.
func (o *Outage) End() { o.since = time.Time{} }

// Begun reports whether there is an outage.
func (o *Outage) Begun() bool { return !o.since.IsZero() }

// TooLong reports whether a reader must give up whose client waits that long for a leader.
func (o *Outage) TooLong(leaderWait time.Duration) bool {
	return o.Begun() && time.Since(o.since) > max(CutOffTimeout, leaderWait)
}
