package reference

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/raftcask/raftcask/command"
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

// families sorts the commands that raftcask lacks. A command belongs to the first family that has
// its name, its container or one of its ACL categories.
var families = []struct{ title, words string }{
	{"Sorting", "sort sort_ro"}, {"Hashes", "@hash"}, {"Lists", "@list"}, {"Sets", "@set"}, {"Sorted sets", "@sortedset"},
	{"Streams", "@stream xgroup xinfo"}, {"Geo", "@geo"}, {"HyperLogLog", "@hyperloglog"}, {"Pub/Sub", "@pubsub pubsub"},
	{"Swapping databases", "swapdb"}, {"Client-side caching", "client|caching client|getredir client|tracking client|trackinginfo"},
	{"Persistence", "bgrewriteaof bgsave lastsave save acl|load acl|save config|rewrite"},
	{"Replication", "failover psync replconf replicaof slaveof sync"}, {"Sharding", "cluster migrate restore-asking"},
	{"Modules", "module"}, {"Inspection", "debug latency memory object script|debug"}, {"Others", "@fast @slow"},
}

// absentCommands compares the table with the recorded one of Redis.
func absentCommands() (string, error) {
	golden, err := os.ReadFile(root + "/command/testdata/redis.golden")
	absent := make([][]string, len(families))
	for line := range strings.Lines(string(golden)) {
		fields := strings.Split(line, "\t")
		name, words := fields[0], strings.Fields(fields[4])
		container, _, isSub := strings.Cut(name, "|")
		s, found := command.Find([]byte(container))
		if found != isSub || found && slices.ContainsFunc(s.Subs, func(sub *command.Spec) bool { return sub.Name == name }) {
			continue // it exists, or its whole container is listed
		}
		words = append(words, name, container)
		i := slices.IndexFunc(families, func(f struct{ title, words string }) bool {
			return slices.ContainsFunc(strings.Fields(f.words), func(word string) bool { return slices.Contains(words, word) })
		})
		absent[i] = append(absent[i], spelled(name))
	}
	table := head("Family", "Commands")
	for i, names := range absent {
		if names != nil {
			table += row(families[i].title, strings.Join(names, ", "))
		}
	}
	return table, err
}
