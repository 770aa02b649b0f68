package reference

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/command"
	"github.com/raftcask/raftcask/transport/resp"
)

// groups has the page's sections, and the values of Spec.Group in each.
var groups = []struct{ title, names string }{
	{"Strings", "string"}, {"Lists", "list"}, {"Hashes", "hash"}, {"Sets", "set"}, {"Sorted sets", "sorted-set"},
	{"Geo", "geo"}, {"Streams", "stream"}, {"Keys", "generic"}, {"Bits", "bitmap"}, {"HyperLogLog", "hyperloglog"},
	{"Transactions", "transactions"},
	{"Scripts", "scripting"}, {"Connections", "connection"}, {"Server", "server"},
	{"Finding the nodes", "cluster sentinel pubsub"},
}

// commandTables returns an index, and a section for each group.
func commandTables() (string, error) {
	index, body, left := head("Group", "Commands"), "", len(command.All())
	for _, g := range groups {
		var names []string
		var plain, containers string
		for _, s := range command.All() {
			if !slices.Contains(strings.Fields(g.names), s.Group) {
				continue
			}
			left--
			if s.Subs == nil {
				names, plain = append(names, spelled(s.Name)), plain+commandRow(s)
				continue
			}
			names = append(names, "["+spelled(s.Name)+"](#"+s.Name+")")
			containers += "\n### " + spelled(s.Name) + "\n\n" + describe(s, " ") + "\n" + commandHead
			for _, sub := range slices.SortedFunc(slices.Values(s.Subs), func(a, b *command.Spec) int { return cmp.Compare(a.Name, b.Name) }) {
				if !strings.HasSuffix(sub.Name, "|help") {
					containers += commandRow(sub)
				}
			}
		}
		index += row("["+g.title+"](#"+anchor(g.title)+")", strings.Join(names, ", "))
		body += "\n## " + g.title + "\n" + commandHead + plain + containers
	}
	if left != 0 {
		return "", fmt.Errorf("%d commands are in a group that the variable groups lacks", left)
	}
	return index + body, nil
}

var commandHead = head("Command", "What it does", "ACL categories")

func commandRow(s *command.Spec) string {
	categories := s.Categories()
	if s.InCategory("administration") {
		categories = append(categories, "@administration")
	}
	return row(code(strings.TrimSpace(spelled(s.Name)+" "+s.Syntax)), describe(s, "<br>"), strings.Join(categories, " "))
}

func describe(s *command.Spec, separator string) string {
	text := prose(s.Summary)
	if s.Level > 0 {
		text += fmt.Sprintf(" Needs [feature level](../upgrade.md) %d.", s.Level)
	}
	if s.Difference != "" {
		text += separator + "**Difference:** " + prose(s.Difference)
	}
	return text
}

// spelled turns client|list into CLIENT LIST.
func spelled(name string) string { return strings.ToUpper(strings.ReplaceAll(name, "|", " ")) }

// sinceRecorded has the commands that Redis 7.2 and 7.4 have added to the recorded table of 7.0.
const sinceRecorded = "client|no-touch client|setinfo cluster|myshardid waitaof " +
	"hexpire hexpireat hexpiretime hpersist hpexpire hpexpireat hpexpiretime hpttl httl"

// absent has the commands of Redis 7.4 that raftcask lacks, with the reason.
var absent = []struct{ names, reason string }{
	{"bgrewriteaof bgsave lastsave save", "Every write is on disk before its reply. For a copy, use [`raftcask backup`](../backup.md)."},
	{"acl|load acl|save config|rewrite", "[Users](../users.md) are replicated, and a node never writes its [settings](settings.md)."},
	{"failover psync replconf replicaof slaveof sync", "Raft replicates; see [Membership](../membership.md)."},
	{"cluster|addslots cluster|addslotsrange cluster|bumpepoch cluster|count-failure-reports cluster|delslots cluster|delslotsrange cluster|failover " +
		"cluster|flushslots cluster|forget cluster|links cluster|meet cluster|replicate cluster|reset cluster|saveconfig cluster|set-config-epoch " +
		"cluster|setslot migrate restore-asking", "There is one shard, so no slot moves."},
	{"swapdb", "Leases, watches and the HTTP API are bound to database 0."},
	{"module", "There are no modules."},
	{"object|freq object|idletime", "Nothing is evicted, so reads leave no trace."},
	{"debug latency|doctor latency|graph lolwut memory|doctor memory|malloc-stats memory|purge memory|stats pfdebug pfselftest script|debug",
		"They show or test the insides of Redis. See [Monitoring](../monitoring.md)."},
	{"shutdown", "A node stops at SIGTERM."},
}

// exists reports whether the table has a command or a subcommand.
func exists(name string) bool {
	container, _, isSub := strings.Cut(name, "|")
	s, found := command.Find([]byte(container))
	return found && (!isSub || slices.ContainsFunc(s.Subs, func(sub *command.Spec) bool { return sub.Name == name }))
}

// absentCommands returns the list of absent commands. It fails unless each command of Redis 7.4
// either exists or is in that list.
func absentCommands() (string, error) {
	golden, err := os.ReadFile(root + "/command/testdata/redis.golden")
	redis := strings.Fields(sinceRecorded)
	for line := range strings.Lines(string(golden)) {
		redis = append(redis, strings.Fields(line)[0])
	}
	table, listed := head("Commands", "Why"), map[string]bool{}
	for _, group := range absent {
		var names []string
		for name := range strings.FieldsSeq(group.names) {
			if exists(name) || !slices.Contains(redis, name) {
				err = errors.Join(err, fmt.Errorf("%s is listed as absent, but it exists, or Redis lacks it too", name))
			}
			listed[name], names = true, append(names, spelled(name))
		}
		table += row(strings.Join(names, ", "), group.reason)
	}
	for _, name := range redis {
		if container, _, _ := strings.Cut(name, "|"); !exists(name) && !listed[name] && !listed[container] {
			err = errors.Join(err, fmt.Errorf("%s of Redis 7.4 is missing, and the variable absent gives no reason", name))
		}
	}
	return table, err
}

func TestEveryCommandOfRedisExistsOrHasAReason(t *testing.T) {
	if _, err := absentCommands(); err != nil {
		t.Error(err)
	}
}

func TestReadmeNamesTheVersionThatInfoNames(t *testing.T) {
	readme, err := os.ReadFile(root + "/README.md")
	if err != nil {
		t.Fatal(err)
	}
	if want := "commands of Redis " + strings.TrimSuffix(resp.Version, ".0"); !strings.Contains(string(readme), want) {
		t.Errorf("README.md does not say %q", want)
	}
}
