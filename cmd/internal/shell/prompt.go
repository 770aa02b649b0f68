package shell

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/peterh/liner"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/internal/cli"
)

// historyFile is in the user's home directory.
const historyFile = ".raftcask_history"

// prompt reads commands from the terminal until its input ends. Ctrl-C ends only the current line
// or command.
func prompt(ctx context.Context, s *session, stderr io.Writer) error {
	ctx = context.WithoutCancel(ctx)
	signal.Reset(syscall.SIGTERM)
	if err := s.connect(ctx); err != nil {
		return fmt.Errorf(`%w; is the node running? "raftcask dev" starts a cluster`, err)
	}
	editor := liner.NewLiner()
	defer func() { _ = editor.Close() }() // only restores the terminal
	editor.SetCtrlCAborts(true)
	editor.SetTabCompletionStyle(liner.TabPrints)
	editor.SetWordCompleter(func(line string, cursor int) (string, []string, string) {
		return completeLine(line, cursor, func(begun string) []string { return s.keysLike(ctx, begun) })
	})
	save := openHistory(editor, stderr)
	fmt.Fprintln(s.out.to, `Tab completes commands and keys, "help" lists the commands, and Ctrl-D ends the shell.`)
	for {
		line, err := editor.Prompt(s.label())
		switch {
		case errors.Is(err, liner.ErrPromptAborted):
			continue
		case errors.Is(err, io.EOF):
			fmt.Fprintln(s.out.to)
			return nil
		case err != nil:
			return err
		}
		words, err := split(line)
		if len(words) > 0 && !mayHoldPassword(words) {
			save(line)
		}
		switch {
		case len(words) == 0:
		case strings.EqualFold(words[0], "exit"), strings.EqualFold(words[0], "quit"):
			return nil
		case strings.EqualFold(words[0], "help"), words[0] == "?":
			fmt.Fprint(s.out.to, help(words[1:]))
		default:
			running, stop := signal.NotifyContext(ctx, os.Interrupt)
			err = s.do(running, words)
			stop()
		}
		if err != nil {
			fmt.Fprintln(stderr, "(error)", harmless(err.Error()))
		}
	}
}

// keysLike returns some keys that begin with a text, and need no quotes. It asks on a connection of
// its own, because the session may be in a transaction. After an error, nothing is offered.
func (s *session) keysLike(ctx context.Context, begun string) (names []string) {
	sdk, err := client.New(s.options)
	if err != nil {
		return nil
	}
	defer func() { _ = sdk.Close() }() // it has only read
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	page, _ := sdk.Range(ctx, begun, client.RangeOptions{Count: 200, NoValues: true, Separator: "/"})
	for _, e := range page.Entries {
		if cli.PlainOrQuoted(e.Key) == e.Key && !strings.ContainsAny(e.Key, ` "'`) {
			names = append(names, e.Key)
		}
	}
	return names
}

// label is the text before the cursor.
func (s *session) label() string {
	label := s.options.Addrs[0]
	if s.conn != nil {
		label = s.conn.Addr()
	}
	if s.options.Database != 0 {
		label += fmt.Sprintf("[%d]", s.options.Database)
	}
	if s.queuing || s.broken {
		label += "(TX)"
	}
	return label + "> "
}

// openHistory reads the history, and returns the function that adds a line to it.
func openHistory(editor *liner.State, stderr io.Writer) (save func(line string)) {
	home, err := os.UserHomeDir()
	if err != nil {
		return editor.AppendHistory
	}
	path, warned := filepath.Join(home, historyFile), false
	if text, err := os.ReadFile(path); err == nil {
		_, _ = editor.ReadHistory(strings.NewReader(string(text))) // what it could read is enough
	}
	return func(line string) {
		editor.AppendHistory(line)
		var text strings.Builder
		_, _ = editor.WriteHistory(&text) // a builder takes everything
		if err := os.WriteFile(path, []byte(text.String()), 0o600); err != nil && !warned {
			warned = true
			cli.Say(stderr, "the history is not saved: %v", err)
		}
	}
}

// mayHoldPassword reports whether a line must stay out of the history. A command that is not known
// may be a mistyped AUTH, or a password by itself.
func mayHoldPassword(words []string) bool {
	spec := specOf(words)
	if spec == nil {
		return !strings.EqualFold(words[0], "help")
	}
	name, _, _ := strings.Cut(spec.Name, "|")
	return name == "auth" || slices.Contains([]string{"acl", "config", "hello", "raftcask"}, name) && len(words) > 2
}
