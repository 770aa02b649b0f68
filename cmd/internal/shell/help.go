package shell

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/raftcask/raftcask/internal/command"
)

// help describes a command or a group of commands. Without words, it lists the groups.
func help(words []string) string {
	groups := map[string][]*command.Spec{}
	for _, spec := range command.All() {
		group := cmp.Or(spec.Group, "generic")
		groups[group] = append(groups[group], spec)
	}
	var b strings.Builder
	if len(words) == 0 {
		fmt.Fprintf(&b, "help COMMAND  describes a command, such as \"help XADD\"\nhelp @GROUP   lists the commands of a group:\n")
		for _, group := range slices.Sorted(maps.Keys(groups)) {
			fmt.Fprintf(&b, "  @%s\n", group)
		}
		return b.String()
	}
	spec, listed := specOf(words), groups[strings.ToLower(strings.TrimPrefix(words[0], "@"))]
	if spec != nil {
		fmt.Fprintf(&b, "%s\n  %s\n", strings.TrimSpace(title(spec)+" "+spec.Syntax), spec.Summary)
		if spec.Difference != "" {
			fmt.Fprintf(&b, "  %s\n", spec.Difference)
		}
		listed = spec.Subs
	}
	for _, one := range listed {
		fmt.Fprintf(&b, "  %-20s %s\n", title(one), one.Summary)
	}
	return cmp.Or(b.String(), "There is no such command or group.\n")
}

func title(spec *command.Spec) string {
	return strings.ToUpper(strings.ReplaceAll(spec.Name, "|", " "))
}

// lastWord returns the name of a subcommand without that of its command.
func lastWord(spec *command.Spec) string {
	return strings.ToUpper(spec.Name[strings.LastIndex(spec.Name, "|")+1:])
}

// keyword matches an option in the syntax of a command.
var keyword = regexp.MustCompile(`\b[A-Z][A-Z-]+\b`)

// nextWords returns the commands, subcommands or options that may follow words, and begin with begun.
func nextWords(words []string, begun string) (found []string) {
	if len(words) > 0 && strings.EqualFold(words[0], "help") {
		words = words[1:]
	}
	choices := command.All()
	if len(words) > 0 {
		spec := specOf(words)
		if spec == nil {
			return nil
		}
		if choices = spec.Subs; choices == nil {
			found = keyword.FindAllString(spec.Syntax, -1)
		}
	}
	for _, spec := range choices {
		found = append(found, lastWord(spec))
	}
	found = slices.DeleteFunc(found, func(word string) bool { return !strings.HasPrefix(word, strings.ToUpper(begun)) })
	slices.Sort(found)
	if begun != strings.ToUpper(begun) {
		for i := range found {
			found[i] = strings.ToLower(found[i])
		}
	}
	return slices.Compact(found)
}

// completeLine offers words or keys to the line editor, which counts the cursor in runes. The
// function keys returns the names that begin with a text.
func completeLine(line string, cursor int, keys func(begun string) []string) (head string, choices []string, tail string) {
	before := string([]rune(line)[:cursor])
	head = before[:strings.LastIndex(before, " ")+1]
	words, begun := strings.Fields(head), before[len(head):]
	if keyFollows(words) {
		return head, keys(begun), line[len(before):]
	}
	return head, nextWords(words, begun), line[len(before):]
}

// keyFollows reports whether the next argument of a command is a key.
func keyFollows(words []string) bool {
	if len(words) == 0 {
		return false
	}
	spec, at := specOf(words), len(words)
	return spec != nil && spec.FirstKey > 0 && at >= spec.FirstKey && (spec.LastKey < 0 || at <= spec.LastKey) && (at-spec.FirstKey)%max(spec.Step, 1) == 0
}
