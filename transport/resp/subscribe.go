package resp

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/raftcask/raftcask/command"
	"github.com/raftcask/raftcask/internal/data/note"
	"github.com/raftcask/raftcask/internal/dispatch"
	"github.com/raftcask/raftcask/internal/dispatch/pubsub"
)

// This file has the commands that subscribe, and renders what a client gets without asking. The
// subscriptions themselves are in package pubsub.

// Announce sends a message about a node's address to this server's subscribers of channel. It omits
// clients that came through Config.PlainAddr, because they could not use that address.
func (s *Server) Announce(channel, message string) { s.dispatcher.Hub().Announce(channel, message) }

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

// sync waits until the listener has everything that was acknowledged so far.
func (c *session) sync() error {
	ctx, cancel := context.WithTimeout(c.client.Context(), syncTime)
	defer cancel()
	return c.srv.dispatcher.Hub().Sync(ctx)
}

// subscribe answers SUBSCRIBE, PSUBSCRIBE and SSUBSCRIBE: one message for each channel.
func (c *session) subscribe(r dispatch.Request) {
	name, channels := r.Spec().Name, r.Args()[1:]
	kind := kindOf(name)
	c.settle() // an earlier PUBLISH must not reach this subscription
	isPattern := kind == pubsub.Pattern
	if kind == pubsub.Shard || slices.ContainsFunc(channels, func(channel []byte) bool { return !note.ForSentinel(channel, isPattern) }) {
		if refused := c.client.CheckListen(r); refused != nil {
			c.reply(*refused)
			return
		}
	}
	if err := c.listener.CheckSubscribe(kind, channels); err != nil {
		c.reply(command.Err("ERR " + err.Error()))
		return
	}
	if slices.ContainsFunc(channels, func(channel []byte) bool { return !note.OfSentinel(channel) }) {
		// Without this, the client may get messages from a moment before it subscribed. That is
		// better than an error, after which most libraries never subscribe again.
		_ = c.sync()
		c.client.Look() // the user may have got channels through another node just now
	}
	for _, channel := range channels {
		if c.client.HearsLog(kind, channel) {
			c.listener.Subscribe(kind, string(channel))
		} else {
			c.listener.SubscribeToNode(kind, string(channel))
		}
		if c.client.Memory.Closed() {
			c.quit = true
			return
		}
		c.confirm(name, command.Bulk(channel), c.subscriptions(kind))
	}
	c.recheck = true // the users may have changed since the command was admitted
	c.conn.nudge()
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
	if channels == nil {
		channels = c.listener.Subscriptions(kind)
	}
	c.settle()
	if c.listener.Count(kind) > 0 && c.listener.Follows() {
		_ = c.sync() // at worst, the subscription ends a moment earlier than the client has asked
	}
	// The rights are checked before the subscriptions end, because they decide about the messages.
	if c.client.Look(); !c.keepsRights() {
		c.quit = true
		return
	}
	left, listening := make([]int, len(channels)), c.listener.Subscribed()
	for i, channel := range channels {
		c.listener.Unsubscribe(kind, channel)
		left[i] = c.subscriptions(kind)
	}
	c.render(listening)
	if len(channels) == 0 {
		c.confirm(name, command.Nil(), c.subscriptions(kind))
	}
	for i, channel := range channels {
		c.confirm(name, command.BulkString(channel), left[i])
	}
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
	if kind == pubsub.Shard {
		return c.listener.Count(kind)
	}
	return c.listener.Count(pubsub.Channel) + c.listener.Count(pubsub.Pattern)
}

func (c *session) confirm(name string, channel command.Reply, count int) {
	c.reply(push(name, channel, command.Int(int64(count))))
	if c.batch.full() { // the commands take any number of channels
		c.settle()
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
