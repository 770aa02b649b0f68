// Package grammar makes up commands on data from the rows of package command's table, so that the
// simulation forgets none.
//
//	s := grammar.New(rng, grammar.Options{Prefix: "c1/", Size: 100, Groups: grammar.Groups()[:2]})
//	commands := s.Refill() // gives a key about Size members
//	args := s.Next()       // such as ZREMRANGEBYRANK c1/sorted-set0 3 40
//
// A row's Syntax says which arguments there are (syntax.go), and the name of an argument says which
// values it may have (arguments.go). Most commands are valid and meet existing members. No reply
// depends on when a command runs: a time to live is over at once, or lasts for days.
package grammar

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"

	"github.com/raftcask/raftcask/internal/command"
)

// exempt has the commands on data that a Source leaves out, with the reason. The name of a command
// stands for its subcommands too.
var exempt = map[string]string{
	"changes":    "it reads the log, which no model has; the watchers of package workload and the SDK's watch send it",
	"cluster":    "its replies count the keys of all clients",
	"consul":     "it carries the HTTP API, which Consul's client and package workload call",
	"etcd":       "it carries etcd's API, which package ledger checks",
	"eval":       "Script wraps other commands in it",
	"eval_ro":    "Script wraps other commands in it",
	"evalsha":    "all clients share the loaded scripts; the first steps of a run send it",
	"evalsha_ro": "it differs from EVAL_RO as EVALSHA does from EVAL",
	"fcall":      "all clients share the libraries; a program loads and calls a function",
	"fcall_ro":   "it differs from FCALL as EVAL_RO does from EVAL",
	"function":   "all clients share the libraries; a program loads and calls a function",
	"lease":      "its replies depend on the lease clock; the holders of leases send it",
	"once":       "the clients put it around other commands",
	"publish":    "its reply counts other clients; the subscribers check it",
	"script":     "all clients share the loaded scripts; the operator flushes them",
	"spublish":   "it differs from PUBLISH only in its channels",
}

// rows returns the commands on data that are not exempt.
func rows() (list []*command.Spec) {
	for _, top := range command.All() {
		for _, spec := range append([]*command.Spec{top}, top.Subs...) {
			if spec.Class.Data() && spec.Subs == nil && exempt[top.Name] == "" {
				list = append(list, spec)
			}
		}
	}
	return list
}

// takesAnyKey reports whether a command is not meant for one type.
func takesAnyKey(spec *command.Spec) bool { return spec.Group == "generic" || spec.Group == "server" }

// Groups returns the groups of commands that have keys of their own, such as "list".
func Groups() (groups []string) {
	for _, spec := range rows() {
		if !takesAnyKey(spec) && !slices.Contains(groups, spec.Group) {
			groups = append(groups, spec.Group)
		}
	}
	return groups
}

// SomeGroups returns one or two of Groups. A group with more commands comes more often.
func SomeGroups(rng *rand.Rand) []string {
	byCommands := oneOf(rng, slices.DeleteFunc(rows(), takesAnyKey)...).Group
	even := oneOf(rng, Groups()...)
	return slices.Compact(oneOf(rng, []string{byCommands}, []string{even}, []string{byCommands, even}))
}

// Options says which commands a Source makes.
type Options struct {
	Prefix    string   // of all keys and patterns
	Databases []int    // to which keys may be moved or copied
	Groups    []string // some of Groups
	// Size is about how many members a collection has. Strings and bitmaps grow with it.
	Size int
	// Dump returns what DUMP would answer for a key, or "".
	Dump func(key string) string
}

// Source makes up commands. It is not safe for concurrent use.
type Source struct {
	Options
	rng                     *rand.Rand
	typed, generic, flushes []*command.Spec
	// favorites come far more often than the others, so that they meet their own effects. They are
	// the commands that fill the keys, and two random ones.
	favorites []*command.Spec

	times  int // how many times to live were drawn
	newest int // the highest id in any stream
}

var adders = []string{"rpush", "hset", "sadd", "zadd", "geoadd", "pfadd", "xadd", "setbit", "set"}

// New returns a Source.
func New(rng *rand.Rand, o Options) *Source {
	s := &Source{Options: o, rng: rng, newest: o.Size}
	for _, spec := range rows() {
		switch {
		case spec.Administers():
			s.flushes = append(s.flushes, spec)
		case takesAnyKey(spec):
			s.generic = append(s.generic, spec)
		case slices.Contains(o.Groups, spec.Group):
			s.typed = append(s.typed, spec)
		}
	}
	if len(s.typed) > 0 {
		s.favorites = []*command.Spec{oneOf(rng, s.typed...), oneOf(rng, s.typed...)}
	}
	for _, spec := range s.typed {
		if slices.Contains(adders, spec.Name) {
			s.favorites = append(s.favorites, spec, spec)
		}
	}
	return s
}

// Next returns a command that uses only keys with the prefix.
func (s *Source) Next() []string {
	switch n := s.rng.IntN(20); {
	case n == 0:
		return []string{"DEL", s.Key()}
	case n < 5:
		return s.draw(oneOf(s.rng, s.generic...))
	case n < 11:
		return s.draw(oneOf(s.rng, s.favorites...))
	}
	return s.draw(oneOf(s.rng, s.typed...))
}

// Stir returns commands that add to a key or overwrite its members, with random options. After a
// Refill they meet the full size, which other commands soon cut down.
func (s *Source) Stir(key string) (commands [][]string) {
	for _, spec := range s.typed {
		if !slices.Contains(adders, spec.Name) || !strings.HasPrefix(key, s.Prefix+spec.Group) {
			continue
		}
		for range s.rng.IntN(8) {
			args := s.draw(spec)
			args[1] = key
			commands = append(commands, args)
		}
	}
	return commands
}

// Flush returns a command that deletes the keys of a database, or of all.
func (s *Source) Flush() []string { return s.draw(oneOf(s.rng, s.flushes...)) }

// draw returns a command that a node would take into a transaction.
func (s *Source) draw(spec *command.Spec) []string {
	for {
		d := s.newDraft(spec)
		d.expand(parse(spec.Syntax))
		if d.fits() && spec.AcceptsArgs(len(d.args)) && command.Check(spec, Bytes(d.args), 0) == nil {
			return d.args
		}
	}
}

// Script returns a script that runs a command. A long one first works for long enough to leave the
// leader's proposer.
func Script(args []string, long bool) []string {
	name, source := "EVAL_RO", "return redis.call(unpack(ARGV))"
	if Row(args).Class == command.Write {
		name = "EVAL"
	}
	if long {
		source = "for _ = 1, 200 do redis.call('EXISTS', 'nothing') end " + source
	}
	return append([]string{name, source, "0"}, args...)
}

// Row returns the row of a command that a Source has made, or that of its subcommand.
func Row(args []string) *command.Spec {
	spec, _ := command.Find([]byte(args[0]))
	spec, _ = spec.Sub(Bytes(args))
	return spec
}

// Bytes returns the arguments as package command takes them.
func Bytes(args []string) [][]byte {
	raw := make([][]byte, len(args))
	for i, arg := range args {
		raw[i] = []byte(arg)
	}
	return raw
}

// Most commands use one of a group's first busyKeys. The others are often missing.
const busyKeys, groupKeys = 2, 5

// lexKeys stands for a group in the names of sorted sets whose members all have the score 0. In
// other sets, a range of members is not defined.
const lexKeys = "lex"

// Key returns a key that commands use.
func (s *Source) Key() string { return s.keyOf(oneOf(s.rng, s.Groups...)) }

func (s *Source) keyOf(group string) string {
	n := s.rng.IntN(busyKeys)
	if s.rng.IntN(4) == 0 {
		n = s.rng.IntN(groupKeys)
	}
	return s.Prefix + group + strconv.Itoa(n)
}

// Keys returns all keys that commands use.
func (s *Source) Keys() (keys []string) {
	for _, group := range append([]string{lexKeys}, s.Groups...) {
		for n := range groupKeys {
			keys = append(keys, s.Prefix+group+strconv.Itoa(n))
		}
	}
	return keys
}

// Refill returns commands that give one key the type of its group, and its full size.
func (s *Source) Refill() [][]string {
	group := oneOf(s.rng, s.Groups...)
	if group == "sorted-set" && s.rng.IntN(4) == 0 {
		group = lexKeys
	}
	d := &draft{Source: s, group: group}
	key := s.Prefix + group + strconv.Itoa(s.rng.IntN(busyKeys))
	return append([][]string{{"DEL", key}}, d.fill(key)...)
}

func (d *draft) fill(key string) [][]string {
	many := func(name string, arguments ...string) [][]string {
		args := []string{name, key}
		for range d.Size {
			for _, argument := range arguments {
				args = append(args, d.value(argument))
			}
		}
		return [][]string{args}
	}
	switch d.group {
	case "list":
		return many("RPUSH", "element")
	case "hash":
		return many("HSET", "field", "element")
	case "set":
		return many("SADD", "member")
	case "sorted-set", lexKeys:
		return many("ZADD", "score", "member")
	case "geo":
		return many("GEOADD", "longitude", "latitude", "member")
	case "hyperloglog":
		return many("PFADD", "element")
	case "stream":
		const add = "for i = 1, ARGV[1] do redis.call('XADD', KEYS[1], i, 'f', i) end return 1"
		return [][]string{
			{"EVAL", add, "1", key, strconv.Itoa(min(d.Size, 400))}, {"XGROUP", "CREATE", key, "g", "0"},
			{"XREADGROUP", "GROUP", "g", "ann", "COUNT", strconv.Itoa(1 + d.Size/3), "STREAMS", key, ">"},
		}
	}
	return [][]string{{"SET", key, d.value("value")}}
}

func oneOf[T any](rng *rand.Rand, choices ...T) T { return choices[rng.IntN(len(choices))] }

// draft is a command while it is made up.
type draft struct {
	*Source
	name    string // of the row
	group   string // of its keys
	repeats int    // of each list, so that weights fit keys, and ids fit streams
	args    []string

	onStream bool // the row is one of the streams

	counter int    // the index of the argument that counts, such as numkeys; 0 if there is none
	counted string // the name of what it counts
	count   int
}

func (s *Source) newDraft(spec *command.Spec) *draft {
	d := &draft{
		Source: s, name: spec.Name, group: spec.Group, repeats: oneOf(s.rng, 0, 0, 1, 2),
		args: strings.Split(strings.ToUpper(spec.Name), "|"), onStream: spec.Group == "stream",
	}
	if slices.Contains(adders, spec.Name) && s.rng.IntN(2) == 0 { // its members then share nodes of a tree
		d.repeats = s.rng.IntN(min(s.Size, 100))
	}
	switch {
	case takesAnyKey(spec):
		d.group = oneOf(s.rng, s.Groups...)
	case strings.Contains(spec.Name, "lex"), strings.Contains(spec.Syntax, "BYLEX") && s.rng.IntN(4) == 0:
		d.group = lexKeys
	}
	return d
}

// fits reports whether the command has no option that makes its reply unpredictable.
func (d *draft) fits() bool {
	has := func(option string) bool { return slices.Contains(d.args, option) }
	switch d.name {
	case "set":
		return !has("LEASE")
	case "xadd": // after such an id, the stream refuses all that are made up
		return !has("*") || d.rng.IntN(10) == 0
	case "xreadgroup": // a wait that ends in an outage may or may not have made its consumer
		return !has("BLOCK")
	case "zrange", "zrangestore":
		return has("BYLEX") == (d.group == lexKeys)
	}
	return true
}
