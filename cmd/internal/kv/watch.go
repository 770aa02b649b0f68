package kv

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/cmd/internal/snapshot"
	"github.com/raftcask/raftcask/internal/sys/flagset"
	"github.com/raftcask/raftcask/internal/sys/native"
)

// watcher is one run of "raftcask watch".
type watcher struct {
	cli.Connection
	keys               []string
	after, exec        string
	count              int
	existing, noValues bool
}

// NewWatch returns the command "watch".
func NewWatch() *cobra.Command {
	w := watcher{Connection: cli.Connection{OnKeys: true}}
	cmd := w.Command(true, "watch [PREFIX...]", "Print the changes of keys as they happen",
		`Print each change of the keys that begin with a prefix, once and in order, until
you interrupt it. The watch moves to another node if its node fails. A line has
the kind (set, del, expired or flush), the key, and the value. With --existing,
a line "reset" precedes each list of all keys.

JSON has one object for each line, as in "raftcask list", with "kind". The last
one of each batch has "cursor", for --after.

--exec runs a shell command at the start, and after each batch of changes. It gets the
lines on its standard input, and the cursor in WATCH_CURSOR. The watch waits for it.
If it fails, the watch exits with 1, and prints the cursor from which --after gives the
command those changes again. To go on regardless, end the command in "|| true".`, w.run)
	cmd.Args, cmd.ValidArgsFunction = cobra.ArbitraryArgs, completeKeys(&w.Connection)
	f := cmd.Flags()
	f.StringArrayVar(&w.keys, "key", nil, "watch this whole `key`; may be repeated")
	f.Var(flagset.Name(&w.after), "after", "begin after this `cursor` or revision instead of now")
	f.BoolVar(&w.existing, "existing", false, "begin with the keys that exist, and list them again if the watch falls too far behind")
	f.BoolVar(&w.noValues, "no-values", false, "leave the values out")
	f.StringVar(&w.exec, "exec", "", "shell `command` to run instead of printing")
	f.IntVar(&w.count, "count", 0, "exit after the batch that contains event number `n` (default: never)")
	return cmd
}

func (w *watcher) run(cmd *cobra.Command, sdk *client.Client, prefixes []string) error {
	switch {
	case w.count < 0:
		return cli.Usagef("watch: --count must not be negative")
	case slices.Contains(w.keys, ""):
		return cli.Usagef("watch: --key must have at least one byte")
	case len(prefixes)+len(w.keys) == 0:
		prefixes = []string{""}
	}
	if w.exec == "" && !w.noValues && slices.Contains(prefixes, "") {
		if err := cli.ProtectOutput(cmd); err != nil {
			return err
		}
	}
	opts := []client.WatchOption{client.WithPrefixes(prefixes...), client.After(client.Cursor(w.after))}
	if w.existing {
		opts = append(opts, client.WithExisting())
	}
	if w.noValues {
		opts = append(opts, client.WithoutValues())
	}
	events, first := 0, true
	for changes, err := range sdk.WatchKeys(cmd.Context(), w.keys, opts...) {
		if first && err == nil && cli.IsTerminal(cmd.ErrOrStderr()) {
			cli.Say(cmd.ErrOrStderr(), "watching; Ctrl-C ends it")
		}
		switch {
		case cmd.Context().Err() != nil:
			return nil // an interrupt is the usual end
		case errors.Is(err, client.ErrTooOld):
			return fmt.Errorf("%w; with --existing, the watch lists the keys instead", err)
		case err != nil:
			return err
		case w.exec == "":
			err = w.print(cmd.OutOrStdout(), changes)
		case first || changes.Reset || len(changes.Events) > 0:
			err = w.runCommand(cmd, changes)
		}
		w.after = string(changes.Cursor)
		events += len(changes.Events)
		first = false
		if err != nil || (w.count > 0 && events >= w.count) {
			return err
		}
	}
	return nil
}

func (w *watcher) print(to io.Writer, changes client.Changes) error {
	out, events := bufio.NewWriter(to), changes.Events // out keeps an error for its Flush
	if changes.Reset {
		events = slices.Insert(slices.Clip(events), 0, client.Event{Kind: "reset"})
	}
	for i, e := range events {
		switch {
		case w.Output == cli.JSON:
			object := eventObject(e)
			if i == len(events)-1 {
				object["cursor"] = changes.Cursor
			}
			_ = json.NewEncoder(out).Encode(object) // these types can always be encoded
		case e.Key == "":
			fmt.Fprintln(out, e.Kind)
		default:
			fmt.Fprintf(out, "%s\t", e.Kind)
			printKey(out, snapshot.Key{Name: e.Key, Value: e.Value}, 0, false)
		}
	}
	return out.Flush()
}

func eventObject(e client.Event) map[string]any {
	object := map[string]any{"kind": e.Kind}
	if e.Key != "" {
		addText(object, "key", []byte(e.Key))
	}
	if e.Value != nil {
		addText(object, "value", e.Value)
	}
	if e.Revision != 0 {
		object["revision"] = e.Revision
	}
	return object
}

// commandGrace is how long the command of --exec may take to end after an interrupt.
const commandGrace = 2 * time.Second

// runCommand runs the command of --exec. Keys and values reach it only as its input, so the shell
// never interprets them.
func (w *watcher) runCommand(cmd *cobra.Command, changes client.Changes) error {
	var lines bytes.Buffer
	_ = w.print(&lines, changes) // a buffer takes everything
	child := native.Shell(cmd.Context(), w.exec)
	child.Stdin, child.Stdout, child.Stderr = &lines, cmd.OutOrStdout(), cmd.ErrOrStderr()
	child.Env = append(os.Environ(), "WATCH_CURSOR="+string(changes.Cursor))
	child.WaitDelay = commandGrace
	err := child.Run()
	switch {
	case err == nil, errors.Is(err, exec.ErrWaitDelay):
		return nil
	case cmd.Context().Err() != nil:
		cli.Say(cmd.ErrOrStderr(), "the command of --exec was interrupted; %s", w.howToRepeat(changes))
		return nil //nolint:nilerr // an interrupt is the usual end
	}
	return fmt.Errorf("the command of --exec failed: %w; %s", err, w.howToRepeat(changes))
}

// howToRepeat tells how to start a watch that begins with a batch. w.after is the cursor before it.
func (w *watcher) howToRepeat(changes client.Changes) string {
	cursor := client.Cursor(w.after)
	switch {
	case changes.Reset:
		return "to give it all keys again, start the watch with --existing, and without --after"
	case cursor == "":
		cursor = changes.Cursor
		if i := slices.IndexFunc(changes.Events, func(e client.Event) bool { return e.Revision != 0 }); i >= 0 {
			cursor = client.CursorAt(changes.Events[i].Revision - 1)
		}
	}
	return "to give it these changes again, start the watch with --after " + string(cursor)
}
