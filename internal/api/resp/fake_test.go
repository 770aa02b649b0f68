package resp

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/acl"
	"github.com/raftcask/raftcask/internal/command/commandtest"
	"github.com/raftcask/raftcask/internal/command/describe"
	"github.com/raftcask/raftcask/internal/dispatch"
	"github.com/raftcask/raftcask/internal/dispatch/dispatchtest"
	"github.com/raftcask/raftcask/internal/rig"
)

// testTimeout is how long a test waits for something that must happen. Only a test that fails waits
// this long.
const testTimeout = 20 * time.Second

// fakeBackend runs commands on a map. If the field before is set, Exec calls that function first.
type fakeBackend struct {
	mem    *commandtest.Memory
	before func(ctx context.Context, calls []command.Call)

	mu   sync.Mutex // guards runs
	runs []int      // the number of calls in each Exec
}

func newFake() *fakeBackend { return &fakeBackend{mem: commandtest.New()} }

func (f *fakeBackend) Exec(ctx context.Context, calls []command.Call) []command.Reply {
	f.mu.Lock()
	f.runs = append(f.runs, len(calls))
	f.mu.Unlock()
	if f.before != nil {
		f.before(ctx, calls)
	}
	return f.mem.Exec(calls)
}

func (f *fakeBackend) ExecStale(ctx context.Context, calls []command.Call, _ time.Duration) ([]command.Reply, time.Duration, bool) {
	return f.Exec(ctx, calls), 0, true
}

func (*fakeBackend) Role() string                                   { return "master" }
func (*fakeBackend) LeaderElsewhere(context.Context) (string, bool) { return "", false }

// The variable everybody has only the user "default", who needs no password.
var everybody = acl.New("")

func (*fakeBackend) Users() *acl.Users               { return everybody }
func (*fakeBackend) UsersKnown(context.Context) bool { return true }
func (*fakeBackend) Login(_ context.Context, _ net.Addr, user, _ string) *acl.User {
	return everybody.Find(user)
}

func (f *fakeBackend) takeRuns() []int {
	f.mu.Lock()
	defer f.mu.Unlock()
	runs := f.runs
	f.runs = nil
	return runs
}

func (f *fakeBackend) Server(_ context.Context, call command.Call) command.Reply {
	switch call.Spec.Name {
	case "info":
		return describe.Info(call.Args, []describe.Section{{Title: "Server", Lines: func() []describe.Param {
			return []describe.Param{{Name: "redis_version", Value: Version}, {Name: "redis_mode", Value: "standalone"}}
		}}})
	case "role":
		return describe.RoleMaster(0, nil)
	case "config|get", "config|set", "config|resetstat":
		return describe.Config(call.Args, []describe.Param{{Name: "appendonly", Value: "yes"}, {Name: "databases", Value: "1"}, {Name: "save", Value: ""}}, func() {})
	default:
		return command.Time(time.Now())
	}
}

// logBuffer is a log that tests read while it is written.
type logBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (l *logBuffer) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.Write(b)
}

func (l *logBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.String()
}

// start serves b until the test ends, and then checks that no goroutine is left.
func start(t testing.TB, cfg Config, b Backend) *Server {
	t.Helper()
	return startHolding(t, cfg, b, 0)
}

// startHolding is start with another limit for how long a pause delays a command.
func startHolding(t testing.TB, cfg Config, b Backend, hold time.Duration) *Server {
	t.Helper()
	return startWith(t, cfg, b, func(shared *dispatch.Config) { shared.HoldTime = hold })
}

// startWith is start with other settings for the dispatcher.
func startWith(t testing.TB, cfg Config, b Backend, change func(*dispatch.Config)) *Server {
	t.Helper()
	goroutines := runtime.NumGoroutine()
	cfg.Addr = "127.0.0.1:0"
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	shared := cfg.forDispatcher()
	change(&shared)
	srv, err := Listen(cfg, dispatch.New(shared, dispatchtest.Backend{Store: b}))
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	go func() { done <- srv.Serve() }()
	t.Cleanup(func() {
		if err := srv.Close(); err != nil {
			t.Errorf("close: %v", err)
		}
		if err := <-done; err != nil {
			t.Errorf("serve: %v", err)
		}
		eventually(t, "all goroutines of the server end", func() bool { return runtime.NumGoroutine() <= goroutines })
	})
	return srv
}

var eventually = rig.Holds

// client is a connection whose bytes the test sees.
type client struct {
	t    testing.TB
	conn *net.TCPConn
	in   *bufio.Reader
}

func dial(t testing.TB, srv *Server) *client {
	t.Helper()
	conn, err := net.Dial("tcp", srv.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	if err := conn.SetDeadline(time.Now().Add(testTimeout)); err != nil {
		t.Fatal(err)
	}
	return &client{t: t, conn: conn.(*net.TCPConn), in: bufio.NewReader(conn)}
}

// send gives the request and its reply their own timeout.
func (c *client) send(s string) {
	c.t.Helper()
	_ = c.conn.SetDeadline(time.Now().Add(testTimeout)) // if it fails, so does the write
	if _, err := io.WriteString(c.conn, s); err != nil {
		c.t.Fatalf("send: %v", err)
	}
}

// expect reads exactly the bytes of want.
func (c *client) expect(want string) {
	c.t.Helper()
	got := make([]byte, len(want))
	n, err := io.ReadFull(c.in, got)
	if err != nil || string(got) != want {
		c.t.Fatalf("got %.300q (%v)\nwant %.300q", got[:n], err, want)
	}
}

// ask sends a command of plain words and expects the bytes of want.
func (c *client) ask(line, want string) {
	c.t.Helper()
	c.send(encode(strings.Fields(line)...))
	c.expect(want)
}

// expectEnd reads the end of the stream.
func (c *client) expectEnd() {
	c.t.Helper()
	rest, err := io.ReadAll(c.in)
	if err != nil || len(rest) > 0 {
		c.t.Fatalf("got %.300q (%v), want the end", rest, err)
	}
}

// next returns the bytes of one reply, in RESP2 or RESP3.
func (c *client) next() string {
	c.t.Helper()
	raw, err := readRaw(c.in)
	if err != nil {
		c.t.Fatalf("read a reply: %v after %.100q", err, raw)
	}
	return raw
}

func readRaw(in *bufio.Reader) (string, error) {
	reply, err := rig.ReadReply(in)
	return reply.Raw(), err
}

// bulk is a bulk string of RESP.
func bulk(s string) string { return fmt.Sprintf("$%d\r\n%s\r\n", len(s), s) }

func encode(args ...string) string {
	var b strings.Builder
	fmt.Fprintf(&b, "*%d\r\n", len(args))
	for _, arg := range args {
		fmt.Fprintf(&b, "$%d\r\n%s\r\n", len(arg), arg)
	}
	return b.String()
}

// Backend is what the tests put behind a dispatcher.
type Backend = dispatchtest.Store

func (c Config) forDispatcher() dispatch.Config {
	return dispatch.Config{MaxValueBytes: c.MaxValueBytes, Logger: c.Logger}
}

func withClientMemory(bytes int64) func(*dispatch.Config) {
	return func(shared *dispatch.Config) { shared.ClientMemory = bytes }
}
