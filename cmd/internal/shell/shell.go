// Package shell is "raftcask do": it sends any command to a cluster, and shows the reply.
//
//	raftcask do LLEN mail        one command
//	raftcask do < commands.txt   one command for each line
//	raftcask do                  a prompt, with history, completion and help
//
// All three use one connection (session.go), because SELECT, MULTI and SUBSCRIBE belong to it.
package shell

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/sys/flagset"
	"github.com/raftcask/raftcask/internal/sys/input"
)

// maxLineBytes limits a line of standard input: no cluster accepts a longer value.
const maxLineBytes = 64 << 20

// New returns the command.
func New() *cobra.Command {
	c := cli.Connection{OnKeys: true}
	cmd := &cobra.Command{
		Use:   "do [COMMAND...]",
		Short: "Send any command, or open a shell",
		Long: `Send a command of the Redis port, and print its reply. An error reply gives exit
code 1. Put -- before a command that has an argument which begins with --.

Without a command, "do" opens a shell with history and completion, in which "help"
describes the commands. If standard input is not a terminal, it reads one command from
each line, with quotes as in redis-cli, and stops at the first error.

On a terminal, lists are numbered, and text with special characters is quoted. In a
pipe, each value is printed unchanged, on a line of its own.`,
		Args: cobra.ArbitraryArgs, DisableFlagParsing: true, // -1 and -inf are no flags here
		ValidArgsFunction: func(_ *cobra.Command, args []string, begun string) ([]string, cobra.ShellCompDirective) {
			return nextWords(args, begun), cobra.ShellCompDirectiveNoFileComp
		},
	}
	c.Register(cmd, true)
	load := cmd.PreRunE
	cmd.PreRunE = nil
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		flags, words := splitFlags(cmd.Flags(), args)
		if err := cli.CheckRepeats(cmd, flags); err != nil {
			return err
		}
		if err := cmd.Flags().Parse(flags); err != nil {
			return cmd.FlagErrorFunc()(cmd, err)
		}
		if cmd.Flags().Changed("help") {
			return cmd.Help()
		}
		if err := load(cmd, nil); err != nil {
			return err
		}
		return run(cmd, &c, words)
	}
	return cmd
}

// splitFlags separates the flags from the words of the command. Flags may follow the command:
// otherwise "do DEL k --addr other" would delete three keys of the wrong cluster.
func splitFlags(known *pflag.FlagSet, args []string) (flags, words []string) {
	for i := 0; i < len(args); i++ {
		switch name, isFlag := strings.CutPrefix(args[i], "--"); {
		case isFlag && name == "":
			return flags, append(words, args[i+1:]...)
		case isFlag:
			flags = append(flags, args[i])
			if f := known.Lookup(name); f != nil && f.NoOptDefVal == "" && i+1 < len(args) {
				i++
				flags = append(flags, args[i])
			}
		case len(words) == 0 && strings.HasPrefix(args[i], "-"):
			flags = append(flags, args[i])
		default:
			words = append(words, args[i])
		}
	}
	return flags, words
}

func run(cmd *cobra.Command, c *cli.Connection, words []string) error {
	options, err := c.Options()
	if err != nil {
		return err
	}
	ctx, out := cmd.Context(), cmd.OutOrStdout()
	s := &session{options: options, out: printer{to: out, json: c.Output == cli.JSON, terminal: cli.IsTerminal(out)}}
	if s.replyTimeout = c.Timeout; !cmd.Flags().Changed("timeout") {
		s.replyTimeout = longCommandTime
	}
	defer s.disconnect()
	if len(words) > 0 {
		return s.do(ctx, words)
	}
	if in, isFile := cmd.InOrStdin().(*os.File); isFile && cli.IsTerminal(in) && s.out.terminal {
		return prompt(ctx, s, cmd.ErrOrStderr())
	}
	return runLines(ctx, s, cmd.InOrStdin())
}

// runLines runs a command for each line. It passes over empty lines and comments.
func runLines(ctx context.Context, s *session, in io.Reader) error {
	lines := bufio.NewScanner(in)
	lines.Buffer(nil, maxLineBytes)
	number := 1
	for ; lines.Scan(); number++ {
		line := lines.Text()
		if number == 1 {
			line = strings.TrimPrefix(line, "\ufeff")
		}
		text := strings.TrimSpace(line)
		if strings.HasPrefix(text, "#") && strings.Contains(text, "\r") { // the comment would hide all commands
			return fmt.Errorf(`line %d: a comment ends with \r alone: end each line with \n; no later line was sent`, number)
		}
		if text == "" || text[0] == '#' {
			continue
		}
		words, err := split(line)
		if err == nil {
			err = s.do(ctx, words)
		}
		if err != nil {
			return fmt.Errorf("line %d: %w; no later line was sent", number, err)
		}
	}
	switch err := lines.Err(); {
	case errors.Is(err, bufio.ErrTooLong):
		return fmt.Errorf("line %d is longer than %s; it was not sent", number, flagset.FormatSize(maxLineBytes))
	case err != nil:
		return fmt.Errorf("read line %d: %w", number, err)
	case s.queuing:
		return errors.New("the input ends without EXEC, so its last transaction was not applied")
	}
	return nil
}

// split returns the words of a line that a person has written.
func split(line string) ([]string, error) {
	if strings.Contains(line, "\x00") {
		return nil, errors.New(`the line has a zero byte: save the file as UTF-8, or write "\x00" in quotes`)
	}
	parts, ok := input.SplitWords([]byte(line))
	if !ok {
		return nil, errors.New("a quote is not closed, or more follows it without a space")
	}
	words := make([]string, len(parts))
	for i, part := range parts {
		words[i] = string(part)
	}
	return words, nil
}
