package client

// A node that hangs looks like one that runs a long command: it sends nothing. Calls must soon
// leave the first kind, and must be able to finish at the second.
//
// While the connection lasts, a call leaves it only if another try can finish the call: it is a
// read or a renewal, or its writes have receipts.
//
// One timer for each connection measures the silence while answers are due:
//
//   - After the suspicion time, the node gets no new calls, unless the oldest call may take long.
//   - After a call's silenceLimit, that call leaves. A write that is the oldest call stays.
//   - If another node has become the leader, such a write leaves too.
//   - After AttemptTimeout, with additions for size, load and earlier tries, the connection ends.

import (
	"fmt"
	"time"
)

// suspicion is how long a node may be silent before the client considers it hung and sends reads
// elsewhere. Nodes answer within milliseconds, but a disk may be slow for a moment. Tests change
// core.suspicion.
const suspicion = 300 * time.Millisecond

func (c *conn) suspicionTime() time.Duration {
	return min(c.node.core.suspicion, c.node.core.opts.AttemptTimeout)
}

// silenceLimitAt returns how long a node may be silent during a try. The first try has number 1.
// The time doubles with each further try.
func (c *conn) silenceLimitAt(try int) time.Duration {
	return min(c.suspicionTime()<<min(try-1, 8), c.node.core.opts.AttemptTimeout)
}

// timePerMiB is how much longer a node may take for each MiB of a write.
const timePerMiB = 100 * time.Millisecond

// lateness is how late the timer may fire. If it fires even later, this process got too little CPU,
// and the node may have answered in time.
const lateness = 100 * time.Millisecond

func (c *conn) watchAfter(d time.Duration) {
	c.due = time.Now().Add(d)
	if c.timer == nil {
		c.timer = time.AfterFunc(d, c.watch)
		return
	}
	c.timer.Reset(d)
}

// watch checks how long the node has been silent while answers are due. The timer calls it. The
// callers cannot check this, because many of them give up before the silence is long enough.
func (c *conn) watch() {
	nodes := c.node.core.nodes
	elsewhere, deposed := nodes.leadsElsewhere(c.node)
	c.mu.Lock()
	if c.over != nil || len(c.flying) == 0 {
		c.watched = false
		c.mu.Unlock()
		return
	}
	now := time.Now()
	answerMayBeUnread := now.Sub(c.due) > lateness || (c.hungUp != nil && c.hungUp())
	if answerMayBeUnread {
		c.active.Store(int64(now.Sub(c.opened)))
	}
	front := c.flying[0]
	limit := c.answerLimit(front)
	silence := c.quiet(front, now)
	if silence >= limit {
		for _, call := range c.flying {
			if !call.left { // a caller that has left reads this without the lock
				call.late, call.stuck = true, call == front
			}
		}
		c.mu.Unlock()
		c.end(fmt.Errorf("no answer within %v", limit), false)
		return
	}
	late := silence >= c.suspicionTime()
	untilSuspect := c.suspicionTime() + front.delay - silence
	suspect := untilSuspect <= 0 && front.silenceLimit > 0 && now.Sub(c.suspected) >= c.suspicionTime()
	if suspect {
		c.suspected = now
	}
	silentAndReplaced := elsewhere && (suspect || c.node.silent.Load())
	c.leaveForLeaderLocked(now, deposed, silentAndReplaced)
	next := min(limit-silence, c.leaveLateLocked(now))
	if untilSuspect > 0 {
		next = min(next, untilSuspect)
	}
	// The other nodes tell whether a late write waits for a leader that is gone.
	looks := late && !front.reads && !front.waits && !front.left
	switch {
	case !late:
		next = min(next, c.suspicionTime()-silence)
	case looks && silence < c.suspicionTime()+succession:
		next = min(next, discoverSoon)
	}
	// Hundreds of watches must not each wake the process several times a second.
	c.dozes = len(c.flying) == 1 && front.reads && front.silenceLimit == 0
	if c.dozes {
		next = limit - silence
	}
	c.watchAfter(next)
	c.mu.Unlock()
	// The oldest write may be a long command, or wait for one. It must not hold up the others. So
	// they go again on another connection, and this one takes no more.
	if suspect && !front.reads {
		c.retire()
	}
	if suspect {
		nodes.suspect(c.node)
	} else if looks {
		nodes.look()
	}
}

// answerLimit returns how long the oldest call may hear nothing before the connection ends.
func (c *conn) answerLimit(front *call) time.Duration {
	attempt := c.node.core.opts.AttemptTimeout << min(front.overdue, 8)
	transfer := time.Duration(front.bytes>>20) * timePerMiB
	return attempt + transfer + front.delay
}

// quiet returns for how long a call has heard nothing from the node.
func (c *conn) quiet(call *call, now time.Time) time.Duration {
	return min(now.Sub(call.sent), now.Sub(c.opened)-time.Duration(c.active.Load()))
}

// leaveForLeaderLocked ends the calls that the next leader can finish: the writes that were sent
// before this node was deposed, and all that a silent node has left unanswered.
func (c *conn) leaveForLeaderLocked(now, deposed time.Time, silent bool) {
	for _, call := range c.flying {
		mayMove := call.movable || call.renews
		if call.left || !mayMove {
			continue
		}
		outdated := !call.reads && !call.waits && !call.sent.After(deposed)
		unanswered := silent && c.quiet(call, now) >= c.suspicionTime()
		if outdated || unanswered {
			call.leave(c.node.because(errReplaced))
			close(call.done)
		}
	}
}

// leaveLateLocked ends the calls whose silenceLimit is over, except for the oldest write. It
// returns when to look again.
func (c *conn) leaveLateLocked(now time.Time) (next time.Duration) {
	next = c.suspicionTime()
	front := c.flying[0]
	for _, call := range c.flying {
		writeMustStay := !call.reads && (!call.movable || call == front)
		if call.left || call.silenceLimit == 0 || writeMustStay {
			continue
		}
		if rest := call.silenceLimit + call.delay - c.quiet(call, now); rest > 0 {
			next = min(next, rest)
			continue
		}
		call.leave(c.node.because(fmt.Errorf("no answer within %v", call.silenceLimit+call.delay)))
		close(call.done)
	}
	return next
}
