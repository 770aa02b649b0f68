// Package cli has what all subcommands of raftcask share: how they run and fail, the flags and
// variables that say how to reach a cluster, and the form of the output.
//
//	var c cli.Connection
//	cmd := c.Command(false, "get KEY", "Print …", "…", func(cmd *cobra.Command, sdk *client.Client, args []string) error {
//		value, err := sdk.Get(cmd.Context(), args[0])
//		…
//	})
//
// An error from Usagef means that the user made a mistake. ErrReported means that the user has
// already seen the reason. Run prints all other errors.
package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/raftcask/raftcask/internal/sys/flagset"
)

// These are the exit codes. Tools depend on them.
const (
	ExitDone   = 0
	ExitFailed = 1
	ExitUsage  = 2
)

// Run executes one command line of the program and returns its exit code.
func Run(ctx context.Context, root *cobra.Command, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	root.SilenceErrors, root.SilenceUsage = true, true
	root.SetFlagErrorFunc(flagError)
	root.SetUsageTemplate(strings.ReplaceAll(root.UsageTemplate(), ".FlagUsages ", ".FlagUsagesWrapped 80 "))
	complete(root)
	root.SetArgs(args)
	root.SetIn(stdin)
	root.SetOut(stdout)
	root.SetErr(stderr)
	err := execute(ctx, root, args)
	if err == nil {
		return ExitDone
	}
	if code, ok := errors.AsType[ExitCode](err); ok {
		return int(code)
	}
	if !errors.Is(err, ErrReported) {
		Say(stderr, "%s", oneLine(err.Error()))
	}
	if IsUsage(err) {
		return ExitUsage
	}
	return ExitFailed
}

func execute(ctx context.Context, root *cobra.Command, args []string) error {
	if cmd, rest, err := root.Find(args); err == nil && !cmd.DisableFlagParsing {
		if err := CheckRepeats(cmd, rest); err != nil {
			return err
		}
	}
	cmd, err := root.ExecuteContextC(ctx)
	if err == nil && helpReplacesArgument(cmd) {
		return Usagef("%s has only shown its help: %s", shortPath(cmd), dashAdvice)
	}
	return err
}

// oneLine puts a message on one line, because logs and scripts read lines.
func oneLine(text string) string {
	return strings.Join(strings.Fields(strings.ReplaceAll(text, "\n", " ")), " ")
}

// Say writes a line about what is happening. It is not for results.
func Say(w io.Writer, format string, args ...any) {
	_, _ = fmt.Fprintf(w, "raftcask: "+format+"\n", args...) // there is no other place to report an error
}

// complete makes each command check its arguments against its Use line. It also lets a shell
// complete the flags that accept only certain words.
func complete(cmd *cobra.Command) {
	if cmd.Args == nil {
		cmd.Args = arguments(strings.Fields(cmd.Use)[1:])
	}
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		flagset.WidenSwitch(f)
		if choices := strings.Split(f.Value.Type(), "|"); len(choices) > 1 {
			// It fails only for a flag that does not exist, or that already has a completion.
			_ = cmd.RegisterFlagCompletionFunc(f.Name, cobra.FixedCompletions(choices, cobra.ShellCompDirectiveNoFileComp))
		}
	})
	for _, sub := range cmd.Commands() {
		complete(sub)
	}
}
