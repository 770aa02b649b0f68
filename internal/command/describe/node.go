package describe

// The node itself answers the commands of class Server. These functions read the arguments and lay
// out the replies, so that the node only provides facts.

import (
	"slices"
	"strconv"
	"strings"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/sys/glob"
)

// Param is one setting that CONFIG GET shows, or one line of INFO.
type Param struct {
	Name, Value string
	// Set checks a new value. It returns a function that applies the value, or a text that says
	// what is wrong with it. Set is nil if the setting cannot change while the node runs.
	Set func(value string) (apply func(), bad string)
}

// Config answers CONFIG. GET shows the params that match one of the patterns. SET changes all that
// it names, or none.
func Config(args [][]byte, params []Param, resetStats func()) command.Reply {
	switch {
	case command.IsWord(args[1], "GET"):
		return configGet(args[2:], params)
	case command.IsWord(args[1], "RESETSTAT"):
		resetStats()
		return command.OK()
	case len(args)%2 != 0:
		return syntaxError
	}
	return configSet(args[2:], params)
}

func configGet(patterns [][]byte, params []Param) command.Reply {
	var out []command.Reply
	for _, p := range params {
		for _, pattern := range patterns {
			if glob.Match([]byte(strings.ToLower(string(pattern))), []byte(p.Name)) {
				out = append(out, command.BulkString(p.Name), command.BulkString(p.Value))
				break
			}
		}
	}
	return command.Map(out...)
}

// configSet changes all of the settings or none.
func configSet(pairs [][]byte, params []Param) command.Reply {
	var changes []func()
	named := make([]bool, len(params))
	for i := 0; i < len(pairs); i += 2 {
		name := command.Quote(pairs[i])
		known := slices.IndexFunc(params, func(p Param) bool { return strings.EqualFold(p.Name, string(pairs[i])) })
		if known < 0 {
			return command.Err("ERR Unknown option or number of arguments for CONFIG SET - '" + name + "'")
		}
		apply, bad := func() {}, "can't set immutable config"
		if set := params[known].Set; set != nil {
			apply, bad = set(string(pairs[i+1]))
		}
		if named[known] {
			bad = "duplicate parameter"
		}
		named[known] = true
		if bad != "" {
			return command.Err("ERR CONFIG SET failed (possibly related to argument '" + name + "') - " + bad)
		}
		changes = append(changes, apply)
	}
	for _, apply := range changes {
		apply()
	}
	return command.OK()
}

// Section is one part of INFO: a title, and the lines under it.
type Section struct {
	Title    string         // such as "Server"; clients ask for it in lower case
	Lines    func() []Param // is called only if the section is asked for
	OnDemand bool           // not shown by default
}

// Info answers INFO with the requested sections. "all" and "everything" mean all of them.
func Info(args [][]byte, sections []Section) command.Reply {
	var b []byte
	for _, s := range sections {
		if !s.Wanted(args[1:]) {
			continue
		}
		if len(b) > 0 {
			b = append(b, "\r\n"...)
		}
		b = append(append(append(b, "# "...), s.Title...), "\r\n"...)
		for _, line := range s.Lines() {
			b = append(append(b, line.Name...), ':')
			b = append(append(b, line.Value...), "\r\n"...)
		}
	}
	return command.Verbatim(string(b))
}

// Wanted reports whether INFO with these arguments includes the section.
func (s Section) Wanted(names [][]byte) bool {
	for _, name := range names {
		if len(name) == len(s.Title) && strings.EqualFold(string(name), s.Title) || command.IsWord(name, "DEFAULT") && !s.OnDemand ||
			command.IsWord(name, "ALL") || command.IsWord(name, "EVERYTHING") {
			return true
		}
	}
	return len(names) == 0 && !s.OnDemand
}

// Replica is one follower in the ROLE of a leader.
type Replica struct {
	Host   string
	Port   int
	Offset int64 // the last log index that the replica is known to have
}

// RoleMaster answers ROLE on the leader.
func RoleMaster(offset int64, replicas []Replica) command.Reply {
	list := make([]command.Reply, 0, len(replicas))
	for _, r := range replicas {
		list = append(list, command.Array(command.BulkString(r.Host), command.BulkString(strconv.Itoa(r.Port)), command.BulkString(strconv.FormatInt(r.Offset, 10))))
	}
	return command.Array(command.BulkString("master"), command.Int(offset), command.Array(list...))
}

// RoleReplica answers ROLE on a follower. state is "connected", or "connect" while no leader is
// known.
func RoleReplica(host string, port int, state string, offset int64) command.Reply {
	return command.Array(command.BulkString("slave"), command.BulkString(host), command.Int(int64(port)), command.BulkString(state), command.Int(offset))
}
