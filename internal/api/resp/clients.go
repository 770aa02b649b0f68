package resp

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/raftcask/raftcask/internal/command"
)

// This file has the commands with which a client sees and controls connections: CLIENT LIST, KILL
// and REPLY. The methods of Server get a nil session if another node has passed the command on.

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

// clientList answers CLIENT LIST [TYPE type | ID id … | COUNTS].
func (s *Server) clientList(c *session, spec *command.Spec, line [][]byte) command.Reply {
	keep, elsewhere := clientFilter(func(*session) bool { return true }), s.single()
	describe, nameBytes := (*session).describe, math.MaxInt
	switch args := line[2:]; {
	case len(args) == 0:
	case len(args) == 1 && command.IsWord(args[0], "COUNTS"):
		describe, nameBytes, elsewhere = (*session).describeCounts, listedNameBytes, false
	case len(args) == 2 && command.IsWord(args[0], "TYPE"):
		ofType, bad := clientsOfType(args[1])
		if bad != nil {
			return *bad
		}
		keep = ofType
	case len(args) >= 2 && command.IsWord(args[0], "ID"):
		ids := map[int64]bool{}
		elsewhere = false
		for _, arg := range args[1:] {
			id, ok := command.ParseInt(arg)
			if !ok {
				return command.Err("ERR Invalid client ID")
			}
			ids[id], elsewhere = true, elsewhere || s.session(id) == nil
		}
		keep = func(other *session) bool { return ids[other.id] }
	default:
		return errSyntax
	}
	var list strings.Builder
	add := func(lines string) (fits bool) {
		if list.WriteString(lines); c == nil {
			return list.Len() <= maxPassedList
		}
		c.weigh(list.Cap())
		return !c.quit
	}
	now := time.Now()
	if c == nil {
		nameBytes = maxPassedName
	}
	for _, other := range s.list() {
		if keep(other) && !add(describe(other, now, nameBytes)) {
			return errLongList
		}
	}
	if c != nil && elsewhere {
		replies, _ := c.askOthers(spec, line)
		for _, reply := range replies {
			if !add(reply.Text()) {
				return errLongList
			}
		}
	}
	return command.Verbatim(list.String())
}

// The list for another node must fit into one message. 10,000 clients with the longest names do.
const (
	maxPassedName = 1 << 10
	maxPassedList = 48 << 20
)

var errLongList = command.Err("ERR the list takes more memory than --client-memory allows")

// clientKill answers CLIENT KILL address, and CLIENT KILL filter value [filter value ...].
func (s *Server) clientKill(c *session, spec *command.Spec, line [][]byte) command.Reply {
	args, elsewhere := line[2:], s.single()
	filters := []clientFilter{byAddress(args[0])}
	var target killTarget
	if len(args) > 1 {
		var bad *command.Reply
		if filters, target, bad = killFilters(c, args); bad != nil {
			return *bad
		}
		elsewhere = elsewhere || target.user
		if target.id != 0 {
			elsewhere = s.session(target.id) == nil
		}
	}
	n := s.kill(c, filters)
	if c != nil && elsewhere {
		replies, silent := c.askOthers(spec, line)
		n += sum(replies)
		if target.user && target.id == 0 && len(silent) > 0 { // a count would say that a leaked password is of no use now
			return command.Err(fmt.Sprintf("ERR no answer from %s, where the user may still be logged in: "+
				"repeat the command when all members answer; connections closed elsewhere: %d", strings.Join(silent, ", "), n))
		}
	}
	switch {
	case len(args) > 1:
		return command.Int(n)
	case n == 0:
		return command.Err("ERR No such client")
	}
	return command.OK()
}

func byAddress(addr []byte) clientFilter {
	return func(other *session) bool { return other.conn.RemoteAddr().String() == string(addr) }
}

// killTarget is what the filters of CLIENT KILL say about the nodes that it concerns.
type killTarget struct {
	id   int64 // of one connection, or 0
	user bool  // a filter names a user
}

func killFilters(c *session, args [][]byte) (filters []clientFilter, target killTarget, bad *command.Reply) {
	skipMe := true
	for ; len(args) >= 2; args = args[2:] {
		value := args[1]
		number, isNumber := command.ParseInt(value)
		filter := clientFilter(func(*session) bool { return true })
		switch option := args[0]; {
		case command.IsWord(option, "ID"):
			if !isNumber || number < 1 {
				return nil, target, new(command.Err("ERR client-id should be greater than 0"))
			}
			target.id, filter = number, func(other *session) bool { return other.id == number }
		case command.IsWord(option, "TYPE"):
			if filter, bad = clientsOfType(value); bad != nil {
				return nil, target, bad
			}
		case command.IsWord(option, "USER"):
			if c != nil && !c.knowsUser(string(value)) {
				return nil, target, new(command.Err("ERR No such user '" + string(value[:min(len(value), 128)]) + "'"))
			}
			target.user = true
			filter = func(other *session) bool { return other.profile.get().user == string(value) }
		case command.IsWord(option, "ADDR"):
			filter = byAddress(value)
		case command.IsWord(option, "LADDR"):
			filter = func(other *session) bool { return other.conn.LocalAddr().String() == string(value) }
		case command.IsWord(option, "MAXAGE"):
			if !isNumber || number < 1 {
				return nil, target, new(command.Err("ERR maxage is not an integer or out of range"))
			}
			filter = func(other *session) bool { return int64(time.Since(other.created)/time.Second) >= number }
		case command.IsWord(option, "SKIPME") && (command.IsWord(value, "YES") || command.IsWord(value, "NO")):
			skipMe = command.IsWord(value, "YES")
		default:
			return nil, target, &errSyntax
		}
		filters = append(filters, filter)
	}
	if len(args) > 0 {
		return nil, target, &errSyntax
	}
	return append(filters, func(other *session) bool { return other != c || !skipMe }), target, nil
}

func (c *session) knowsUser(name string) bool {
	exists, _ := c.client.HasUser(name)
	return exists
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
