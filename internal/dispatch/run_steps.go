package dispatch

// This file runs a DELPREFIX that has too many keys for one log entry. The client's node sends it
// in steps, between which other clients' writes run.

import (
	"slices"
	"strconv"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/acl"
)

// stepKeys is how many keys one step deletes. Other writes wait for that, about 10 ms.
const stepKeys = 2000

// finishInSteps runs the last call in steps if its reply asks for that, and replaces the reply.
func (c *Client) finishInSteps(calls []command.Call, replies []command.Reply, checked *acl.Users, mode Mode) {
	last := len(replies) - 1
	whole := calls[last]
	if !whole.MayTakeSteps() || !command.NeedsSteps(&replies[last]) {
		return
	}
	step := whole
	step.Args = append(slices.Clip(whole.Args), []byte("LIMIT"), []byte(strconv.Itoa(stepKeys)))
	var deleted int64
	for next := &step; ; {
		reply := c.runStep(*next, checked, mode)
		switch {
		case command.NeedsSteps(&reply):
			next = &step
		case reply.IsErr() && deleted == 0:
			replies[last] = reply
			return
		case reply.IsErr():
			replies[last] = command.StoppedBetweenSteps(deleted, &reply)
			return
		case next == &whole:
			replies[last] = command.Int(deleted + reply.Int())
			return
		default:
			// A short step may have met the limit in bytes. So the whole command comes last.
			if deleted += reply.Int(); reply.Int() < stepKeys {
				next = &whole
			}
		}
	}
}

// runStep runs one step like a command of its own.
func (c *Client) runStep(call command.Call, checked *acl.Users, mode Mode) command.Reply {
	calls := []command.Call{call}
	switch {
	case c.closing():
		return command.NotApplied("this node is stopping")
	case !c.waitWhilePaused(calls):
		return errPaused
	}
	c.arrive(time.Now(), calls, mode)
	return c.holdCalls(calls, checked, func() []command.Reply {
		return c.submit(calls, func() []command.Reply { return c.runCalls(c.ctx, calls, checked, mode) })
	})[0]
}
