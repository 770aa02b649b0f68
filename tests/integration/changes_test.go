package integration

import (
	"bufio"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

// changes asks a node for changes. It returns the cursor, and the events as lines without their
// revisions.
func changes(t *testing.T, n *harness.Node, args ...string) (cursor string, events []string) {
	t.Helper()
	answer := n.Ask(append([]string{"CHANGES"}, args...)...)
	reply, ok := answer.([]any)
	if !ok {
		t.Fatalf("CHANGES %q: %v", args, answer)
	}
	for _, e := range reply[1].([]any) {
		fields := e.([]any)
		line := fmt.Sprintf("%s %s", fields[0], fields[1])
		if fields[2] != nil {
			line += fmt.Sprintf("=%s", fields[2])
		}
		events = append(events, line)
	}
	return fmt.Sprintf("%s", reply[0]), events
}

// plainClient is a connection that speaks inline commands.
type plainClient struct {
	t *testing.T
	net.Conn
	in *bufio.Reader
}

func dialPlain(t *testing.T, n *harness.Node) plainClient {
	t.Helper()
	conn, err := net.Dial("tcp", n.Resp)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(time.Minute))
	return plainClient{t, conn, bufio.NewReader(conn)}
}

// send sends commands in one packet.
func (c plainClient) send(lines ...string) {
	c.t.Helper()
	if _, err := c.Write([]byte(strings.Join(lines, "\r\n") + "\r\n")); err != nil {
		c.t.Fatal(err)
	}
}

// readUntil reads up to a line that begins with want, and returns the earlier lines.
func (c plainClient) readUntil(want string) (before string) {
	c.t.Helper()
	for {
		line, err := c.in.ReadString('\n')
		if err != nil {
			c.t.Fatalf("%v after %q, and no %q", err, before, want)
		}
		if strings.HasPrefix(line, want) {
			return before
		}
		before += line
	}
}

func awaitBlocked(t *testing.T, n *harness.Node, want float64) {
	t.Helper()
	harness.Eventually(t, time.Minute, "blocked clients", func() error {
		if got, _ := n.Metric("raftcask_blocked_clients"); got != want {
			return fmt.Errorf("%v, want %v", got, want)
		}
		return nil
	})
}

// awaitChanges waits until the cluster has the feature level of CHANGES.
func awaitChanges(t *testing.T, n *harness.Node) (cursor string) {
	t.Helper()
	harness.Eventually(t, time.Minute, "CHANGES works", func() error {
		if reply := n.Ask("CHANGES"); !isArray(reply) {
			return fmt.Errorf("%v", reply)
		}
		return nil
	})
	cursor, _ = changes(t, n)
	return cursor
}

func isArray(reply any) bool {
	_, ok := reply.([]any)
	return ok
}

func TestChanges(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	leader := c.Leader()
	follower := c.Others(leader)[0]
	awaitChanges(t, follower)

	for role, through := range map[string]*harness.Node{"leader": leader, "follower": follower} {
		t.Run("every write of a pipeline is an event, and a transaction shows its result, through the "+role, func(t *testing.T) {
			cursor, _ := changes(t, follower)
			conn := dialPlain(t, through)
			conn.send("INCR a/n", "INCR a/n", "SET b x", "DEL a/n", "SET a/n 7", "FLUSHALL", "MULTI", "INCR a/t", "INCR a/t", "EXEC",
				"RPUSH a/list x", `SET a/empty ""`, "SET a/short v PX 1", "ECHO end")
			conn.readUntil("end")
			var got []string
			for len(got) == 0 || got[len(got)-1] != "expired a/short" {
				var events []string
				cursor, events = changes(t, follower, "AFTER", cursor, "BLOCK", "1000", "PREFIX", "a/")
				got = append(got, events...)
			}
			want := "set a/n=1, set a/n=2, del a/n, set a/n=7, flush , set a/t=2, set a/list, set a/empty=, set a/short=v, expired a/short"
			if got := strings.Join(got, ", "); got != want {
				t.Errorf("got  %s\nwant %s", got, want)
			}
		})
	}

	t.Run("a waiting client gets its earlier replies, and its later commands run afterwards", func(t *testing.T) {
		conn := dialPlain(t, follower)
		conn.send("ECHO first", "CHANGES BLOCK 0 KEY awaited")
		conn.readUntil("first")
		awaitBlocked(t, follower, 1)
		conn.send("ECHO "+strings.Repeat("x", 30_000), "ECHO last")
		leader.Ask("MSET", "awaited2", "no", "awaited", "yes")
		if got := conn.readUntil("xxx"); !strings.Contains(got, "yes") || strings.Contains(got, "awaited2") {
			t.Errorf("got %q", got)
		}
		conn.readUntil("last")
	})

	t.Run("a client that has left waits no more", func(t *testing.T) {
		conn := dialPlain(t, follower)
		conn.send("CHANGES BLOCK 0 KEY never")
		awaitBlocked(t, follower, 1)
		_ = conn.Close()
		awaitBlocked(t, follower, 0)
	})

	t.Run("rights hold for an open watch", func(t *testing.T) {
		leader.Ask("ACL", "SETUSER", "ann", "on", "nopass", "+@read", "~ann/*")
		conn := dialPlain(t, follower)
		changes(t, follower) // the follower knows the user now
		conn.send("AUTH ann any")
		conn.readUntil("+OK")
		for _, line := range []string{"CHANGES", "CHANGES PREFIX ann", "CHANGES KEY ann/a KEY bob/a", "CHANGES COUNT 1 NOVALUES PREFIX b"} {
			conn.send(line)
			if got := conn.readUntil("-NOPERM"); got != "" {
				t.Errorf("%s: %q", line, got)
			}
		}
		conn.send("CHANGES BLOCK 0 PREFIX ann/")
		awaitBlocked(t, follower, 1)
		leader.Ask("ACL", "SETUSER", "ann", "resetkeys")
		leader.Ask("SET", "ann/a", "secret")
		if got := conn.readUntil("-NOPERM"); got != "" {
			t.Errorf("a user without rights got %q", got)
		}
	})

	t.Run("bad arguments get a clear error", func(t *testing.T) {
		for args, want := range map[string]string{
			"AFTER x": "invalid cursor", "AFTER -1": "invalid cursor", "AFTER 99999999999999999999": "invalid cursor",
			"AFTER 99999999": "ahead of this cluster", "COUNT 0": "COUNT must", "COUNT 10001": "COUNT must", "BLOCK -1": "BLOCK must",
			"BLOCK": "syntax", "KEYS a": "syntax", "PREFIX \x00raftcask:": "reserved", strings.Repeat("KEY k ", 1025): "at most 1024",
		} {
			if got := fmt.Sprint(follower.Ask(strings.Fields("CHANGES " + args)...)); !strings.Contains(got, want) {
				t.Errorf("%.40q: %.100s, want %q", args, got, want)
			}
		}
	})

	t.Run("a node that stops ends its waits, and has the last of several writes afterwards", func(t *testing.T) {
		writer := dialPlain(t, leader)
		writer.send("SET d 1", "DEL d", "SET d 2", "SET e 1", "DEL e", "ECHO end")
		writer.readUntil("end")
		conn := dialPlain(t, follower)
		conn.send("CLIENT CAPA FAREWELL", "CHANGES BLOCK 0 KEY never")
		awaitBlocked(t, follower, 1)
		follower.Stop()
		conn.readUntil("-TRYAGAIN")
		follower.Start()
		follower.WaitReady()
		if got := fmt.Sprint(follower.Ask("RAFTCASK", "READ", "1", "MGET", "d", "e").([]any)[1]); got != "[2 <nil>]" {
			t.Errorf("d and e are %s", got)
		}
	})
}
