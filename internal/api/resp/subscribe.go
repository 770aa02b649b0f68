package resp

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/note"
	"github.com/raftcask/raftcask/internal/dispatch"
	"github.com/raftcask/raftcask/internal/dispatch/pubsub"
)

// This file has the commands that subscribe, and renders what a client gets without asking. The
// subscriptions themselves are in package pubsub.

// Announce sends a message about a node's address to this server's subscribers of channel. It omits
// clients that came through Config.PlainAddr, because they could not use that address.
func (s *Server) Announce(channel, message string) {
	s.dispatcher.Hub().Announce(channel, message, func(a pubsub.Audience) bool { return a.PlainAddr == "" })
}

// owner is a session as its listener sees it.
type owner struct{ *socket }

func (o owner) Wake()   { o.nudge() }
func (o owner) CutOff() { o.client.CutOff() }

func (o owner) Hold(bytes int64) bool {
	o.client.Memory.Take(bytes)
	return !o.client.Memory.Closed()
}

// syncTime limits the wait for what other nodes have acknowledged.
const syncTime = 500 * time.Millisecond

// catchUp waits until the listener has everything that was acknowledged before the present command
// was sent. Commands that have arrived together share one round trip for that. It does not report
// a failure, after which the client hears from a moment earlier than it has asked for.
func (c *session) catchUp() {
	if c.sentinel { // it hears nothing from the log, and must answer without a leader
		return
	}
	if !c.listening.synced {
		_ = c.sync()
		c.listening.synced = true
	}
}

// sync waits until the listener has everything that was acknowledged so far.
func (c *session) sync() error {
	ctx, cancel := context.WithTimeout(c.client.Context(), syncTime)
	defer cancel()
	return c.srv.dispatcher.Hub().Sync(ctx)
}

// listening is what a session that subscribes remembers between commands.
type listening struct {
	// synced says that the node has caught up with the leader since the commands in the buffer
	// arrived, and that only commands about the connection have followed.
	synced    bool
	changed   bool       // other nodes may not count the subscriptions yet
	ordered   bool       // subscriptions that reached the node before these commands have arrived
	begun     func()     // of Hub.Arrive; nil unless a subscription is about to begin
	headStart *headStart // nil unless EXEC is running
}

// orderTime limits how long a message waits for other sessions to look at their input.
const orderTime = 20 * time.Millisecond

// keepOrder comes before each command. It keeps a message from overtaking a subscription that has
// reached this node first, but whose session has not woken yet.
func (c *session) keepOrder(r dispatch.Request) {
	spec := r.Spec()
	if spec.Group != "pubsub" {
		c.inlet.Taken()
		return
	}
	// Earlier commands of this session must not wait for its own subscription.
	if subscribes(spec.Name) && !c.tx.open && len(c.batch.order) == 0 {
		c.arrive(r)
	}
	if c.inlet.Taken(); !strings.HasSuffix(spec.Name, "subscribe") && !c.listening.ordered {
		c.srv.intake.Await(orderTime)
		c.listening.ordered = true
	}
}

// arrive makes other clients' messages wait until endArrival, if the subscriptions of a command
// must wait for the leader. It reports whether they must.
func (c *session) arrive(r dispatch.Request) bool {
	if c.sentinel {
		return false
	}
	l, channels := &c.listening, r.Args()[1:]
	if l.begun == nil && !l.synced && slices.ContainsFunc(channels, func(channel []byte) bool { return !note.OfSentinel(channel) }) {
		l.begun = c.srv.dispatcher.Hub().Arrive(kindOf(r.Spec().Name), channels)
	}
	return l.begun != nil
}

func (c *session) endArrival() {
	if begun := c.listening.begun; begun != nil {
		c.listening.begun = nil
		begun()
	}
}

// subscribe answers SUBSCRIBE, PSUBSCRIBE and SSUBSCRIBE: one message for each channel.
func (c *session) subscribe(r dispatch.Request) {
	name := r.Spec().Name
	kind := kindOf(name)
	c.finishBatch() // an earlier PUBLISH must not reach this subscription
	var counts []int
	refused := c.listen(r, func(channel []byte, _ bool) {
		delete(c.unconfirmed(kind), string(channel))
		counts = append(counts, c.subscriptions(kind))
	})
	if refused != nil {
		c.reply(*refused)
	}
	for i, count := range counts {
		c.confirm(name, command.Bulk(r.Args()[1+i]), count)
	}
}

// listen begins the subscriptions of a command, and calls done after each. Other clients' messages
// wait meanwhile, so done must not wait for anything.
func (c *session) listen(r dispatch.Request, done func(channel []byte, added bool)) (refused *command.Reply) {
	kind, channels := kindOf(r.Spec().Name), r.Args()[1:]
	isPattern := kind == pubsub.Pattern
	defer c.endArrival()
	if kind == pubsub.Shard || slices.ContainsFunc(channels, func(channel []byte) bool { return !note.ForSentinel(channel, isPattern) }) {
		if refused := c.client.CheckListen(); refused != nil {
			return refused
		}
	}
	if err := c.listener.CheckSubscribe(kind, channels); err != nil {
		return new(command.Err("ERR " + err.Error()))
	}
	if c.arrive(r) {
		c.catchUp()     // after an error, most libraries would never subscribe again
		c.client.Look() // the user may have got channels through another node just now
	}
	c.listening.changed = true
	for _, channel := range channels {
		before := c.listener.Count(kind)
		if c.client.HearsLog(kind, channel) {
			c.listener.Subscribe(kind, string(channel))
		} else {
			c.listener.SubscribeToNode(kind, string(channel))
		}
		if done(channel, c.listener.Count(kind) > before); c.client.Memory.Closed() {
			c.quit = true
			return nil
		}
	}
	c.recheck = true // the users may have changed since the command was admitted
	c.conn.nudge()
	return nil
}

// unsubscribe answers UNSUBSCRIBE, PUNSUBSCRIBE and SUNSUBSCRIBE. The messages of a channel must
// come before the confirmation, because in RESP2 the client takes what follows it for replies.
func (c *session) unsubscribe(r dispatch.Request) {
	name := r.Spec().Name
	kind := kindOf(name)
	var channels []string
	for _, channel := range r.Args()[1:] {
		channels = append(channels, string(channel))
	}
	ahead := c.unconfirmed(kind) // these are for a later command of the transaction
	if channels == nil {
		channels = slices.DeleteFunc(c.listener.Subscriptions(kind), func(channel string) bool { return ahead[channel] })
	}
	c.finishBatch()
	if c.listener.Count(kind) > 0 && c.listener.Follows() {
		c.catchUp()
	}
	// The rights are checked before the subscriptions end, because they decide about the messages.
	if c.client.Look(); !c.keepsRights() {
		c.quit = true
		return
	}
	left, subscribed, ended := make([]int, len(channels)), c.listener.Subscribed(), map[string]bool{}
	for i, channel := range channels {
		if !ahead[channel] {
			c.listener.Unsubscribe(kind, channel)
			ended[channel], c.listening.changed = true, true
		}
		left[i] = c.subscriptions(kind)
	}
	if c.render(subscribed); c.listening.headStart != nil && c.profile.proto == 2 {
		c.listener.Discard(kind, ended) // they would follow the reply to EXEC
	}
	if len(channels) == 0 {
		c.confirm(name, command.Nil(), c.subscriptions(kind))
	}
	for i, channel := range channels {
		c.confirm(name, command.BulkString(channel), left[i])
	}
}

// afterSubscribing comes after the commands in the buffer, before their replies are sent. Whoever
// hears from this client afterwards gets counts that include its subscriptions, from any node.
func (c *session) afterSubscribing() {
	if c.listening.changed && !c.sentinel {
		c.srv.dispatcher.Hub().Spread(c.client.Context())
	}
	c.listening = listening{}
}

func kindOf(name string) pubsub.Kind {
	switch strings.TrimSuffix(strings.TrimSuffix(name, "subscribe"), "un") {
	case "p":
		return pubsub.Pattern
	case "s":
		return pubsub.Shard
	}
	return pubsub.Channel
}

// subscriptions returns the count in a confirmation. Shard channels have a count of their own.
func (c *session) subscriptions(kind pubsub.Kind) int {
	count := func(kind pubsub.Kind) int { return c.listener.Count(kind) - len(c.unconfirmed(kind)) }
	if kind == pubsub.Shard {
		return count(kind)
	}
	return count(pubsub.Channel) + count(pubsub.Pattern)
}

func (c *session) confirm(name string, channel command.Reply, count int) {
	c.reply(push(name, channel, command.Int(int64(count))))
	if c.batch.full() && c.listening.headStart == nil { // the commands take any number of channels
		c.finishBatch()
	}
}

var errRights = errors.New("the client may no longer listen")

// tell renders and flushes the waiting messages, if anybody has woken the session for them. The
// replies to all commands that have run must be rendered already.
func (c *session) tell() (told bool, err error) {
	lines, bytes, woken := c.conn.takeMessages()
	if !woken {
		return false, nil
	}
	defer c.client.Memory.Take(-bytes)
	if c.client.Look(); !c.keepsRights() {
		return false, errRights
	}
	for i := range lines {
		c.out.Reply(&lines[i], c.proto)
	}
	c.render(c.listener.Subscribed())
	return true, c.out.Flush()
}

// keepsRights reports whether the client may still get what it has asked for.
func (c *session) keepsRights() bool {
	if c.recheck && !c.client.MayListen(c.listener) {
		return false
	}
	c.recheck = false
	return c.monitor == nil || c.client.Readmit(c.monitor) == nil
}

// render writes the listener's messages. subscribed says whether the client is a subscriber, and
// so expects messages even in RESP2.
func (c *session) render(subscribed bool) {
	if c.listening.headStart != nil {
		return
	}
	messages, bytes := c.listener.Take()
	defer c.client.Memory.Take(-bytes)
	if len(messages) > 0 {
		// The messages may come from entries after the last Look, and one may have changed the users.
		if c.client.Look(); !c.keepsRights() {
			c.hangUp()
			return
		}
	}
	for len(messages) > 0 {
		m, n := &messages[0], 1
		var out command.Reply
		switch m.Kind {
		case pubsub.Channel:
			out = push("message", command.Bulk(m.Channel), command.Bulk(m.Payload))
		case pubsub.Pattern:
			out = push("pmessage", command.BulkString(m.Pattern), command.Bulk(m.Channel), command.Bulk(m.Payload))
		case pubsub.Shard:
			out = push("smessage", command.Bulk(m.Channel), command.Bulk(m.Payload))
		default:
			out, n = c.invalidation(messages, subscribed)
		}
		if out.Kind() != command.KindNone {
			c.out.Reply(&out, c.proto)
		}
		messages = messages[n:]
	}
}

func push(kind string, elems ...command.Reply) command.Reply {
	return command.Push(append([]command.Reply{command.BulkString(kind)}, elems...)...)
}
