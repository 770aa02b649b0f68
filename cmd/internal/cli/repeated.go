package cli

import (
	"bytes"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/raftcask/raftcask/internal/sys/flagset"
	"github.com/raftcask/raftcask/internal/sys/input"
	"github.com/raftcask/raftcask/internal/sys/logging"
)

// WarnOfRepeats prints a warning for each flag that takes one value, and is given several. The last
// value wins, because wrapper scripts rely on that.
//
// Run calls it, except for a command that parses its flags itself.
func WarnOfRepeats(cmd *cobra.Command, args []string) {
	cmd.InitDefaultHelpFlag()
	given := map[*pflag.Flag][]string{}
	err := cmd.Flags().ParseAll(args, func(f *pflag.Flag, text string) error { // it sets no flag
		given[f] = append(given[f], text)
		return nil
	})
	if err != nil {
		return // the real run reports it
	}
	var warnings bytes.Buffer
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if values := slices.Compact(given[f]); len(values) > 1 && !addsUp(f) {
			Say(&warnings, "warning: --%s takes one value, so only the last one counts: %s", f.Name, input.Quote(values[len(values)-1]))
			if f.Value.Type() == flagset.AddressesKind {
				Say(&warnings, "to listen on several addresses, separate them by commas")
			}
		}
	})
	if warnings.Len() == 0 {
		return
	}
	// A node must start even if its stderr is a pipe that is full or closed (see Daemon).
	broken := make(chan os.Signal, 1)
	signal.Notify(broken, syscall.SIGPIPE)
	defer signal.Stop(broken)
	stderr := logging.NewQueue(cmd.ErrOrStderr())
	_, _ = warnings.WriteTo(stderr) // a queue never fails
	stderr.Flush(lastWords)
}

// addsUp reports whether a flag keeps all its values.
func addsUp(f *pflag.Flag) bool {
	_, isSlice := f.Value.(pflag.SliceValue)
	return isSlice || strings.HasSuffix(f.Value.Type(), ",...")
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
