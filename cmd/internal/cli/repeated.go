package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/raftcask/raftcask/internal/sys/flagset"
	"github.com/raftcask/raftcask/internal/sys/input"
)

const lastWinsAnnotation = "last-flag-wins"

// LastFlagWins exempts a command from CheckRepeats, and returns it. It is for the commands that run
// nodes, whose wrappers put their own flags first, and let the user's flags override them.
func LastFlagWins(cmd *cobra.Command) *cobra.Command {
	if cmd.Annotations == nil {
		cmd.Annotations = map[string]string{}
	}
	cmd.Annotations[lastWinsAnnotation] = "true"
	return cmd
}

// CheckRepeats refuses a flag that takes one value, and is given different ones.
//
// Run calls it, except for a command that parses its flags itself.
func CheckRepeats(cmd *cobra.Command, args []string) error {
	if cmd.Annotations[lastWinsAnnotation] != "" {
		return nil
	}
	cmd.InitDefaultHelpFlag()
	given := map[*pflag.Flag]string{}
	var refusal error
	// This sets no flag. The real run reports any other mistake.
	_ = cmd.Flags().ParseAll(args, func(f *pflag.Flag, text string) error {
		if earlier, repeated := given[f]; repeated && earlier != text && !addsUp(f) {
			refusal = Usagef("--%s takes one value, but has %s and %s: give it once", f.Name, input.Quote(earlier), input.Quote(text))
		}
		given[f] = text
		return refusal
	})
	return refusal
}

// addsUp reports whether a flag keeps all its values.
func addsUp(f *pflag.Flag) bool {
	_, isSlice := f.Value.(pflag.SliceValue)
	kind := f.Value.Type()
	return isSlice || kind == "stringArray" || kind == "func" || strings.HasSuffix(kind, ",...")
}

// Databases is a list of the numbers of databases, separated by commas or given repeatedly.
func Databases(list *[]int) pflag.Value {
	return flagset.New(list, "int,...", func(text string) ([]int, error) {
		all := slices.Clone(*list)
		for word := range strings.SplitSeq(text, ",") {
			var db int
			if err := flagset.Count(&db, 0, input.Databases-1).Set(word); err != nil {
				return nil, err
			}
			all = append(all, db)
		}
		return all, nil
	}, func(list []int) string { return strings.ReplaceAll(strings.Trim(fmt.Sprint(list), "[]"), " ", ",") })
}
