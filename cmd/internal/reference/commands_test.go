package reference

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/internal/api/resp"
	"github.com/raftcask/raftcask/internal/command"
)

// groups has the page's sections, and the values of Spec.Group in each.
var groups = []struct{ title, names string }{
	{"Strings", "string"}, {"Lists", "list"}, {"Hashes", "hash"}, {"Sets", "set"}, {"Sorted sets", "sorted-set"},
	{"Geo", "geo"}, {"Streams", "stream"}, {"Keys", "generic"}, {"Bits", "bitmap"}, {"HyperLogLog", "hyperloglog"},
	{"Transactions", "transactions"},
	{"Scripts", "scripting"}, {"Connections", "connection"}, {"Server", "server"},
	{"Pub/Sub messages", "pubsub"}, {"Finding the nodes", "cluster sentinel"},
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

// ofSentinel has the subcommands that only a Sentinel lists, and that no node has.
const ofSentinel = "sentinel|config sentinel|debug sentinel|failover sentinel|flushconfig sentinel|info-cache sentinel|is-master-down-by-addr " +
	"sentinel|monitor sentinel|pending-scripts sentinel|remove sentinel|reset sentinel|set sentinel|simulate-failure"

// exists reports whether the table has a command or a subcommand.
func exists(name string) bool {
	container, _, isSub := strings.Cut(name, "|")
	s, found := command.Find([]byte(container))
	return found && (!isSub || slices.ContainsFunc(s.Subs, func(sub *command.Spec) bool { return sub.Name == name }))
}

// absentCommands returns the list of absent commands. It fails unless each command of Redis 7.4
// either exists or is refused with a reason.
func absentCommands() (string, error) {
	golden, err := os.ReadFile(root + "/internal/command/testdata/redis.golden")
	redis := strings.Fields(sinceRecorded + " " + ofSentinel)
	for line := range strings.Lines(string(golden)) {
		redis = append(redis, strings.Fields(line)[0])
	}
	slices.Sort(redis)
	var reasons []string
	names := map[string][]string{} // by reason
	for _, name := range slices.DeleteFunc(slices.Compact(redis), exists) {
		container, sub, isSub := strings.Cut(name, "|")
		refusal := command.UnknownCommand([][]byte{[]byte(container)})
		if exists(container) {
			refusal = command.UnknownSubcommand(container, []byte(sub))
		} else if isSub {
			continue
		}
		reason, ok := strings.CutPrefix(refusal.Text(), "ERR "+spelled(name)+" is not supported: ")
		if !ok || !strings.Contains(reason, "; ") {
			err = errors.Join(err, fmt.Errorf("%s of Redis 7.4 is refused without a reason and an alternative: %s", name, refusal.Text()))
		}
		if names[reason] == nil {
			reasons = append(reasons, reason)
		}
		names[reason] = append(names[reason], spelled(name))
	}
	table := head("Commands", "Why, and what to use instead")
	for _, reason := range reasons {
		table += row(strings.Join(names[reason], ", "), sentence(reason))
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
