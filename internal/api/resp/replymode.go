package resp

// This file has CLIENT REPLY, with which a client turns its replies off.

import "github.com/raftcask/raftcask/internal/command"

// replyMode is the argument of CLIENT REPLY.
type replyMode uint8

const (
	noReplyMode replyMode = iota
	replyOn
	replyOff
	replySkip
)

// replyModeOf returns noReplyMode unless the command is a valid CLIENT REPLY.
func replyModeOf(spec *command.Spec, args [][]byte) replyMode {
	switch {
	case spec.Name != "client|reply":
	case command.IsWord(args[2], "ON"):
		return replyOn
	case command.IsWord(args[2], "OFF"):
		return replyOff
	case command.IsWord(args[2], "SKIP"):
		return replySkip
	}
	return noReplyMode
}

// clientReply answers CLIENT REPLY outside a transaction.
func (c *session) clientReply(mode replyMode) command.Reply {
	c.finishBatch() // the old mode applies to the commands before this one
	switch mode {
	case replyOn:
		c.mute, c.skip = false, 0
	case replyOff:
		c.mute = true
	case replySkip:
		c.skip = 2 // the reply to this command, and the next reply
	case noReplyMode:
		return errSyntax
	}
	return command.OK()
}

// say sends a reply, unless the client wants none.
func (c *session) say(r *command.Reply) {
	c.client.Replied(r)
	c.deliveries.Replied(r)
	c.sayPart(r)
	c.skip = max(c.skip-1, 0)
}

// sayPart is say for a part of a reply. The confirmation of a subscription is always sent.
func (c *session) sayPart(r *command.Reply) {
	if c.wantsReply() || r.Kind() == command.KindPush {
		c.out.Reply(r, c.proto)
	}
}

func (c *session) wantsReply() bool { return !c.mute && c.skip == 0 }

// sayWithModes answers an EXEC of so many commands. modes has each CLIENT REPLY among them, by its
// place in replies. As in Redis, the array announces all its elements but lacks the silenced ones.
// Redisson relies on that: the OK of its next CLIENT REPLY ON completes the array.
func (c *session) sayWithModes(commands int, replies []command.Reply, modes map[int]replyMode) {
	c.countCommands(1)
	if c.wantsReply() {
		c.out.BeginArray(commands)
	}
	skipsNext := false
	for i := range replies {
		switch modes[i] {
		case replyOn:
			c.mute, c.skip = false, 0
			c.sayPart(&replies[i])
		case replyOff:
			c.mute = true
		case replySkip:
			skipsNext = skipsNext || !c.mute
		case noReplyMode:
			c.sayPart(&replies[i])
		}
	}
	c.skip = 0
	if skipsNext {
		c.skip = 1
	}
}
