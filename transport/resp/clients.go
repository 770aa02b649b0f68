package resp

import (
	"math"
	"slices"
	"strings"
	"time"

	"github.com/raftcask/raftcask/command"
)

// This file has the commands with which a client sees and controls connections to this node: CLIENT
// LIST, KILL and REPLY.

// clientFilter reports whether a connection matches.
type clientFilter func(*session) bool

// clientsOfType returns the filter for the argument after TYPE. No client is a master or a replica,
// because the nodes use another port.
func clientsOfType(t []byte) (clientFilter, *command.Reply) {
	switch {
	case command.IsWord(t, "NORMAL"):
		return func(other *session) bool { return !other.listener.State().Subscribed() }, nil
	case command.IsWord(t, "PUBSUB"):
		return func(other *session) bool { return other.listener.State().Subscribed() }, nil
	case command.IsWord(t, "MASTER"), command.IsWord(t, "REPLICA"), command.IsWord(t, "SLAVE"):
		return func(*session) bool { return false }, nil
	}
	return nil, new(command.Err("ERR Unknown client type '" + string(t[:min(len(t), 128)]) + "'"))
}

// clientList answers CLIENT LIST [TYPE type | ID id …].
func (s *Server) clientList(c *session, args [][]byte) command.Reply {
	keep := clientFilter(func(*session) bool { return true })
	switch {
	case len(args) == 0:
	case len(args) == 2 && command.IsWord(args[0], "TYPE"):
		ofType, bad := clientsOfType(args[1])
		if bad != nil {
			return *bad
		}
		keep = ofType
	case len(args) >= 2 && command.IsWord(args[0], "ID"):
		ids := map[int64]bool{}
		for _, arg := range args[1:] {
			id, ok := command.ParseInt(arg)
			if !ok {
				return command.Err("ERR Invalid client ID")
			}
			ids[id] = true
		}
		keep = func(other *session) bool { return ids[other.id] }
	default:
		return errSyntax
	}
	var list strings.Builder
	now := time.Now()
	for _, other := range s.list() {
		if !keep(other) {
			continue
		}
		list.WriteString(other.describe(now, math.MaxInt))
		if c.weigh(list.Cap()); c.quit {
			return command.Err("ERR the list takes more memory than --client-memory allows")
		}
	}
	return command.Verbatim(list.String())
}

// clientKill answers CLIENT KILL address, and CLIENT KILL filter value [filter value ...].
func (s *Server) clientKill(c *session, args [][]byte) command.Reply {
	if len(args) == 1 {
		if s.kill(c, []clientFilter{byAddress(args[0])}) == 0 {
			return command.Err("ERR No such client")
		}
		return command.OK()
	}
	filters, bad := killFilters(c, args)
	if bad != nil {
		return *bad
	}
	return command.Int(s.kill(c, filters))
}

func byAddress(addr []byte) clientFilter {
	return func(other *session) bool { return other.conn.RemoteAddr().String() == string(addr) }
}

func killFilters(c *session, args [][]byte) (filters []clientFilter, bad *command.Reply) {
	skipMe := true
	for ; len(args) >= 2; args = args[2:] {
		value := args[1]
		number, isNumber := command.ParseInt(value)
		filter := clientFilter(func(*session) bool { return true })
		switch option := args[0]; {
		case command.IsWord(option, "ID"):
			if !isNumber || number < 1 {
				return nil, new(command.Err("ERR client-id should be greater than 0"))
			}
			filter = func(other *session) bool { return other.id == number }
		case command.IsWord(option, "TYPE"):
			if filter, bad = clientsOfType(value); bad != nil {
				return nil, bad
			}
		case command.IsWord(option, "USER"):
			if exists, _ := c.client.HasUser(string(value)); !exists {
				return nil, new(command.Err("ERR No such user '" + string(value[:min(len(value), 128)]) + "'"))
			}
			filter = func(other *session) bool { return other.profile.get().user == string(value) }
		case command.IsWord(option, "ADDR"):
			filter = byAddress(value)
		case command.IsWord(option, "LADDR"):
			filter = func(other *session) bool { return other.conn.LocalAddr().String() == string(value) }
		case command.IsWord(option, "MAXAGE"):
			if !isNumber || number < 1 {
				return nil, new(command.Err("ERR maxage is not an integer or out of range"))
			}
			filter = func(other *session) bool { return int64(time.Since(other.created)/time.Second) >= number }
		case command.IsWord(option, "SKIPME") && (command.IsWord(value, "YES") || command.IsWord(value, "NO")):
			skipMe = command.IsWord(value, "YES")
		default:
			return nil, &errSyntax
		}
		filters = append(filters, filter)
	}
	if len(args) > 0 {
		return nil, &errSyntax
	}
	return append(filters, func(other *session) bool { return other != c || !skipMe }), nil
}

// kill closes the connections that match all filters, and counts them. If the client that sent
// CLIENT KILL closes its own connection, it still gets the reply.
func (s *Server) kill(c *session, filters []clientFilter) (n int64) {
	for _, other := range s.list() {
		switch {
		case slices.ContainsFunc(filters, func(f clientFilter) bool { return !f(other) }):
			continue
		case other == c:
			c.quit = true
		default:
			other.client.CutOff()
		}
		n++
	}
	return n
}

// clientReply answers CLIENT REPLY ON|OFF|SKIP.
func (c *session) clientReply(mode []byte) command.Reply {
	on, off, skip := command.IsWord(mode, "ON"), command.IsWord(mode, "OFF"), command.IsWord(mode, "SKIP")
	if !on && !off && !skip {
		return errSyntax
	}
	c.settle() // the old mode applies to the commands before this one
	switch {
	case on:
		c.mute, c.skip = false, 0
	case off:
		c.mute = true
	default:
		c.skip = 2 // the reply to this command, and the next reply
	}
	return command.OK()
}

// say sends a reply, unless the client wants none. The confirmation of a subscription is always sent.
func (c *session) say(r *command.Reply) {
	c.client.Replied(r)
	if !c.mute && c.skip == 0 || r.Kind() == command.KindPush {
		c.out.Reply(r, c.proto)
	}
	c.skip = max(c.skip-1, 0)
}
