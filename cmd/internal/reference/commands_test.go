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

// commandTables returns links to the groups, and a section for each group.
func commandTables() (string, error) {
	var links []string
	body, left, printed := "", len(command.All()), differences{}
	for _, g := range groups {
		var plain, containers string
		for _, s := range command.All() {
			if !slices.Contains(strings.Fields(g.names), s.Group) {
				continue
			}
			left--
			if s.Subs == nil {
				plain += commandRow(s, printed.of(s))
				continue
			}
			containers += "\n### " + spelled(s.Name) + "\n\n" + describe(s, " ", s.Difference) + "\n" + commandHead
			for _, sub := range slices.SortedFunc(slices.Values(s.Subs), func(a, b *command.Spec) int { return cmp.Compare(a.Name, b.Name) }) {
				switch {
				case strings.HasSuffix(sub.Name, "|help"):
				case sub.Difference == s.Difference: // it stands above the table
					containers += commandRow(sub, "")
				default:
					containers += commandRow(sub, printed.of(sub))
				}
			}
		}
		links = append(links, "["+g.title+"](#"+anchor(g.title)+")")
		body += "\n## " + g.title + "\n" + commandHead + plain + containers
	}
	if left != 0 {
		return "", fmt.Errorf("%d commands are in a group that the variable groups lacks", left)
	}
	return strings.Join(links, ", ") + "\n" + body, nil
}

// differences maps the text of a difference from Redis to the first command that has printed it.
type differences map[string]string

// of returns the difference of a command. A long text is printed once, and later rows refer to it.
func (d differences) of(s *command.Spec) string {
	const longWords = 12
	if len(strings.Fields(s.Difference)) < longWords {
		return s.Difference
	}
	if first, ok := d[s.Difference]; ok {
		return "As for " + first + "."
	}
	d[s.Difference] = spelled(s.Name)
	return s.Difference
}

var commandHead = head("Command", "What it does", "ACL categories")

func commandRow(s *command.Spec, difference string) string {
	// The page says once that every command without @fast is @slow.
	categories := slices.DeleteFunc(slices.Clone(s.Categories()), func(c string) bool { return c == "@slow" })
	if s.InCategory("administration") {
		categories = append(categories, "@administration")
	}
	return row(code(strings.TrimSpace(spelled(s.Name)+" "+s.Syntax)), describe(s, "<br>", difference), strings.Join(categories, " "))
}

func describe(s *command.Spec, separator, difference string) string {
	text := prose(s.Summary)
	if difference != "" {
		text += separator + "**Difference:** " + prose(difference)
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
