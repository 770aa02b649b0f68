package cli

import (
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/sys/flagset"
	"github.com/raftcask/raftcask/internal/sys/input"
)

// removing has the commands and flags that remove or replace something. People follow suggestions
// without reading them, so none of these is ever suggested.
var removing = []string{
	"del", "leave", "remove", "replace", "recover", "rotate-secret",
	"--yes", "--force", "--replace", "--overwrite", "--reset-default-user", "del --prefix", "backup --keep",
}

// synonyms has the words of other tools for commands that raftcask has.
var synonyms = map[string]string{
	"put": "set", "ls": "list", "keys": "list", "scan": "list", "snapshot": "backup", "save": "backup",
	"cli": "do", "shell": "do", "start": "serve", "server": "serve", "agent": "serve",
}

// nearestCommand returns the command line that the user probably meant, or "". A subcommand may be
// one level below: "status" is "cluster status".
func nearestCommand(cmd *cobra.Command, word string) string {
	paths := make(map[string]string)
	for _, sub := range cmd.Commands() {
		if sub.Hidden {
			continue
		}
		for _, below := range sub.Commands() {
			paths[below.Name()] = below.CommandPath()
		}
	}
	for _, sub := range cmd.Commands() {
		paths[sub.Name()] = sub.CommandPath()
	}
	word = strings.ToLower(word)
	if path := paths[synonyms[word]]; path != "" {
		return path
	}
	if spec, known := command.Find([]byte(word)); known && paths[word] == "" && paths["do"] != "" {
		if spec.Class == command.Write && spec.Subs == nil { // most writes can remove something
			return paths["do"] + " --help"
		}
		return paths["do"] + " " + strings.ToUpper(word) + " …"
	}
	if near := input.Nearest(word, slices.Sorted(maps.Keys(paths))); !slices.Contains(removing, near) {
		return paths[near]
	}
	return ""
}

// nearestFlag returns the flag that the user probably meant, or "". The flags have the name of their
// command.
func nearestFlag(flags *pflag.FlagSet, name string) string {
	near := flagset.Nearest(flags, name)
	if slices.Contains(removing, "--"+near) || slices.Contains(removing, flags.Name()+" --"+near) {
		return ""
	}
	return near
}
