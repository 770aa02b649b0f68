package redeliver

// Celery pops a job on one connection, and records it as unacknowledged on another. The two may
// lead to different nodes. If that write fails or is refused, Celery drops the job, and closes the
// first connection in good order, perhaps only after its timeout. So its jobs stay unconfirmed for
// longer, and a close confirms them only if nothing has failed at any node.

import (
	"context"
	"slices"
	"time"

	"github.com/raftcask/raftcask/internal/sys/wait"
)

// noticeTime is how long a node needs to learn of a failure at another one.
const noticeTime = 3 * time.Second

// NoteFailure says that a command of some client may have failed, at any node.
func (t *Tracker) NoteFailure() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.failedAt = time.Now()
}

// returnDropped leaves the jobs to return that Celery may have dropped before it closed c.
func (c *Conn) returnDropped(ctx context.Context) {
	c.t.mu.Lock()
	open := slices.ContainsFunc(c.jobs, func(j *job) bool { return j.celery && j.state == rendered })
	c.t.mu.Unlock()
	if !open || c.t.Draining() {
		return
	}
	wait.For(ctx, noticeTime)
	c.move(c.jobs, over, func(j *job) bool { return j.celery && c.t.failedAt.After(j.arrivedAt) })
}
