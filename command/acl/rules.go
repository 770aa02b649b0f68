package acl

import (
	"slices"
	"strings"

	"github.com/raftcask/raftcask/command"
)

// rule allows or denies a command ("get"), one of its subcommands ("config|get") or a category
// ("@read").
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

// administration has the commands that manage the cluster, its users or its settings, or delete
// everything. Redis has no category for them: @admin lacks FLUSHALL, and @dangerous includes KEYS
// and INFO.
var administration = strings.Fields("acl|deluser acl|setuser config|resetstat config|set flushall flushdb " +
	"raftcask|digest raftcask|init raftcask|leave raftcask|members raftcask|remove raftcask|replace raftcask|rotate-secret raftcask|status raftcask|transfer")

// allow adds a rule. It replaces earlier rules about the same thing.
func (u *User) allow(yes bool, what string) error {
	name, _, hasSub := strings.Cut(what, "|")
	category, isCategory := strings.CutPrefix(what, "@")
	switch spec, known := command.Find([]byte(name)); {
	case what == "@all":
		u.commands = nil
	case isCategory && !slices.Contains(categories, category),
		!isCategory && (!known || spec.Name != name),
		hasSub && !slices.ContainsFunc(spec.Subs, func(sub *command.Spec) bool { return sub.Name == what }):
		return errNoCommand
	}
	u.commands = slices.DeleteFunc(u.commands, func(r rule) bool { return r.what == what || strings.HasPrefix(r.what, what+"|") })
	u.commands = append(u.commands, rule{yes, what})
	u.allowed = nil
	return nil
}

// compile decides in advance about each command that has no subcommands.
func (u *User) compile() {
	u.allowed = make(map[*command.Spec]bool, len(command.All()))
	for _, spec := range command.All() {
		if spec.Subs == nil {
			u.allowed[spec] = u.decide(spec)
		}
	}
}

// decide applies the last rule that matches a command or subcommand.
func (u *User) decide(spec *command.Spec) bool {
	if slices.Contains(spec.Flags, "no_auth") || spec.Name == "client|capa" { // CLIENT CAPA only changes how the node replies
		return true
	}
	container, _, _ := strings.Cut(spec.Name, "|")
	groups := groupsOf(spec)
	for _, r := range slices.Backward(u.commands) {
		if r.what == "@all" || r.what == container || r.what == spec.Name || slices.Contains(groups, r.what) {
			return r.allow
		}
	}
	return false
}

// groupsOf returns the categories of a command or subcommand, each with its @.
func groupsOf(spec *command.Spec) []string {
	groups := spec.Categories()
	if slices.Contains(administration, spec.Name) {
		groups = append(groups, "@administration")
	}
	return groups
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
			if slices.Contains(groupsOf(s), "@"+category) {
				names = append(names, s.Name)
			}
		}
	}
	return names
}
