package dispatch

import (
	"time"

	"github.com/raftcask/raftcask/command"
)

// pause delays the data commands of this node's clients.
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

// holdTime is how long a pause can delay a command. Then the command is refused. Clients give up
// after 2 s or more, and their command must not be applied after that.
const holdTime = 1500 * time.Millisecond

// pausedTime limits a command that a pause, or a wait for the feature level, delays. It includes
// the delay.
const pausedTime = 1800 * time.Millisecond

var errPaused = command.NotApplied("the clients of this node are paused (CLIENT PAUSE)")

// waitWhilePaused waits while a pause delays the given calls. It returns false if the wait takes
// too long, or if the front end stops. The caller must then refuse the calls.
func (c *Client) waitWhilePaused(calls []command.Call) bool {
	var tooLong <-chan time.Time
	for p := c.d.paused.Load(); p != nil && (!p.writes || !onlyReads(calls)); p = c.d.paused.Load() {
		left := time.Until(p.until)
		if left <= 0 {
			c.d.paused.CompareAndSwap(p, nil)
			continue
		}
		if tooLong == nil {
			tooLong = time.After(c.d.cfg.HoldTime)
		}
		select {
		case <-time.After(left):
		case <-p.over:
		case <-tooLong:
			return false
		case <-c.from.Closing:
			return false
		}
	}
	return true
}
