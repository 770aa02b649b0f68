package resp

// SUBSCRIBE and CLIENT TRACKING ON may stand in a transaction, so that the client misses nothing
// after what the transaction reads. But the leader runs the commands on data, and this node the
// others. So the session begins to listen before the leader gets the transaction. It confirms that
// in the reply to EXEC, or takes it back if the transaction has not run.

import (
	"strings"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/dispatch"
	"github.com/raftcask/raftcask/internal/dispatch/pubsub"
)

// headStart is what the session has begun for an EXEC that is running, and has not confirmed yet.
// No message is rendered meanwhile.
type headStart struct {
	subscriptions [pubsub.Shard + 1]map[string]bool
	tracking      *command.Reply // the reply to the first CLIENT TRACKING
}

// listenAhead begins the subscriptions and the tracking of a transaction. The caller must call
// endHeadStart after the reply to EXEC.
func (c *session) listenAhead(exec dispatch.Request, queued []dispatch.Request) {
	start, first := new(headStart), true
	c.listening.headStart = start
	for _, r := range queued {
		switch name := r.Spec().Name; {
		case name == "client|tracking" && first:
			if first = false; c.listener.Tracking() == nil {
				start.tracking = new(c.clientTracking(r))
				c.track(exec)
			}
		case subscribes(name):
			kind := kindOf(name)
			if start.subscriptions[kind] == nil {
				start.subscriptions[kind] = map[string]bool{}
			}
			_ = c.listen(r, func(channel []byte, added bool) { // a refusal comes again when the command runs
				if added {
					start.subscriptions[kind][string(channel)] = true
				}
			})
		}
	}
}

func subscribes(name string) bool {
	return strings.HasSuffix(name, "subscribe") && !strings.HasSuffix(name, "unsubscribe")
}

// endHeadStart takes back what has not been confirmed.
func (c *session) endHeadStart() {
	start := c.listening.headStart
	c.listening.headStart = nil
	for kind, names := range start.subscriptions {
		for name := range names {
			c.listener.Unsubscribe(pubsub.Kind(kind), name)
		}
		c.listener.Discard(pubsub.Kind(kind), names)
	}
	if start.tracking != nil {
		c.stopTracking()
	}
	if c.listener.Follows() {
		c.conn.nudge() // for the messages that have come meanwhile
	}
}

// unconfirmed returns the subscriptions of one kind that the client does not know of yet.
func (c *session) unconfirmed(kind pubsub.Kind) map[string]bool {
	if start := c.listening.headStart; start != nil {
		return start.subscriptions[kind]
	}
	return nil
}

// trackInTransaction answers CLIENT TRACKING while EXEC completes.
func (c *session) trackInTransaction(r dispatch.Request) command.Reply {
	start := c.listening.headStart
	if reply := start.tracking; reply != nil {
		start.tracking = nil
		return *reply
	}
	before := c.listener.Tracking()
	reply := c.clientTracking(r)
	if now := c.listener.Tracking(); !reply.IsErr() && now != nil && (before == nil || now.Broadcast) {
		c.listener.InvalidateAll() // the transaction may have read keys that nobody has tracked
	}
	return reply
}
