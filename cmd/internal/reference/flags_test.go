package reference

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/cmd/internal/program"
	"github.com/raftcask/raftcask/internal/server/settings"
)

// fromMemory has the settings whose defaults depend on the machine.
var fromMemory = []string{"client-memory", "script-memory", "max-memory"}

func serveFlags() *pflag.FlagSet {
	serve, _, _ := program.Commands().Find([]string{"serve"})
	return serve.Flags()
}

func settingsTable() (text string) {
	flags := serveFlags()
	for _, topic := range settings.Topics() {
		text += "\n## " + topic.Title + "\n" + head("Flag and variable", "Default", "Meaning")
		for _, flag := range topic.Flags {
			name, initial, meaning := flagCells(flags.Lookup(flag))
			if slices.Contains(fromMemory, flag) {
				initial = "[follows the memory](#memory)"
			}
			text += row(name+"<br>"+variable(flag), initial, meaning)
		}
	}
	return text
}

func variable(flag string) string {
	return code("RAFTCASK_" + strings.ToUpper(strings.ReplaceAll(flag, "-", "_")))
}

var defaultInHelp = regexp.MustCompile(` \(default:? (.*)\)$`)

// flagCells returns a flag with its argument, its default, and its meaning.
func flagCells(f *pflag.Flag) (name, initial, meaning string) {
	argument, meaning := pflag.UnquoteUsage(f)
	if argument == "int" {
		argument = "number"
	}
	if name = "--" + f.Name; f.Shorthand != "" {
		name = "-" + f.Shorthand + ", " + name
	}
	if match := defaultInHelp.FindStringSubmatch(meaning); match != nil {
		initial, meaning = prose(match[1]), strings.TrimSuffix(meaning, match[0])
	} else if !slices.Contains([]string{"0", "0s", "false", "[]"}, f.DefValue) {
		initial = code(strings.Replace(f.DefValue, "m0s", "m", 1))
	}
	meaning = prose(sentence(meaning))
	if b := bounds(f); b != "" {
		meaning += " Range: " + b + "."
	}
	return code(strings.TrimSpace(name + " " + argument)), initial, meaning
}

// bounds gives a flag a number that is too large, and returns the range that its error names.
func bounds(f *pflag.Flag) string {
	if huge, ok := map[string]string{"int": "2000000000000", "size": "1000TiB"}[f.Value.Type()]; ok {
		if err := f.Value.Set(huge); err != nil {
			_, text, _ := strings.Cut(err.Error(), " from ")
			return readable(text)
		}
	}
	return ""
}

// readable writes 8MiB as 8 MiB, and 10000 as 10,000.
func readable(text string) string {
	return regexp.MustCompile(`\d+[A-Za-z]*`).ReplaceAllStringFunc(text, func(word string) string {
		unit := strings.TrimLeft(word, "0123456789")
		n, _ := strconv.ParseInt(strings.TrimSuffix(word, unit), 10, 64)
		return strings.TrimSpace(commas(n) + " " + unit)
	})
}

func serveDefault(name string) string { return readable(serveFlags().Lookup(name).DefValue) }
func serveBounds(name string) string  { return bounds(serveFlags().Lookup(name)) }

// clientFlags returns the flags that all clients of a cluster have.
func clientFlags() *pflag.FlagSet {
	var cmd cobra.Command
	new(cli.Connection).Register(&cmd, false)
	cmd.Flags().SortFlags = false
	return cmd.Flags()
}

func clientFlagTable() string {
	table := head("Flag and variable", "Default", "Meaning")
	clientFlags().VisitAll(func(f *pflag.Flag) {
		name, initial, meaning := flagCells(f)
		if f.Name != "timeout" { // the only one that has no variable
			name += "<br>" + variable(f.Name)
		}
		table += row(name, initial, meaning)
	})
	return table
}

// runnable lists the commands below parent that do something themselves.
func runnable(parent *cobra.Command) (list []*cobra.Command) {
	for _, cmd := range parent.Commands() {
		if cmd.HasSubCommands() && !cmd.Hidden {
			list = append(list, runnable(cmd)...)
		} else if cmd.IsAvailableCommand() {
			list = append(list, cmd)
		}
	}
	return list
}

func programOverview() string {
	table := head("Command", "What it does")
	for _, cmd := range runnable(program.Commands()) {
		path := cmd.CommandPath()
		table += row("["+code(strings.TrimPrefix(path, "raftcask "))+"](#"+anchor(path)+")", prose(cmd.Short))
	}
	return table
}

func programSections() (text string) {
	for _, cmd := range runnable(program.Commands()) {
		text += "\n## " + cmd.CommandPath() + "\n\n"
		if usage := cmd.UseLine(); strings.TrimSuffix(usage, " [flags]") != cmd.CommandPath() {
			text += "```\n" + usage + "\n```\n\n"
		}
		text += paragraphs(cmp.Or(cmd.Long, cmd.Short+"."))
		if cmd.Example != "" {
			text += paragraphs(cmd.Example)
		}
		if cmd.Name() == "serve" {
			text += "Its flags are the [settings](settings.md).\n"
			continue
		}
		text += ownFlags(cmd)
	}
	return text
}

var sharedName = regexp.MustCompile(`^(db$|identity$|s3-instance-role$|redis-|etcd-(password|tls)-)`)

// sharedFlags returns the flags of import and inspect that other commands have too. The page lists
// them once.
func sharedFlags() *pflag.FlagSet {
	shared := pflag.NewFlagSet("shared", pflag.ContinueOnError)
	for _, name := range []string{"import", "inspect"} {
		cmd, _, _ := program.Commands().Find([]string{name})
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if !f.Hidden && sharedName.MatchString(f.Name) {
				shared.AddFlag(f)
			}
		})
	}
	return shared
}

func sharedFlagTable() string {
	table := head("Flag", "Default", "Meaning")
	sharedFlags().VisitAll(func(f *pflag.Flag) { table += row(flagCells(f)) })
	return table
}

// hasFlag reports whether a set has a flag with the name, the meaning and the default of f.
func hasFlag(set *pflag.FlagSet, f *pflag.Flag) bool {
	s := set.Lookup(f.Name)
	return s != nil && s.Usage == f.Usage && s.DefValue == f.DefValue
}

// ownFlags returns the table of a command's flags, and links to those that it shares with others.
func ownFlags(cmd *cobra.Command) (text string) {
	var common []string
	client, shared, rows := clientFlags(), sharedFlags(), ""
	isClient := cmd.Flags().Lookup("addr") != nil && cmd.Flags().Lookup("user") != nil
	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		switch {
		case f.Hidden || isOutput(f) || isClient && hasFlag(client, f):
		case hasFlag(shared, f):
			common = append(common, "["+code("--"+f.Name)+"](#shared-flags)")
		default:
			rows += row(flagCells(f))
		}
	})
	if rows != "" {
		text = head("Flag", "Default", "Meaning") + rows
	}
	if isOutput(cmd.Flags().Lookup("output")) {
		common = append(common, "[`--output`](#output-and-exit-codes)")
	}
	if isClient {
		common = append(common, "the [connection flags](#reaching-a-cluster)")
	}
	if last := len(common) - 1; last > 0 {
		common = []string{strings.Join(common[:last], ", "), common[last]}
	}
	if common != nil {
		text += "\nIt takes " + strings.Join(common, " and ") + ".\n"
	}
	return text
}

func isOutput(f *pflag.Flag) bool {
	return f != nil && f.Name == "output" && f.Value.Type() == "text|json"
}

// paragraphs turns a help into Markdown. Indented lines keep their layout.
func paragraphs(help string) (text string) {
	for _, part := range regexp.MustCompile(`(?m)(^ .*\n)+|(^\S.*\n)+`).FindAllString(help+"\n", -1) {
		if part[0] == ' ' {
			text += "```\n" + regexp.MustCompile(`(?m)^  `).ReplaceAllString(part, "") + "```\n\n"
		} else {
			text += prose(strings.Join(strings.Fields(part), " ")) + "\n\n"
		}
	}
	return text
}
