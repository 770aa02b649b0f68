package redeliver

// A poller, such as Sidekiq's, takes a due job from a sorted set with a script, and then pushes it to
// its queue. Such a script counts as a pop from that queue, so it needs no other kind of record. This
// node knows a poll by its key. The leader keeps a record only if the script has shortened the set,
// and has answered with a job.
//
// The job is safe only once it is pushed, so neither time nor a close confirms it. These do:
//
//   - The connection pushes the job.
//   - The connection asks for its next job at once, and has seen no error. Then middleware has
//     dropped the job on purpose, or has sent it elsewhere.

import (
	"bytes"
	"slices"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/joblib"
)

// isPoll reports whether a call may take a scheduled job.
func isPoll(call *command.Call) bool {
	switch call.Spec.Name {
	case "eval", "evalsha", "fcall":
		return joblib.PolledSet(call.Args) != nil && !call.IsOnce()
	}
	return false
}

// endPoll is endPop for a poll.
func (c *Conn) endPoll(j *job, poll *command.Call, reply command.Reply) {
	var scheduled joblib.Scheduled
	isJob := false
	if reply.Kind() == command.KindBulk {
		scheduled, isJob = joblib.ParseScheduled(joblib.PolledSet(poll.Args), reply.Bytes())
	}
	protected := isJob && c.t.protects(scheduled.Queue)

	c.t.mu.Lock()
	defer c.t.mu.Unlock()
	switch {
	case protected:
		j.list = string(scheduled.Queue)
		j.polledID = scheduled.ID
		c.unrendered = append(c.unrendered, j)
	case isJob: // it may have a record
		j.state = delivered
	default:
		j.state = over
	}
}

func (j *job) polled() bool { return j.polledID != nil }

// observePolled decides about a polled job that was not pushed.
func (j *job) observePolled() {
	late := j.held >= startTime
	cannotWait := j.refused || j.conn.t.Paused() > 0
	switch {
	case j.followed && (late || j.refused), late && cannotWait, j.held >= longStartTime:
		j.state = over
	case j.followed && j.received():
		j.state = delivered
	}
}

// Replied looks at each reply that the client gets. Any error makes a poller drop its job.
func (c *Conn) Replied(reply *command.Reply) {
	if c == nil || !c.polls || !hasError(reply) {
		return
	}
	c.t.mu.Lock()
	defer c.t.mu.Unlock()
	for _, j := range c.jobs {
		if j.polled() {
			j.refused = true
		}
	}
}

func hasError(r *command.Reply) bool {
	return r.IsErr() || slices.ContainsFunc(r.Elems(), command.Reply.IsErr)
}

// notePushes confirms the polled jobs that calls have pushed.
func (c *Conn) notePushes(calls []command.Call, replies []command.Reply) {
	for _, j := range c.jobs[:min(len(c.jobs), maxCarried)] {
		if !j.polled() {
			continue
		}
		pushed := pushes(calls, replies, j.polledID)
		c.t.mu.Lock()
		switch {
		case j.state != rendered:
		case pushed:
			j.state = delivered
		case !j.refused: // the middleware is at work, and its commands may be slow
			j.held = 0
		}
		c.t.mu.Unlock()
	}
}

// pushes reports whether one of the calls has pushed the job with an id to a list.
func pushes(calls []command.Call, replies []command.Reply, id []byte) bool {
	hasID := func(element []byte) bool { return bytes.Contains(element, id) }
	for i := range min(len(calls), len(replies)) {
		switch call := &calls[i]; call.Spec.Name {
		case "lpush", "rpush":
			if !replies[i].IsErr() && slices.ContainsFunc(call.Args[2:], hasID) {
				return true
			}
		case "exec":
			if !call.IsPreview() && pushes(call.Queued(), replies[i].Elems(), id) {
				return true
			}
		}
	}
	return false
}
