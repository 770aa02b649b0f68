package cli

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/raftcask/raftcask/internal/sys/flagset"
	"github.com/raftcask/raftcask/internal/sys/input"
)

// ErrReported is the error of a command that has already told the user what went wrong, for example
// with one line for each of many files.
var ErrReported = errors.New("failed")

// ExitCode is the error of a command that has run another program, and ends with its exit code.
type ExitCode int

func (c ExitCode) Error() string { return fmt.Sprintf("exit code %d", int(c)) }

// Usagef returns an error about a mistake in the command line or the configuration: exit code 2.
func Usagef(format string, args ...any) error { return flagset.Usagef(format, args...) }

// IsUsage reports whether err comes from Usagef.
func IsUsage(err error) bool { return flagset.IsUsage(err) }

// Group turns cmd into a command that only has subcommands.
func Group(cmd *cobra.Command, subs ...*cobra.Command) *cobra.Command {
	cmd.Args = cobra.ArbitraryArgs // cobra's own message for an unknown command has several lines
	cmd.RunE = helpOrUnknown
	cmd.AddCommand(subs...)
	return cmd
}

// helpOrUnknown runs a command that only has subcommands. Without arguments it prints its help.
// Otherwise the argument is an unknown subcommand.
func helpOrUnknown(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return cmd.Help()
	}
	text := fmt.Sprintf("unknown command %s for %q", input.Quote(args[0]), cmd.CommandPath())
	if near := nearestCommand(cmd, args[0]); near != "" {
		return Usagef("%s: did you mean %q?", text, near)
	}
	return Usagef("%s: %s", text, seeHelp(cmd))
}

// arguments returns a check that a command got exactly the named arguments. If the last name ends
// in "...", there may be more arguments. If it is in brackets, the last argument may be missing.
func arguments(names []string) cobra.PositionalArgs {
	text := strings.Join(names, " ")
	open, optional := strings.HasSuffix(text, "..."), strings.HasSuffix(text, "]")
	return func(cmd *cobra.Command, args []string) error {
		if len(args) == len(names) || open && len(args) > len(names) || optional && len(args) == len(names)-1 {
			return nil
		}
		advice := seeHelp(cmd)
		mayBeTakenForFlag := len(args) < len(names) && len(args)+cmd.Flags().NFlag() > 0
		if mayBeTakenForFlag && cmd.ArgsLenAtDash() < 0 {
			advice = dashAdvice + ", or " + advice
		}
		return Usagef("%s takes %s, got %d argument(s): %s", shortPath(cmd), cmp.Or(text, "no arguments"), len(args), advice)
	}
}

// flagError turns pflag's error into a usage error. For an unknown flag it adds the one that the
// user probably meant. It leaves out those of pflag's words that may contain a password.
func flagError(cmd *cobra.Command, err error) error {
	if errors.Is(err, pflag.ErrHelp) {
		return err
	}
	advice, forData := seeHelp(cmd), mayBeData(cmd, err)
	if forData {
		advice = dashAdvice + ", or " + advice
	}
	if invalid, ok := errors.AsType[*pflag.InvalidValueError](err); ok {
		err = fmt.Errorf("invalid argument %s for \"--%s\" flag: %w", input.Quote(invalid.GetValue()), invalid.GetFlag().Name, invalid.Unwrap())
	}
	if _, ok := errors.AsType[*pflag.InvalidSyntaxError](err); ok {
		err = errors.New("bad flag syntax: a flag is --name or --name=value")
	}
	if unknown, ok := errors.AsType[*pflag.NotExistError](err); ok {
		if unknown.GetSpecifiedShortnames() != "" {
			err = fmt.Errorf("unknown shorthand flag: -%s", unknown.GetSpecifiedName())
		}
		if near := nearestFlag(cmd.Flags(), unknown.GetSpecifiedName()); near != "" {
			advice = "did you mean --" + near + "?"
			if forData {
				advice += " If it is data, put -- before it"
			}
		}
	}
	return Usagef("%s: %v: %s", shortPath(cmd), err, advice)
}

const dashAdvice = "put -- before an argument that begins with a minus, after all flags"

func seeHelp(cmd *cobra.Command) string { return fmt.Sprintf("see %q", cmd.CommandPath()+" --help") }

// mayBeData reports whether the word that pflag has refused may be meant as an argument. The name of
// a real flag counts only while an argument is missing.
func mayBeData(cmd *cobra.Command, err error) bool {
	_, unknown := errors.AsType[*pflag.NotExistError](err)
	_, malformed := errors.AsType[*pflag.InvalidSyntaxError](err)
	if unknown || malformed {
		return len(strings.Fields(cmd.Use)) > 1 && !cmd.HasSubCommands()
	}
	argumentsSoFar := cmd.Flags().Args()
	return len(argumentsSoFar) < len(strings.Fields(cmd.Use)[1:])
}

// helpReplacesArgument reports whether the flag for help stands where data is missing, as in
// "set KEY -h". A script must not take that for a successful write.
func helpReplacesArgument(cmd *cobra.Command) bool {
	if !cmd.Flags().Changed("help") || cmd.DisableFlagParsing || cmd.HasSubCommands() {
		return false
	}
	args := cmd.Flags().Args()
	return len(args) > 0 && cmd.ValidateArgs(args) != nil && cmd.ValidateArgs(slices.Concat(args, []string{"-h"})) == nil
}

// shortPath returns the name of a command without the name of the program, which stands before
// every message anyway.
func shortPath(cmd *cobra.Command) string {
	return strings.TrimPrefix(cmd.CommandPath(), cmd.Root().Name()+" ")
}
