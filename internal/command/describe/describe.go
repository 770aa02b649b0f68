// Package describe answers requests about commands and nodes, not about data: COMMAND from the
// table of package command (describe.go, syntax.go), and INFO, CONFIG and ROLE from what a node
// reports (node.go).
package describe

import (
	"fmt"
	"strings"
	"sync"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/sys/glob"
)

var syntaxError = command.Err("ERR syntax error")

// Commands answers COMMAND, which tells clients what commands there are, and its subcommands. name
// is that of the Spec, such as "command|count".
func Commands(name string, args [][]byte) command.Reply {
	switch name {
	case "command|count":
		return command.Int(int64(len(command.All())))
	case "command|docs":
		return commandDocs(args[2:])
	case "command|getkeys", "command|getkeysandflags":
		return commandGetKeys(args[2:], name == "command|getkeysandflags")
	case "command|info":
		return commandInfo(args[2:])
	case "command|list":
		return commandList(args[2:])
	}
	return commandInfo(nil)
}

// description is what COMMAND INFO and COMMAND DOCS say about a command or subcommand.
type description struct {
	spec             *command.Spec
	name, info, docs command.Reply
}

// catalog has all descriptions. All replies share them, so a reply needs no memory for them.
type catalog struct {
	all              []*description // with the subcommands
	byName           map[string]*description
	allInfo, allDocs command.Reply
}

var described = sync.OnceValue(func() *catalog {
	c := &catalog{byName: map[string]*description{}}
	infos, docs := c.add(command.All())
	c.allInfo, c.allDocs = command.Array(infos...), command.Map(docs...)
	return c
})

// add describes commands and their subcommands. In docs, names and descriptions alternate.
func (c *catalog) add(specs []*command.Spec) (infos, docs []command.Reply) {
	for _, s := range specs {
		d := &description{spec: s, name: command.BulkString(s.Name)}
		c.all, c.byName[s.Name] = append(c.all, d), d
		subInfos, subDocs := c.add(s.Subs)
		d.info, d.docs = info(s, subInfos), documentation(s, subDocs)
		infos, docs = append(infos, d.info), append(docs, d.name, d.docs)
	}
	return infos, docs
}

// find returns the description of a command such as GET or CONFIG|GET, or nil.
func (c *catalog) find(name []byte) *description {
	if d := c.byName[strings.ToLower(command.Quote(name))]; d != nil && command.IsWord(name, d.spec.Name) {
		return d
	}
	return nil
}

// maxNames limits the names in COMMAND INFO and COMMAND DOCS, because a name of a few bytes gets a
// reply of some kilobytes. Redis has about 400 commands and subcommands.
const maxNames = 1024

var tooManyNames = command.Err(fmt.Sprintf("ERR too many names, the limit is %d; without a name, all commands are described", maxNames))

// commandInfo describes the named commands, or all commands if names is empty. The reply contains
// nil for an unknown name.
func commandInfo(names [][]byte) command.Reply {
	switch {
	case len(names) == 0:
		return described().allInfo
	case len(names) > maxNames:
		return tooManyNames
	}
	out := make([]command.Reply, len(names))
	for i, name := range names {
		out[i] = command.Nil()
		if d := described().find(name); d != nil {
			out[i] = d.info
		}
	}
	return command.Array(out...)
}

// info returns the ten elements with which Redis 7 describes a command. The last three are tips,
// key specifications and subcommands. The first two of these are always empty: clients can find the
// keys without them.
func info(s *command.Spec, subs []command.Reply) command.Reply {
	subcommands := command.Set()
	if subs != nil {
		subcommands = command.Array(subs...)
	}
	return command.Array(
		command.BulkString(s.Name),
		command.Int(int64(s.Arity)),
		simpleSet(s.Flags),
		command.Int(int64(s.FirstKey)), command.Int(int64(s.LastKey)), command.Int(int64(s.Step)),
		simpleSet(s.Categories()),
		command.Set(), command.Set(), subcommands,
	)
}

func simpleSet(words []string) command.Reply {
	out := make([]command.Reply, 0, len(words))
	for _, w := range words {
		out = append(out, command.Simple(w))
	}
	return command.Set(out...)
}

func commandList(args [][]byte) command.Reply {
	keep := func(*command.Spec) bool { return true }
	switch {
	case len(args) == 0:
	case len(args) != 3 || !command.IsWord(args[0], "FILTERBY"):
		return syntaxError
	case command.IsWord(args[1], "MODULE"):
		keep = func(*command.Spec) bool { return false } // there are no modules
	case command.IsWord(args[1], "ACLCAT"):
		category := strings.ToLower(string(args[2]))
		keep = func(s *command.Spec) bool { return s.InCategory(category) }
	case command.IsWord(args[1], "PATTERN"):
		pattern, ok := glob.New([]byte(strings.ToLower(string(args[2]))))
		keep = func(s *command.Spec) bool { return ok && pattern.Match([]byte(s.Name)) }
	default:
		return syntaxError
	}
	var names command.Strings
	for _, d := range described().all {
		if keep(d.spec) {
			names.Add(d.name.Bytes())
		}
	}
	return names.Reply()
}

// commandDocs returns what redis-cli needs for its help and hints. It omits unknown names.
func commandDocs(names [][]byte) command.Reply {
	switch {
	case len(names) == 0:
		return described().allDocs
	case len(names) > maxNames:
		return tooManyNames
	}
	var out []command.Reply
	for _, name := range names {
		if d := described().find(name); d != nil {
			out = append(out, d.name, d.docs)
		}
	}
	return command.Map(out...)
}

func documentation(s *command.Spec, subs []command.Reply) command.Reply {
	arguments, _ := parse(tokenize(s.Syntax))
	fields := []command.Reply{
		command.BulkString("summary"), command.BulkString(s.Summary),
		command.BulkString("since"), command.BulkString(s.Since),
		command.BulkString("group"), command.BulkString(s.Group),
		command.BulkString("arguments"), replies(arguments),
	}
	if subs != nil {
		fields = append(fields, command.BulkString("subcommands"), command.Map(subs...))
	}
	return command.Map(fields...)
}

// maxFlaggedKeys limits COMMAND GETKEYSANDFLAGS, whose reply takes 250 bytes of memory for each
// key.
const maxFlaggedKeys = 1 << 16

// commandGetKeys returns the keys of the command in args. If flags is set, it adds the flags of
// each key.
func commandGetKeys(args [][]byte, flags bool) command.Reply {
	s, ok := command.Find(args[0])
	if ok {
		s, _ = s.Sub(args)
	}
	if s == nil {
		return command.Err("ERR Invalid command specified")
	}
	if !s.HasKeys() {
		return command.Err("ERR The command has no key arguments")
	}
	if !s.AcceptsArgs(len(args)) {
		return command.Err("ERR Invalid number of arguments specified for command")
	}
	if !flags {
		var keys command.Strings
		for i := range s.KeysOf(args) {
			keys.Add(args[i])
		}
		return keys.Reply()
	}
	var out []command.Reply
	sets := map[command.Access]command.Reply{}
	for i, access := range s.KeysOf(args) {
		if len(out) == maxFlaggedKeys {
			return command.Err(fmt.Sprintf("ERR too many keys, the limit is %d", maxFlaggedKeys))
		}
		if _, ok := sets[access]; !ok {
			sets[access] = simpleSet(strings.Fields(access.String()))
		}
		out = append(out, command.Array(command.Bulk(args[i]), sets[access]))
	}
	return command.Array(out...)
}
