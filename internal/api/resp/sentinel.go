package resp

// This file has the Sentinel port. Its sessions are those of the Redis port, with the same logins
// and limits. They know only the commands below, and hear only the events of a Sentinel.

import (
	"slices"
	"strings"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/dispatch"
)

// sentinelCommands has the commands of the Sentinel port, each with its subcommands, or with nil for
// all of them. A real Sentinel has users and a pause of its own. Here these would be the ones of the
// data, so ACL and CLIENT lack the subcommands that change them.
var sentinelCommands = map[string][]string{
	"auth": nil, "hello": nil, "ping": nil, "quit": nil, "command": nil,
	"sentinel": nil, "info": nil, "role": nil,
	"subscribe": nil, "unsubscribe": nil, "psubscribe": nil, "punsubscribe": nil, "publish": nil,
	"acl": {"whoami"},
	"client": {
		"capa", "getname", "help", "id", "info", "kill", "list", "no-evict", "no-touch", "reply", "setinfo", "setname",
		// rueidis turns tracking on for every connection. The hub of this port hears of no keys.
		"caching", "getredir", "tracking", "trackinginfo",
	},
}

var errOnlyHello = command.Err("ERR Only HELLO messages are accepted by Sentinel instances.")

// checkSentinel disconnects a new client of the Sentinel port if this node reaches no leader. The
// client then goes on to its next Sentinel. No reply has that effect on Lettuce, which asks only
// the first Sentinel that completes the handshake.
func (c *session) checkSentinel() {
	if c.sentinel && !c.srv.dispatcher.InTouch(c.srv.open) {
		c.client.CutOff()
	}
}

// admit is dispatch.Client.Admit for the commands that the session's port has.
func (c *session) admit(args [][]byte) (dispatch.Request, *command.Reply) {
	var refused *command.Reply
	switch {
	case c.sentinel:
		refused = sentinelLacks(args)
	case c.srv.dispatcher.Policy().ModeUnknown:
		refused = c.awaitMode(args)
	}
	if refused != nil {
		return dispatch.Request{}, refused
	}
	return c.client.Admit(args)
}

// sentinelLacks returns the reply to a command that only the Redis port has, or nil.
func sentinelLacks(args [][]byte) *command.Reply {
	spec, ok := command.Find(args[0])
	if !ok {
		return nil // Admit refuses it
	}
	subs, has := sentinelCommands[spec.Name]
	if !has {
		return new(command.UnknownCommand(args))
	}
	isAsked := func(sub string) bool { return command.IsWord(args[1], strings.ToUpper(sub)) }
	if subs != nil && len(args) > 1 && !slices.ContainsFunc(subs, isAsked) {
		return new(command.UnknownSubcommand(spec.Name, args[1]))
	}
	return nil
}

// identity returns the fields of HELLO that say what kind of server this is.
func (c *session) identity() []command.Reply {
	if c.sentinel {
		return []command.Reply{command.BulkString("mode"), command.BulkString("sentinel")}
	}
	return []command.Reply{
		command.BulkString("mode"), command.BulkString("standalone"),
		command.BulkString("role"), command.BulkString(c.srv.role()),
	}
}
