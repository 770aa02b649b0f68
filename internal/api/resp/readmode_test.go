package resp

import (
	"context"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/command"
)

// staleFake answers stale reads with STALE and the bound, so that a test can distinguish them from
// other reads.
type staleFake struct{ *fakeBackend }

func (staleFake) ExecStale(_ context.Context, calls []command.Call, maxAge time.Duration) ([]command.Reply, time.Duration, bool) {
	replies := make([]command.Reply, len(calls))
	for i := range replies {
		replies[i] = command.Simple(fmt.Sprintf("STALE:%d", maxAge.Milliseconds()))
	}
	return replies, 0, true
}

// TestReadModeIsThatOfOneConnection also checks the order in a pipeline: a new mode applies only to
// the commands after it.
func TestReadModeIsThatOfOneConnection(t *testing.T) {
	srv := start(t, Config{}, staleFake{newFake()})
	c, other := dial(t, srv), dial(t, srv)
	for _, step := range []struct{ send, want string }{
		{"SET k v", "+OK"},
		{"GET k|RAFTCASK READMODE STALE|GET k", "$1 v +OK +STALE:0"},
		{"GET k|SET k w|GET k", "$1 v +OK $1 w"}, // because of the write, the leader runs all of them
		{"RAFTCASK READMODE STALE 250|GET k", "+OK +STALE:250"},
		// What a connection reads while it watches keys must not be older than what WATCH saw.
		{"GET k|WATCH k|GET k|UNWATCH|GET k", "+STALE:250 +OK $1 w +OK +STALE:250"},
		{"WATCH k|MULTI|GET k|EXEC|GET k", "+OK +OK +QUEUED *1 $1 w +STALE:250"},
		{"RAFTCASK READMODE STALE 0", "-ERR the staleness"},
		{"RAFTCASK READMODE STALE soon", "-ERR the staleness"},
		{"RAFTCASK READMODE OFTEN", "-ERR READMODE takes"},
		{"GET k|RAFTCASK READMODE LINEARIZABLE|GET k", "+STALE:250 +OK $1 w"},
		{"RAFTCASK READMODE", "*3 $12 linearizable :-1 :-1"},
		{"RAFTCASK READMODE STALE 9|RAFTCASK READMODE", "+OK *3 $5 stale :9 :-1"},
		{"RAFTCASK READMODE STALE|GET k|RAFTCASK READMODE", "+OK +STALE:0 *3 $5 stale :-1 :0"},
		{"RAFTCASK READMODE STALE 9|RESET|GET k", "+OK +RESET $1 w"},
	} {
		if got := c.lines(t, step.send, step.want); !strings.HasPrefix(got, step.want) {
			t.Errorf("%s\n got %s\nwant %s", step.send, got, step.want)
		}
		if got := other.lines(t, "GET k", "$1 v"); !strings.HasPrefix(got, "$1 ") {
			t.Errorf("after %s another connection reads %s", step.send, got)
		}
	}
}

// lines sends all commands together, and reads one line for each word in want.
func (c *client) lines(t testing.TB, commands, want string) string {
	t.Helper()
	if _, err := io.WriteString(c.conn, strings.ReplaceAll(commands, "|", "\r\n")+"\r\n"); err != nil {
		t.Fatal(err)
	}
	n := len(strings.Fields(want))
	if strings.HasPrefix(want, "-") {
		n = 1
	}
	var got []string
	for range n {
		line, err := c.in.ReadString('\n')
		if err != nil {
			t.Fatalf("%s: %v after %q", commands, err, got)
		}
		got = append(got, strings.TrimSpace(line))
	}
	return strings.Join(got, " ")
}

// TestNoStaleReadUnderWatch: the value could be older than what WATCH saw. EXEC would succeed, and
// overwrite an acknowledged write.
func TestNoStaleReadUnderWatch(t *testing.T) {
	c := dial(t, start(t, Config{}, newFake()))
	if got := c.lines(t, "WATCH k|RAFTCASK READ ANY GET k", "+OK -ERR"); !strings.HasPrefix(got, "+OK -ERR") {
		t.Errorf("got %s", got)
	}
}
