package resp

import (
	"slices"
	"sync"

	"github.com/raftcask/raftcask/command"
	"github.com/raftcask/raftcask/command/glob"
	"github.com/raftcask/raftcask/internal/dispatch"
)

// Clients of Redis Sentinel subscribe to +switch-master to learn of a new leader. The server
// refuses subscriptions to channels that Sentinel does not have. They would stay silent for ever,
// because there is no PUBLISH.

const (
	maxSubscriptions = 128 // of one client; Sentinel has about 40 channels
	maxChannelBytes  = 64
)

// subscriptions are the channels of a connection. The session itself reads them without the lock.
type subscriptions struct {
	mu                 sync.Mutex
	channels, patterns []string
}

func (s *subscriptions) count() int { return len(s.channels) + len(s.patterns) }

// any reports to another session whether there are subscriptions.
func (s *subscriptions) any() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.count() > 0
}

// set adds a channel to one of the two lists, or removes it.
func (s *subscriptions) set(list *[]string, channel []byte, join bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.Index(*list, string(channel))
	switch {
	case join && i < 0:
		*list = append(*list, string(channel))
	case !join && i >= 0:
		*list = slices.Delete(*list, i, i+1)
	}
}

func (s *subscriptions) clear() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.channels, s.patterns = nil, nil
}

// Announce sends a message about a node's address to the subscribers of channel. It omits clients
// that came through Config.PlainAddr, because they could not use that address.
func (s *Server) Announce(channel, message string) {
	for _, c := range s.list() {
		if !c.plain {
			c.subs.hear(&c.conn, channel, message)
		}
	}
}

// hear passes a message to the client, if it has subscribed to the channel or to a pattern that
// matches.
func (s *subscriptions) hear(to *socket, channel, message string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if slices.Contains(s.channels, channel) {
		to.push(push("message", command.BulkString(channel), command.BulkString(message)))
	}
	for _, pattern := range s.patterns {
		if glob.Match([]byte(pattern), []byte(channel)) {
			to.push(push("pmessage", command.BulkString(pattern), command.BulkString(channel), command.BulkString(message)))
		}
	}
}

// tell renders and flushes the waiting messages, if there are any.
func (c *session) tell() (told bool, err error) {
	messages, bytes := c.conn.takeMessages()
	if len(messages) == 0 {
		return false, nil
	}
	defer c.client.Memory.Take(-bytes)
	c.client.Look()
	if _, stranger := c.client.Stranger(); stranger || c.client.Void() || c.monitor != nil && c.client.Readmit(c.monitor) != nil {
		return false, errStranger
	}
	for i := range messages {
		c.out.Reply(&messages[i], c.proto)
	}
	return true, c.out.Flush()
}

func push(kind string, elems ...command.Reply) command.Reply {
	return command.Push(append([]command.Reply{command.BulkString(kind)}, elems...)...)
}

// subscribe answers SUBSCRIBE, UNSUBSCRIBE, PSUBSCRIBE and PUNSUBSCRIBE: one message for each
// channel.
func (c *session) subscribe(r dispatch.Request) {
	name, channels := r.Spec().Name, r.Args()[1:]
	list, patterns := &c.subs.channels, name[0] == 'p'
	if patterns {
		list = &c.subs.patterns
	}
	join := name == "subscribe" || name == "psubscribe"
	foreign := func(channel []byte) bool { return !ofSentinel(channel, patterns) }
	switch {
	case join && slices.ContainsFunc(channels, foreign):
		c.reply(command.Err("ERR only the channels of Redis Sentinel exist, such as +switch-master, and clients cannot publish"))
		return
	case join && c.subs.count()+len(channels) > maxSubscriptions:
		c.reply(command.Err("ERR too many channels"))
		return
	case !join && len(channels) == 0:
		for _, channel := range *list {
			channels = append(channels, []byte(channel))
		}
		if len(channels) == 0 {
			c.reply(push(name, command.Nil(), command.Int(int64(c.subs.count()))))
			return
		}
	}
	for _, channel := range channels {
		c.subs.set(list, channel, join)
		c.reply(push(name, command.Bulk(channel), command.Int(int64(c.subs.count()))))
		if c.batch.full() { // UNSUBSCRIBE takes any number of channels
			c.settle()
		}
	}
}

// ofSentinel reports whether Sentinel has such a channel, or one that matches the pattern. The
// names of Sentinel's channels begin with + or -.
func ofSentinel(channel []byte, pattern bool) bool {
	switch {
	case len(channel) == 0 || len(channel) > maxChannelBytes:
		return false
	case channel[0] == '+' || channel[0] == '-':
		return true
	}
	return pattern && glob.Match(channel, []byte("+switch-master"))
}
