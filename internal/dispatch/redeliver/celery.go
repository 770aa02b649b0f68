package redeliver

// Celery pops a job on one connection, and records it as unacknowledged on another. After a change
// of leader, the two may lead to different nodes. If the second node fails, Celery drops the job,
// and closes the first connection in good order, perhaps only after its timeout. So its jobs stay
// unconfirmed for longer, and a close confirms them only if no node has failed.

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/raftcask/raftcask/internal/sys/wait"
)

const (
	// celeryStartTime replaces startTime. It covers three of the timeouts in docs/queues.md.
	celeryStartTime = 20 * time.Second
	// noticeTime is how long a node needs to learn that another one has died.
	noticeTime = 3 * time.Second
)

// ofCelery is a cheap test, because it sees each job. Kombu writes the body first.
func ofCelery(element []byte) bool {
	return bytes.HasPrefix(element, []byte(`{"body":`)) && bytes.Contains(element, []byte(`"delivery_tag"`))
}

// NoteFailure says that a node does not answer, or that the leader has changed.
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
