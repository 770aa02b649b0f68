package dispatch

// This file holds commands while the cluster has no leader. Programs survive a delay, but most take
// an error reply for their own mistake. Only what was certainly not applied is held and sent again.

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/raftcask/raftcask/command"
	"github.com/raftcask/raftcask/command/acl"
	"github.com/raftcask/raftcask/internal/data/feed"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// holdPause comes before each further attempt. Meanwhile the front end can notice that the client
// has left.
const holdPause = 5 * time.Millisecond

// LeaderWait returns how long the client's commands are held while the cluster has no leader.
func (c *Client) LeaderWait() time.Duration {
	if c.Quick || c.d.cfg.LeaderWait == 0 || c.d.backend.Removed() {
		return 0
	}
	return c.d.cfg.LeaderWait
}

// hold calls try again and again, until it returns true. It gives up, and returns false, when
// LeaderWait has passed since the command arrived, when the client leaves, and when the front end
// stops. The context of try ends then too, so it is only for questions, never for a write.
func (c *Client) hold(arrived time.Time, try func(ctx context.Context) bool) bool {
	began, until := time.Now(), arrived.Add(c.LeaderWait())
	if !began.Before(until) || c.closing() {
		return false
	}
	ctx, cancel := context.WithDeadline(c.ctx, until)
	defer cancel()
	go func() { // ends with ctx
		select {
		case <-c.from.Closing:
			cancel()
		case <-ctx.Done():
		}
	}()
	stopWatching := c.watchClient()
	defer stopWatching()
	c.d.blocked.Add(1)
	defer func() {
		c.d.blocked.Add(-1)
		c.slept += time.Since(began)
	}()
	for wait.For(ctx, holdPause) && c.LeaderWait() > 0 {
		if try(ctx) {
			return true
		}
	}
	return false
}

// watchClient makes the front end cut the client off if it leaves, until stop is called.
func (c *Client) watchClient() (stop func()) {
	if c.from.Watch == nil || c.watched { // the backend calls it too, also during a hold
		return func() {}
	}
	c.watched = true
	end := c.from.Watch()
	return func() {
		end()
		c.watched = false
	}
}

func (c *Client) closing() bool {
	select {
	case <-c.from.Closing:
		return true
	default:
		return false
	}
}

// holdCalls returns the replies of attempt, which runs calls that were judged by the users in
// checked. While the cluster's trouble refuses the calls, holdCalls repeats them. If only the later
// calls are refused, it returns just the replies before those.
//
// A refusal does not say whether it will pass: a full disk has the same code as an election. So a
// refusal is final if one leader had a majority both before the attempt and after it.
func (c *Client) holdCalls(arrived time.Time, checked **acl.Users, attempt func() []command.Reply) []command.Reply {
	replies := attempt()
	if !mayPass(&replies[len(replies)-1]) || c.LeaderWait() == 0 {
		return replies
	}
	var before uint64 // the leader's term before the last attempt; 0 if there was none
	if mayPass(&replies[0]) {
		c.hold(arrived, func(ctx context.Context) bool {
			term := c.d.backend.LeaderTerm(ctx)
			if ctx.Err() != nil || term != 0 && term == before && !passes(&replies[0]) {
				return true
			}
			same := c.keepsUser(checked)
			before, replies = term, attempt()
			return !same || !mayPass(&replies[0])
		})
	}
	return beforeRefused(replies)
}

// beforeRefused returns the replies before the refusals at the end, or all if there are no others.
func beforeRefused(replies []command.Reply) []command.Reply {
	for n := len(replies); n > 0; n-- {
		if !mayPass(&replies[n-1]) {
			return replies[:n]
		}
	}
	return replies
}

// mayPass reports whether a command was certainly not applied, and may succeed at this node later.
func mayPass(r *command.Reply) bool {
	return r.IsErr() && command.IsNotApplied(r) && !strings.HasPrefix(r.Text(), redirect)
}

var (
	redirect     = command.Redirect("").Text()
	errUnordered = command.NotApplied(command.ErrUnordered.Error())
)

// passes reports whether a refusal ends by itself although the cluster has a leader. A node that has
// just started must find that leader, and sort its keys.
func passes(r *command.Reply) bool {
	return r.Outcome() == command.OutcomeNoLeader || r.Text() == errUnordered.Text()
}

// keepsUser is stillChecked for a client that has waited. If it returns true, it updates checked.
func (c *Client) keepsUser(checked **acl.Users) bool {
	if c.Look(); !c.stillChecked(*checked) {
		return false
	}
	*checked = c.who.users
	return true
}

// holdCutOff waits for the cluster if err says that the node is cut off. It returns nil if the node
// has caught up, and otherwise err.
func (c *Client) holdCutOff(f *feed.Feed, err error) error {
	if errors.Is(err, feed.ErrCutOff) && c.hold(time.Now(), func(ctx context.Context) bool { return f.Freshen(ctx) == nil }) {
		return nil
	}
	return err
}

// Interrupted reports whether the last command was a wait of a client that is not Quick, and was
// ended by the trouble of the node or its cluster. A front end with connections then closes the
// connection in place of the reply, because workers connect again, but exit after an error.
func (c *Client) Interrupted() bool { return c.interrupted }

// endWait notes the reply to a command that waits, for Interrupted.
func (c *Client) endWait(r *command.Reply) {
	c.interrupted = !c.Quick && (mayPass(r) || r.Outcome() == command.OutcomeUnknown && !c.broken)
}
