package bulk

// This file keeps an imported user from doing, with raftcask's own commands, what Redis has denied.
// Those commands are in Redis's categories, and the HTTP port and etcd's port run them too.

import (
	"slices"
	"strings"
	"sync"

	"github.com/raftcask/raftcask/internal/command/acl"
)

// counterpart says when a user loses some commands that do the work of Redis's commands.
type counterpart struct {
	ours  string
	needs string // the user must be allowed all of these
	like  string // and none of these may be denied by its name
}

const (
	likeCopying  = "sync psync save bgsave bgrewriteaof"
	likeSteering = "shutdown replicaof slaveof failover cluster cluster|failover cluster|forget cluster|meet cluster|reset cluster|replicate config|set"
)

// counterparts lacks the other subcommands of RAFTCASK in @administration, which are likeSteering.
var counterparts = []counterpart{
	{"getrev consul|get", "get", "mget"},
	{"range consul|read", "scan get", "keys mget"},
	{"changes", "scan get", "keys mget monitor subscribe psubscribe"},
	{"raftcask|queues cluster|getkeysinslot", "scan", "keys"},
	{"consul|write", "get set del", "unlink"},
	{"delprefix", "scan del", "keys unlink flushdb flushall"},
	{"consul|prune", "scan get set del", "keys mget unlink flushdb flushall"},
	{"lease|grant lease|revoke consul|grant", "pexpire", "expire del unlink"},
	{"delex delifeq", "", "del"},
	{"msetex", "", "set mset"},
	{"hsetex", "", "hset"},
	{"hgetex hgetdel", "", "hget"},
	{"hgetdel", "", "hdel"},
	{"xdelex xackdel", "", "xdel"},
	{"etcd|auth", "acl|setuser acl|deluser", ""},
	{"raftcask|status raftcask|members raftcask|overview", "", "info"},
	{"raftcask|profile raftcask|digest raftcask|trace", "", "debug monitor"},
	{"raftcask|backup raftcask|backup-read raftcask|backup-follow raftcask|backup-log raftcask|backup-done", "scan get", "keys dump " + likeCopying},
}

// detours returns the commands that would let a user do what the rules deny, and that no rule
// allows by name. The rules must be those of ACL LIST.
func detours(user string, rules []string) (names []string) {
	all := slices.Clone(counterparts)
	for _, name := range commandsIn()["@administration"] {
		listed := slices.ContainsFunc(counterparts, func(c counterpart) bool { return slices.Contains(strings.Fields(c.ours), name) })
		if strings.HasPrefix(name, "raftcask|") && !listed {
			all = append(all, counterpart{ours: name, like: likeSteering})
		}
	}
	denied := func(name string) bool { return decidingRule(rules, name)[0] == '-' }
	deniedByName := func(name string) bool { return denied(name) && decidingRule(rules, name)[1] != '@' }
	for _, c := range all {
		if !slices.ContainsFunc(strings.Fields(c.needs), denied) && !slices.ContainsFunc(strings.Fields(c.like), deniedByName) {
			continue
		}
		for name := range strings.FieldsSeq(c.ours) {
			explicit := name == "etcd|auth" && user != acl.Default // no category allows it to such a user
			if strings.HasPrefix(decidingRule(rules, name), "+@") && !explicit && !slices.Contains(names, name) {
				names = append(names, name)
			}
		}
	}
	return names
}

// decidingRule returns the last rule that covers a command.
func decidingRule(rules []string, name string) string {
	container, _, _ := strings.Cut(name, "|")
	for _, rule := range slices.Backward(rules) {
		what := rule[1:]
		covers := what == "@all" || what == name || what == container || slices.Contains(commandsIn()[what], name)
		if covers && (rule[0] == '+' || rule[0] == '-') {
			return rule
		}
	}
	return "-@all"
}

// commandsIn has the commands of each category, such as @read.
var commandsIn = sync.OnceValue(func() map[string][]string {
	users, members := acl.New(""), map[string][]string{}
	for category := range users.Describe("cat", make([][]byte, 2)).All() {
		name := "@" + string(category.Bytes())
		for member := range users.Describe("cat", [][]byte{nil, nil, category.Bytes()}).All() {
			members[name] = append(members[name], string(member.Bytes()))
		}
	}
	return members
})
