package top

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cluster"
)

// noHistory is a time after which RAFTCASK OVERVIEW has no points and no events.
const noHistory = "9223372036854775807"

// listed is the most commands, clients and slow commands that a report has.
const listed = 20

// sample is what one node has answered at one time.
type sample struct {
	at time.Time
	overview
	// role and term are from INFO if the user may run it, because the overview can be seconds old.
	role     cluster.Role
	term     uint64
	commands map[string]calls      // by name; nil without INFO
	clients  map[string]connection // by id; nil without CLIENT LIST
	slow     []slowCommand
	lacks    map[part]string // why a part is missing
}

// overview is a part of the answer to RAFTCASK OVERVIEW.
type overview struct {
	Node    string          `json:"node"`
	Started int64           `json:"started"` // it changes with each start of the node
	Cluster cluster.Members `json:"cluster"`
}

type calls struct{ count, micros uint64 }

type connection struct {
	clientKey
	command  string // the last one
	commands uint64
}

// part is a part of a report that needs a right of its own.
type part string

const (
	partCommands part = "commands"
	partClients  part = "clients"
	partSlow     part = "slow_commands"
)

// requests fill a sample after its overview. name is that of the statistics and of the right.
var requests = [...]struct {
	part part
	name string
	line []string
	read func(*sample, any)
}{
	{partCommands, "info", []string{"INFO", "raft", "commandstats"}, (*sample).readInfo},
	{partClients, "client|list", []string{"CLIENT", "LIST", "COUNTS"}, (*sample).readClients},
	{partSlow, "slowlog|get", []string{"SLOWLOG", "GET", strconv.Itoa(listed)}, (*sample).readSlow},
}

// takeSample asks a node. After an error, the connection is useless.
func takeSample(ctx context.Context, conn *client.Conn) (*sample, error) {
	if err := conn.Send(ctx, "RAFTCASK", "OVERVIEW", noHistory); err != nil {
		return nil, err
	}
	for _, r := range requests {
		if err := conn.Send(ctx, r.line[0], r.line[1:]...); err != nil {
			return nil, err
		}
	}
	reply, err := conn.Receive(ctx)
	if err != nil {
		return nil, err
	}
	s := &sample{at: time.Now(), lacks: map[part]string{}}
	s.overview, err = parseOverview(textOf(reply))
	if err != nil {
		return nil, err
	}
	for _, m := range s.Cluster.Members {
		if m.ID == s.Node && m.Role != cluster.RoleUnreachable {
			s.role, s.term = m.Role, m.Term
		}
	}
	for _, r := range requests {
		reply, err := conn.Receive(ctx)
		refused, isRefusal := errors.AsType[*client.ServerError](err)
		switch {
		case isForbidden(err):
			s.lacks[r.part] = "needs the right +" + r.name
		case isRefusal:
			s.lacks[r.part] = fmt.Sprintf("%s refuses %s: %s", s.Node, strings.Join(r.line, " "), refused.Text)
		case err != nil:
			return nil, err
		default:
			r.read(s, reply)
		}
	}
	return s, nil
}

func parseOverview(text string) (o overview, _ error) {
	if err := json.Unmarshal([]byte(text), &o); err != nil {
		return o, fmt.Errorf("unexpected answer to RAFTCASK OVERVIEW: %w", err)
	}
	return o, nil
}

func isForbidden(err error) bool {
	refused, ok := errors.AsType[*client.ServerError](err)
	return ok && refused.Code() == "NOPERM"
}

func (s *sample) readInfo(reply any) {
	s.commands = map[string]calls{}
	for line := range strings.Lines(textOf(reply)) {
		field, value, _ := strings.Cut(strings.TrimSpace(line), ":")
		switch name, isCommand := strings.CutPrefix(field, "cmdstat_"); {
		case isCommand:
			s.commands[name] = calls{numberOf(valueOf(value, ",", "calls=")), numberOf(valueOf(value, ",", "usec="))}
		case field == "raft_role":
			s.role = cluster.Role(value)
		case field == "raft_term":
			s.term = numberOf(value)
		}
	}
}

func (s *sample) readClients(reply any) {
	s.clients = map[string]connection{}
	for line := range strings.Lines(textOf(reply)) {
		field := func(name string) string { return valueOf(strings.TrimSuffix(line, "\n"), " ", name) }
		key := clientKey{Host: hostOf(field("addr=")), User: field("user="), Name: field("name=")}
		s.clients[field("id=")] = connection{key, field("cmd="), numberOf(field("tot-cmds="))}
	}
}

func (s *sample) readSlow(reply any) {
	entries, _ := reply.([]any)
	for _, entry := range entries {
		fields, _ := entry.([]any)
		if len(fields) < 6 {
			continue
		}
		id, _ := fields[0].(int64)
		seconds, _ := fields[1].(int64)
		micros, _ := fields[2].(int64)
		c := slowCommand{Node: s.Node, ID: id, At: time.Unix(seconds, 0).UTC(), Micros: micros, Addr: textOf(fields[4]), Name: textOf(fields[5])}
		args, _ := fields[3].([]any)
		for _, arg := range args {
			c.Args = append(c.Args, word(textOf(arg)))
		}
		c.newer = len(s.slow)
		s.slow = append(s.slow, c)
	}
}

// valueOf returns the rest of the first field that begins with name.
func valueOf(fields, separator, name string) string {
	for field := range strings.SplitSeq(fields, separator) {
		if value, found := strings.CutPrefix(field, name); found {
			return value
		}
	}
	return ""
}

func numberOf(text string) uint64 {
	n, _ := strconv.ParseUint(text, 10, 64) // a missing field counts as 0
	return n
}

func textOf(reply any) string {
	if b, ok := reply.([]byte); ok {
		return string(b)
	}
	text, _ := reply.(string)
	return text
}

// hostOf returns an address without its port. That of a Unix socket has none.
func hostOf(addr string) string {
	if host, _, err := net.SplitHostPort(addr); err == nil {
		return host
	}
	return addr
}
