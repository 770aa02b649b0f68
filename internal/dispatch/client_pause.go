package dispatch

import (
	"slices"
	"time"

	"github.com/raftcask/raftcask/internal/command"
)

// pause delays the data commands of this node's clients. Renewals pass, because the time of their
// leases goes on.
type pause struct {
	until  time.Time
	writes bool          // delays only writes
	over   chan struct{} // closed if the pause ends early
}

// clientPause answers CLIENT PAUSE milliseconds [WRITE|ALL]. It replaces an earlier pause.
func (d *Dispatcher) clientPause(args [][]byte) command.Reply {
	ms, ok := command.ParseInt(args[0])
	switch {
	case len(args) == 2 && !command.IsWord(args[1], "WRITE") && !command.IsWord(args[1], "ALL"):
		return command.Err("ERR CLIENT PAUSE mode must be WRITE or ALL")
	case !ok || ms > int64(maxPause/time.Millisecond):
		return command.Err("ERR timeout is not an integer or out of range")
	case ms < 0:
		return command.Err("ERR timeout is negative")
	}
	until := time.Now().Add(time.Duration(ms) * time.Millisecond)
	d.replacePause(&pause{until, len(args) == 2 && command.IsWord(args[1], "WRITE"), make(chan struct{})})
	return command.OK()
}

// Paused reports whether a pause may delay commands.
func (d *Dispatcher) Paused() bool { return d.paused.Load() != nil }

// maxPause is longer than anybody needs, and fits into a time.Duration.
const maxPause = 365 * 24 * time.Hour

// replacePause ends the current pause, and begins the next one unless next is nil.
func (d *Dispatcher) replacePause(next *pause) {
	if before := d.paused.Swap(next); before != nil {
		close(before.over)
	}
}

// holdTime is how long a pause delays a command before the node looks whether its client still
// waits. Clients give up after 2 s or more, and their command must not be applied after that. A
// client that is not held for a leader is refused instead.
const holdTime = 1500 * time.Millisecond

// pausedTime limits the command of such a client that a pause, or a wait for the feature level,
// delays. It includes the delay.
const pausedTime = 1800 * time.Millisecond

var errPaused = command.NotApplied("the clients of this node are paused (CLIENT PAUSE)")

// waitWhilePaused waits while a pause delays the given calls. It returns false if the wait takes
// too long, if the client leaves, or if the front end stops. The caller must then refuse the calls.
func (c *Client) waitWhilePaused(calls []command.Call) bool {
	var tooLong <-chan time.Time
	stop := func() {}
	defer func() { stop() }()
	for p := c.d.paused.Load(); p != nil && (!p.writes || slices.ContainsFunc(calls, mayWrite)); p = c.d.paused.Load() {
		left := time.Until(p.until)
		if left <= 0 {
			c.d.paused.CompareAndSwap(p, nil)
			continue
		}
		if tooLong == nil {
			tooLong = time.After(c.d.cfg.HoldTime)
			stop = c.readAhead()
		}
		select {
		case <-time.After(left):
		case <-p.over:
		case <-tooLong:
			if c.LeaderWait() == 0 {
				return false
			}
			stop()
			stop = c.watchClient()
		case <-c.ctx.Done():
			return false
		case <-c.from.Closing:
			return false
		}
	}
	return true
}

// mayWrite is false for previews, and for scripts and transactions that only read, although the
// leader runs them among the writes.
func mayWrite(call command.Call) bool {
	if call.Spec == transaction {
		return !call.IsPreview() && slices.ContainsFunc(call.Queued(), mayWrite)
	}
	return call.Spec.Class == command.Write && (!call.Spec.Script || !slices.Contains(call.Spec.Flags, "readonly"))
}
