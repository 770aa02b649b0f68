package serve

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/raftcask/raftcask/internal/server/settings"
)

// helpColumns is the width of the help.
const helpColumns = 80

// printUsage lists the flags by their topics. Those that are no settings come last.
func printUsage(cmd *cobra.Command) error {
	var text strings.Builder
	fmt.Fprintf(&text, "Usage:\n  %s\n", cmd.UseLine())
	listed := map[string]bool{}
	section := func(title string, names []string) {
		flags := pflag.NewFlagSet(title, pflag.ContinueOnError)
		flags.SortFlags = false
		for _, name := range names {
			flags.AddFlag(cmd.Flags().Lookup(name))
			listed[name] = true
		}
		fmt.Fprintf(&text, "\n%s:\n%s", title, flags.FlagUsagesWrapped(helpColumns))
	}
	for _, topic := range settings.Topics() {
		section(topic.Title, topic.Flags)
	}
	var others []string
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if !listed[f.Name] {
			others = append(others, f.Name)
		}
	})
	section("Other flags", others)
	_, err := fmt.Fprint(cmd.OutOrStderr(), text.String())
	return err
}
