package reference

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/internal/command"
)

var outcomes = map[command.Outcome]string{
	command.OutcomeApplied:    "**applied**",
	command.OutcomeFailed:     "not applied",
	command.OutcomeDenied:     "not applied",
	command.OutcomeRefused:    "not applied",
	command.OutcomeNotApplied: "not applied",
	command.OutcomeNoLeader:   "not applied",
	command.OutcomeUnknown:    "**unknown**",
}

// replyCells returns the first cells of an error's row: the text, its outcome, and what the SDK
// does. In the text, … stands for what varies. All other parts must be in the source.
func replyCells(t *testing.T, text string) string {
	for _, part := range regexp.MustCompile(`^[A-Z]+|[^…:;]+`).FindAllString(text, -1) {
		has := func(source string) bool { return strings.Contains(source, strings.TrimSpace(part)) }
		if !slices.ContainsFunc(slices.Collect(maps.Values(sources(t))), has) {
			t.Errorf("%q: the code does not say %q", text, part)
		}
	}
	outcome, ok := outcomes[command.Err(text).Outcome()]
	if !ok {
		t.Fatalf("%q has an outcome that the variable outcomes lacks", text)
	}
	name := "INCR"
	switch {
	case strings.HasPrefix(text, "ERR not answered"):
		name, outcome = "GET", "not answered" // only reads get this reply
	case strings.HasPrefix(text, "ERR the script says"):
		outcome = "[depends](#errors-of-scripts)"
	}
	return strings.TrimSuffix(row(code(text), outcome, askSDK(t, name, text)), "\n")
}

// refusalCell is replyCells for a table whose errors are all final, and that therefore has no
// columns for the outcome and the SDK.
func refusalCell(t *testing.T, text string) string {
	if got := replyCells(t, text) + "\n"; got != row(code(text), "not applied", "`ServerError`") {
		t.Errorf("this error belongs into a table with outcomes: %s", got)
	}
	return strings.TrimSuffix(row(code(text)), "\n")
}

// askSDK lets the SDK send a command to a server that answers first with an error, and then with 1.
func askSDK(t *testing.T, name, text string) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	defer running.Wait()
	defer func() { _ = l.Close() }()
	first := make(chan string, 1)
	first <- "-" + text
	running.Go(func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			running.Go(func() { answer(conn, name, first) })
		}
	})
	sdk, err := client.New(client.Options{Addrs: []string{l.Addr().String()}, Timeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = sdk.Close() }()
	switch _, err := sdk.Do(t.Context(), name, "key"); {
	case err == nil:
		return "tries again"
	case errors.Is(err, client.ErrOutcomeUnknown):
		return "`ErrOutcomeUnknown`"
	case errors.As(err, new(*client.ServerError)):
		return "`ServerError`"
	default:
		t.Fatalf("%s: %v", text, err)
		return ""
	}
}

// answer serves a user who may run only one command. No argument may contain a line break.
func answer(conn net.Conn, name string, first <-chan string) {
	defer func() { _ = conn.Close() }()
	for lines := bufio.NewScanner(conn); lines.Scan(); {
		var count int
		_, _ = fmt.Sscanf(lines.Text(), "*%d", &count)
		reply := "-NOPERM no"
		for i := 0; i < 2*count && lines.Scan(); i++ {
			if i == 1 && lines.Text() == name {
				select {
				case reply = <-first:
				default:
					reply = ":1"
				}
			}
		}
		_, _ = io.WriteString(conn, reply+"\r\n") // after an error, Scan fails too
	}
}
