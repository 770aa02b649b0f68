package redeliver

// This file deals with clients that were gone before their job was sent.
//
// A client that has timed out need not answer the reply with a reset. A proxy acknowledges the reply
// in its place, and so does a socket on which only the TLS session has ended. But the node has seen
// the end of the input first (InputEnded). After a network partition it may not have: TCP repeats
// the pop alone, and sends the end of the session only when the reply has acknowledged the pop. So
// that end confirms nothing unless the socket is closed too (SessionEnded). A proxy passes both on,
// so the reply to a pop that ends a long silence is probed, which lets the end arrive first.
//
// No probe helps if the pop came before the partition, and has waited here. TCP then repeats the end
// at its own pace. So only a command or a long wait confirms the reply to a pop that is overdue at a
// node that was cut off. Slow disks and elections make pops late too, but they delay no close.
//
// A machine that has forgotten a connection answers the reply with a reset. So does Jedis, after it
// has read the job, and the kernel does not tell the two apart. Only the second kind may use up
// delivery.MaxResets. So once a job has met a reset, the front end probes each further connection:
// it sends one byte, and holds the rest of the reply back until a dead connection would have
// answered (AwaitProbe). Other jobs are probed only after a slow pop or a silence.

import (
	"context"
	"slices"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/delivery"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

const (
	// minProbeTime lets a proxy, which acknowledges at once, hear from the client behind it.
	minProbeTime = 50 * time.Millisecond
	// lastProbeTime replaces it if one more reset would drop the job. It lets the proxy hear from
	// another continent, and is shorter than the timeouts of client libraries.
	lastProbeTime = 500 * time.Millisecond
	// maxProbeTime covers a delayed acknowledgement from another continent.
	maxProbeTime = time.Second
	// probeTick is the time between two looks at a probe.
	probeTick = 10 * time.Millisecond
	// busyTime: a connection that has read a job this recently needs no probe. That spares a busy
	// worker's pops the look at the resets.
	busyTime = 250 * time.Millisecond
	// rebootTime: if such a pop takes this long, as in an outage, its connection is probed after all.
	rebootTime = time.Second
	// silenceTime is less than a client's timeout plus the time until TCP repeats its pop.
	silenceTime = 3 * time.Second
	// overdueTime is less than what the libraries allow a reply beyond the timeout of its pop.
	overdueTime = 2 * time.Second
	// contactGap is more than the time between two calls of NoteContact, also while another node is
	// silent. After a longer time the machine has stood still, and has received nothing.
	contactGap = 3500 * time.Millisecond
)

// HasUnrendered reports whether a pop has taken a job since the last call of Rendered. Only jobs
// that a close can confirm count.
func (c *Conn) HasUnrendered() bool {
	return c != nil && slices.ContainsFunc(c.unrendered, func(j *job) bool { return !j.needsCommand() })
}

// InputEnded notes that the client has closed its side. The jobs that it did not have by then return.
//
// mayRead says that the client may have closed only its own half, as netcat does. It would get the
// same job for ever. So if the connection takes the reply, that counts like a reset after it. The
// same holds for a plain element, unless its client may have timed out.
func (c *Conn) InputEnded(mayRead bool) {
	if c == nil || len(c.jobs)+len(c.unrendered) == 0 {
		return
	}
	c.observe(c.jobs)
	mayHaveTimedOut := time.Since(c.askedAt) >= startTime || c.hasJustResumed()
	c.t.mu.Lock()
	defer c.t.mu.Unlock()
	for _, j := range slices.Concat(c.jobs, c.unrendered) {
		switch {
		case j.state >= delivered, j.arrived(), j.halfClosed:
		case mayRead, j.plain && !mayHaveTimedOut:
			j.halfClosed = true
		default:
			j.state = over
		}
	}
	c.unrendered = slices.DeleteFunc(c.unrendered, func(j *job) bool { return j.state == over })
}

// SessionEnded is called before Close for a connection with TLS. If a close could confirm a job, it
// calls staysOpen, which may wait. That reports whether the client has ended TLS but keeps its socket.
// Such a socket sends no reset for an unread reply, so the job returns as if it had.
func (c *Conn) SessionEnded(staysOpen func() bool) {
	if c == nil || len(c.jobs) == 0 {
		return
	}
	c.observe(c.jobs)
	var doubtful []*job
	c.t.mu.Lock()
	for _, j := range c.jobs {
		if j.state == rendered && !j.halfClosed && !j.needsCommand() {
			j.halfClosed = true // so that the wait does not confirm it
			doubtful = append(doubtful, j)
		}
	}
	c.t.mu.Unlock()
	if len(doubtful) == 0 || staysOpen() {
		return
	}
	c.t.mu.Lock()
	defer c.t.mu.Unlock()
	for _, j := range doubtful {
		j.halfClosed = false
	}
}

// hasJustResumed reports whether the last pop may have been delayed by a network partition.
func (c *Conn) hasJustResumed() bool { return time.Since(c.resumedAt) < maxProbeTime }

// isOverdue reports whether the client may have given up waiting for the reply to its last pop.
func (c *Conn) isOverdue(pop *command.Call) bool {
	beyond := time.Since(c.askedAt) - overdueTime
	if beyond < 0 {
		return false
	}
	blocks := pop.Wait()
	return blocks == nil || blocks.Timeout > 0 && beyond >= blocks.Timeout
}

// NoteContact says whether a majority of the voters has just answered this node.
func (t *Tracker) NoteContact(majority bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	if !majority || now.Sub(t.contactAt) > contactGap {
		t.cutOffAt = now
	}
	t.contactAt = now
}

// wasCutOff reports whether the node may have been cut off after a time.
func (t *Tracker) wasCutOff(after time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.cutOffAt.After(after) || time.Since(t.contactAt) > contactGap
}

// busy reports whether the client has just shown that it reads its jobs.
func (c *Conn) busy() bool { return time.Since(c.readAt) < busyTime }

// resetsOf returns this node's counts of resets for the lists of a pop that has not run yet.
func (c *Conn) resetsOf(pop *command.Call) delivery.Resets {
	var all delivery.Resets
	c.t.peek(func(tx command.Tx) {
		for i := range pop.Spec.KeysOf(pop.Args) {
			note, _, _, _ := tx.Get(delivery.ResetsKey(pop.DB, pop.Args[i])) // the pop reports an error
			all = append(all, note...)
		}
	})
	return all
}

// NeedsProbe reports whether the front end must send one byte ahead of the replies that it is about
// to render, and call AwaitProbe before it sends the rest.
func (c *Conn) NeedsProbe() bool {
	return slices.ContainsFunc(c.unrendered, func(j *job) bool { return j.needsProbe })
}

// AwaitProbe waits until the connection has proved to be alive or dead, or for maxProbeTime. The
// byte that was sent ahead ends at the given position.
func (c *Conn) AwaitProbe(ctx context.Context, position int64) {
	least := minProbeTime
	if slices.ContainsFunc(slices.Concat(c.jobs, c.unrendered), func(j *job) bool { return j.needsProbe && j.lastChance }) {
		least = lastProbeTime
	}
	for waited := probeTick; waited <= maxProbeTime; waited += probeTick {
		wait.For(ctx, probeTick)
		p := c.progress()
		if p.Reset || p.Closed || ctx.Err() != nil {
			return
		}
		if waited >= least && p.Acked >= position {
			for _, j := range slices.Concat(c.jobs, c.unrendered) {
				j.needsProbe = false
			}
			c.resumedAt = time.Time{}
			return
		}
	}
}
