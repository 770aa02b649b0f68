package resp

import (
	"fmt"
	"io"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/dispatch"
	"github.com/raftcask/raftcask/internal/sys/cpulimit"
)

// TestClientThatHoldsMostIsClosed: unfinished commands and unread replies of all clients share one
// budget. A client that holds little is not closed.
func TestClientThatHoldsMostIsClosed(t *testing.T) {
	const mib = 1 << 20
	for name, request := range map[string]string{
		"unfinished command": fmt.Sprintf("*2\r\n$3\r\nGET\r\n$%d\r\n%s", 8*mib, strings.Repeat("x", 7*mib)),
		"unread replies":     strings.Repeat(encode("GET", "k"), 30),
		"one long reply":     encode(append([]string{"MGET"}, strings.Fields(strings.Repeat("k ", 30))...)...),
	} {
		t.Run(name, func(t *testing.T) {
			var log logBuffer
			srv := startWith(t, Config{Logger: slog.New(slog.NewTextHandler(&log, nil))}, newFake(), withClientMemory(20*mib))
			modest := dial(t, srv)
			modest.ask("SET k "+strings.Repeat("v", mib), "+OK\r\n")
			modest.send("*2\r\n$4\r\nECHO\r\n$1000000\r\n" + strings.Repeat("x", 999_999))
			for range 4 {
				c := dial(t, srv)
				go func() { _, _ = io.WriteString(c.conn, request) }() // ends when the connection is closed
			}
			eventually(t, "one is closed", func() bool { return srv.Stats().Evicted > 0 })
			eventually(t, "the others fit", func() bool { return srv.Stats().Memory <= 20*mib })
			if !strings.Contains(log.String(), "holds most") {
				t.Errorf("the log says only %s", log.String())
			}
			modest.send("x\r\n")
			modest.expect(bulk(strings.Repeat("x", 1_000_000)))
		})
	}
}

// TestAllThatAClientMakesTheServerKeepIsCounted: these requests are short, or are answered at once,
// but each would let one client take more than the budget.
func TestAllThatAClientMakesTheServerKeepIsCounted(t *testing.T) {
	const mib = 1 << 20
	name := strings.Repeat("n", 3*mib/4)
	keys := []string{"WATCH"}
	for i := range 20_000 {
		keys = append(keys, fmt.Sprint(i))
	}
	transaction := func(n int, commands string) string { return "MULTI\r\n" + strings.Repeat(commands, n) + "EXEC\r\n" }
	for what, request := range map[string]string{
		"replies in a transaction": transaction(300, "COMMAND\r\n"),
		"the same with UNWATCH":    transaction(300, "COMMAND\r\nUNWATCH\r\n"),
		"replies about users":      "ACL SETUSER u ~" + name[:30_000] + "\r\n" + transaction(300, "ACL LIST\r\n"),
		"queued commands":          "MULTI\r\nCLIENT REPLY ON\r\n" + strings.Repeat("PING\r\n", 40_000),
		"names":                    encode("CLIENT", "SETNAME", name) + encode("CLIENT", "SETINFO", "LIB-NAME", name) + encode("CLIENT", "SETINFO", "LIB-VER", name),
		"list of clients":          encode("CLIENT", "SETNAME", name[:30_000]) + transaction(300, "CLIENT LIST\r\n"),
		"watched keys":             encode(keys...),
		"replies to UNSUBSCRIBE":   encode(append([]string{"UNSUBSCRIBE"}, keys...)...),
	} {
		t.Run(what, func(t *testing.T) {
			srv := startWith(t, Config{}, newWithUsers(""), withClientMemory(2*mib))
			c := dial(t, srv)
			go func() { _, _ = io.WriteString(c.conn, request) }() // both end when the connection is closed
			go func() { _, _ = io.Copy(io.Discard, c.conn) }()
			eventually(t, "it is closed, and holds nothing", func() bool {
				s := srv.Stats()
				return s.Evicted == 1 && s.Clients == 0 && s.Memory == 0
			})
			for _, line := range srv.Sections()[0].Lines() {
				if strings.HasPrefix(line.Value, "calls=300,") {
					t.Errorf("%s: all replies were built before they were counted", line.Name)
				}
			}
		})
	}
}

// TestArgumentsThatWaitForACPUSlotAreCounted: one read can bring so many arguments that the parser
// makes room for a million. Many such clients wait for their CPU slots at once.
func TestArgumentsThatWaitForACPUSlotAreCounted(t *testing.T) {
	busy := cpulimit.New(1)
	srv := startWith(t, Config{CPUSlots: busy}, newFake(), withClientMemory(512<<10))
	slot := busy.Slot()
	slot.Take()
	defer slot.End()
	emptyLines := strings.Repeat("\r\n", 8<<10) // these fill the first read, so the second one is longer
	dial(t, srv).send(emptyLines + "*40960\r\n" + strings.Repeat(bulk(""), 4096))
	eventually(t, "it is closed", func() bool { return srv.Stats().Evicted == 1 })
}

// TestLinesThatWaitForAMonitorAreCounted: the monitor's session is busy, and renders none of them.
func TestLinesThatWaitForAMonitorAreCounted(t *testing.T) {
	srv := startWith(t, Config{}, newFake(), func(shared *dispatch.Config) { shared.ClientMemory, shared.HoldTime = 2<<20, testTimeout })
	monitor, other := dial(t, srv), dial(t, srv)
	monitor.send("CLIENT PAUSE 100000 WRITE\r\nSET k v\r\nMONITOR\r\n")
	eventually(t, "it waits", func() bool {
		other.send("CLIENT LIST\r\n")
		return strings.Contains(other.next(), "cmd=monitor")
	})
	for srv.Stats().Evicted == 0 {
		other.ask("GET "+strings.Repeat("k", 60_000), "$-1\r\n")
	}
	if sent := srv.Stats().BytesIn; sent > 3<<20 {
		t.Errorf("%d bytes were kept for it", sent)
	}
}

// TestReadingAMillionArgumentsLeavesTimeForOthers: the server waits for a CPU slot before it reads
// so many arguments, as for other work that takes long.
func TestReadingAMillionArgumentsLeavesTimeForOthers(t *testing.T) {
	busy := cpulimit.New(1)
	srv := start(t, Config{CPUSlots: busy}, newFake())
	slot := busy.Slot()
	slot.Take()
	long, short := dial(t, srv), dial(t, srv)
	long.send(encode(append([]string{"EXISTS"}, make([]string, 3*4096)...)...))
	short.ask("PING", "+PONG\r\n")
	if err := long.conn.SetReadDeadline(time.Now().Add(100 * time.Millisecond)); err != nil {
		t.Fatal(err)
	}
	if _, err := long.in.ReadByte(); err == nil {
		t.Fatal("a long command was read although it had no CPU slot")
	}
	slot.End()
	if err := long.conn.SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	if _, err := long.in.ReadByte(); err != nil {
		t.Errorf("the long command got no answer: %v", err)
	}
}
