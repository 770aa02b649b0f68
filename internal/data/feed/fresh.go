package feed

import (
	"context"
	"time"

	"github.com/raftcask/raftcask/internal/sys/wait"
)

const (
	// MaxAge is how long a node may go without knowing that it has all acknowledged writes, and
	// still say that nothing has changed. Most elections take less.
	MaxAge = 2 * time.Second
	// freshEvery is the pause between two questions to the leader, and the time for one.
	freshEvery = 500 * time.Millisecond
	// retryPause is the pause after a question that got no answer.
	retryPause = 50 * time.Millisecond
	// linger is how long the feed stays in use after its last waiter. Readers come back at once.
	linger = 2 * time.Second
)

// Freshen returns nil when this node shows every write that was acknowledged before the call. It
// tries for MaxAge.
func (f *Feed) Freshen(ctx context.Context) error {
	limited, cancel := context.WithTimeout(ctx, MaxAge)
	defer cancel()
	for f.marks.Freshen(limited) != nil {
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

func (f *Feed) young() bool {
	age, known := f.marks.Age()
	return known && age < MaxAge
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
			limited, cancel := context.WithTimeout(ctx, freshEvery)
			err, pause := f.marks.Freshen(limited), freshEvery
			cancel()
			f.unanswered.Store(err != nil)
			if err != nil && ctx.Err() == nil {
				if pause = retryPause; time.Since(began) >= MaxAge && !f.young() {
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
