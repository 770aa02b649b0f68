package redeliver

// This file finishes the open deliveries of a node that is about to stop, or to be removed.

import (
	"context"
	"slices"
	"time"

	"github.com/raftcask/raftcask/internal/sys/wait"
)

const (
	// stopTime limits each of the two waits of a graceful stop.
	stopTime = 3 * time.Second
	// pauseTime is how long a node waits for its removal before it hands out jobs again. It is below
	// the timeouts of the libraries.
	pauseTime = 4 * time.Second
)

// Drain is for a graceful stop. It makes Draining true, and waits a few seconds for the deliveries
// that are open.
func (t *Tracker) Drain(ctx context.Context, slack time.Duration) {
	t.draining.Store(true)
	ctx, cancel := context.WithTimeout(ctx, stopTime+slack)
	defer cancel()
	t.awaitIdle(ctx)
}

// Draining reports whether the node must hand out no more jobs.
func (t *Tracker) Draining() bool { return t.draining.Load() }

// Pause is Drain for a removal, which may still fail. So it holds pops back only for a while.
func (t *Tracker) Pause(ctx context.Context, slack time.Duration) {
	t.pausedUntil.Store(new(time.Now().Add(pauseTime + 2*slack)))
	t.awaitIdle(ctx)
}

// Paused returns for how long the node must hand out no jobs because of Pause.
func (t *Tracker) Paused() time.Duration {
	until := t.pausedUntil.Load()
	if until == nil {
		return 0
	}
	return max(time.Until(*until), 0)
}

func (t *Tracker) awaitIdle(ctx context.Context) {
	for t.busy() && ctx.Err() == nil {
		wait.For(ctx, tick)
	}
}

func (t *Tracker) busy() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.ContainsFunc(t.jobs, func(j *job) bool { return !j.once }) // any node confirms the others
}
