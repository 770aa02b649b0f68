package acl

import (
	_ "embed"
	"errors"
	"slices"
	"strings"
	"sync"

	"github.com/raftcask/raftcask/internal/command"
)

// rule allows or denies a command ("get"), one of its subcommands ("config|get") or a category
// ("@read"). It may also allow a command with one first argument only ("select|0").
type rule struct {
	allow bool
	what  string
}

func (r rule) String() string {
	if r.allow {
		return "+" + r.what
	}
	return "-" + r.what
}

// categories has all categories of Redis, even those without any command here, and one more:
// administration.
var categories = strings.Fields("keyspace read write set sortedset list hash string bitmap hyperloglog geo stream pubsub admin fast slow " +
	"blocking dangerous connection transaction scripting administration")

// lackingText has commands and subcommands of Redis that the table may lack. Rules may name them,
// so that the users of a Redis server can be copied. Such a rule takes effect once the table has
// the command.
//
//go:embed lacking.txt
var lackingText string

// lacking tells for each name in lackingText whether it has subcommands.
var lacking = sync.OnceValue(func() map[string]bool {
	names := map[string]bool{}
	for name := range strings.FieldsSeq(lackingText) { // a command stands before its subcommands
		names[name] = false
		container, _, isSub := strings.Cut(name, "|")
		if _, ok := names[container]; ok && isSub {
			names[container] = true
		}
	}
	return names
})

// lookUp reports whether a rule may name a command or subcommand, and whether that has subcommands.
func lookUp(what string) (known, hasSubs bool) {
	name, _, isSub := strings.Cut(what, "|")
	if spec, ok := command.Find([]byte(name)); ok {
		if !isSub {
			return true, spec.Subs != nil
		}
		if slices.ContainsFunc(spec.Subs, func(sub *command.Spec) bool { return sub.Name == what }) {
			return true, false
		}
	}
	hasSubs, known = lacking()[what]
	return known, hasSubs
}

// firstText has the commands and subcommands of the first release with users. It never changes.
//
//go:embed first.txt
var firstText string

var firstNames = sync.OnceValue(func() []string { return strings.Fields(firstText) })

// isNew reports whether the first release with users would refuse the rule.
func (r rule) isNew() bool {
	_, known := slices.BinarySearch(firstNames(), r.what)
	return !known && r.what[0] != '@'
}

// NeedsLevel returns the command that a word of ACL SETUSER names, if nodes below the feature level of
// that command do not know the name. Such a node would switch the user off. Otherwise it returns nil.
func NeedsLevel(word string) *command.Spec {
	if !strings.HasPrefix(word, "+") && !strings.HasPrefix(word, "-") {
		return nil
	}
	name, _, _ := strings.Cut(word[1:], "|")
	spec, found := command.Find([]byte(name))
	if !found || spec.Level == 0 {
		return nil
	}
	if _, knownBefore := lacking()[spec.Name]; knownBefore {
		return nil
	}
	return spec
}

var errSubArgument = errors.New("Allowing first-arg of a subcommand is not supported") //nolint:staticcheck // Redis's text

// check returns an error if the rule names nothing that a rule can name.
func (r rule) check() error {
	if category, ok := strings.CutPrefix(r.what, "@"); ok && (category == "all" || slices.Contains(categories, category)) {
		return nil
	}
	if known, _ := lookUp(r.what); known {
		return nil
	}
	bar := strings.LastIndexByte(r.what, '|')
	if bar < 0 || !r.allow {
		return errNoCommand
	}
	switch known, hasSubs := lookUp(r.what[:bar]); {
	case !known:
		return errNoCommand
	case strings.Contains(r.what[:bar], "|"):
		return errSubArgument
	case bar == len(r.what)-1:
		return errSyntax
	case hasSubs:
		return errNoCommand
	}
	return nil
}

// allow adds a rule. It replaces earlier rules about the same thing.
func (u *User) allow(yes bool, what string) error {
	if err := (rule{yes, what}).check(); err != nil {
		return err
	}
	if what == "@all" {
		u.commands = nil
	}
	below := what + "|"
	u.commands = slices.DeleteFunc(u.commands, func(r rule) bool { return r.what == what || strings.HasPrefix(r.what, below) })
	u.commands = append(u.commands, rule{yes, what})
	u.allowed = nil
	return nil
}

// compile decides about each command that has no subcommands. It does so when the user first runs a
// command, because every node reads all users again after each change.
func (u *User) compile() {
	u.allowed = sync.OnceValue(func() map[*command.Spec]bool {
		allowed := make(map[*command.Spec]bool, len(command.All()))
		for _, spec := range command.All() {
			if spec.Subs == nil {
				allowed[spec] = u.decide(spec, nil)
			}
		}
		return allowed
	})
}

// decide applies the last rule that matches a command or subcommand. If args is nil, rules about a
// first argument do not match.
func (u *User) decide(spec *command.Spec, args [][]byte) bool {
	if spec.Is(command.Unrestricted) {
		return true
	}
	container, _, isSub := strings.Cut(spec.Name, "|")
	for _, r := range slices.Backward(u.commands) {
		name, argument, _ := strings.Cut(r.what, "|")
		switch {
		case r.allow && r.what[0] == '@' && spec.Is(command.Explicit) && (r.what != "@all" || u.Name != Default):
		case r.what == "@all", r.what == container, r.what == spec.Name,
			r.what[0] == '@' && spec.InCategory(r.what[1:]),
			name == container && !isSub && spec.Subs == nil && len(args) > 1 && command.IsWord(args[1], argument):
			return r.allow
		}
	}
	return false
}

// members lists the commands of a category, which is given without its @.
func members(category string) []string {
	var names []string
	for _, spec := range command.All() {
		specs := spec.Subs
		if specs == nil {
			specs = []*command.Spec{spec}
		}
		for _, s := range specs {
			if s.InCategory(category) {
				names = append(names, s.Name)
			}
		}
	}
	return names
}
