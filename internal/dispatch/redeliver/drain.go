package redeliver

// This file finishes the open deliveries of a node that is about to stop, or to be removed.

import (
	"context"
	"slices"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/joblib"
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
	t.awaitOpen(ctx)
}

// Draining reports whether the node must hand out no more jobs.
func (t *Tracker) Draining() bool { return t.draining.Load() }

// MayTakeJob reports whether a call is a pop that a draining node holds back. A library may drop a
// job if the connection closes after it, and its workers pop again when a pop fails. Other pops run,
// because they may be part of a job, which would fail with them.
func (c *Conn) MayTakeJob(call command.Call) bool {
	switch {
	case !c.t.Covers(call):
		return false
	case c.tookJob, call.Spec.Script:
		return true
	case call.Spec.Name == "brpop" && !c.tookPlain: // as Sidekiq and Celery send
		return true
	}
	for i := range call.Spec.KeysOf(call.Args) {
		if key := call.Args[i]; joblib.RQJobPrefix(key) != nil || c.t.keys.Load().jobs.Match(key) {
			return true
		}
	}
	return false
}

// Pause is Drain for a removal, which may still fail. So it holds pops back only for a while.
func (t *Tracker) Pause(ctx context.Context, slack time.Duration) {
	t.pausedUntil.Store(new(time.Now().Add(pauseTime + 2*slack)))
	t.awaitOpen(ctx)
}

// Paused returns for how long the node must hand out no jobs because of Pause.
func (t *Tracker) Paused() time.Duration {
	until := t.pausedUntil.Load()
	if until == nil {
		return 0
	}
	return max(time.Until(*until), 0)
}

// awaitOpen waits for the deliveries that have begun by now.
func (t *Tracker) awaitOpen(ctx context.Context) {
	t.mu.Lock()
	open := slices.Clone(t.jobs)
	t.mu.Unlock()
	for t.busy(open) && ctx.Err() == nil {
		wait.For(ctx, tick)
	}
}

func (t *Tracker) busy(jobs []*job) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	// Any node confirms a pop with a ticket.
	return slices.ContainsFunc(jobs, func(j *job) bool { return j.state != over && !j.once })
}
