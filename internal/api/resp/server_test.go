package resp

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/dispatch"
	"github.com/raftcask/raftcask/internal/dispatch/dispatchtest"
)

// TestHelloChangesAllOrNothing: other tests compare the replies of HELLO with Redis.
func TestHelloChangesAllOrNothing(t *testing.T) {
	c := dial(t, start(t, Config{}, newFake()))
	for _, refused := range []string{"HELLO 4", "HELLO 3 FOO", "HELLO 3 SETNAME", "HELLO 3 AUTH default", "HELLO 3 SETNAME me AUTH bob secret", "HELLO 3 SETNAME \x01"} {
		c.send(encode(strings.Fields(refused)...))
		if got := c.next(); got[0] != '-' {
			t.Errorf("%s: %q", refused, got)
		}
	}
	c.ask("CLIENT GETNAME", "$-1\r\n")
	id := c.id()
	c.send(encode("HELLO", "3", "SETNAME", "me"))
	c.expect("%7\r\n$6\r\nserver\r\n$5\r\nredis\r\n$7\r\nversion\r\n$5\r\n7.4.0\r\n$5\r\nproto\r\n:3\r\n$2\r\nid\r\n:" + id + "\r\n" +
		"$4\r\nmode\r\n$10\r\nstandalone\r\n$4\r\nrole\r\n$6\r\nmaster\r\n$7\r\nmodules\r\n*0\r\n")
	c.ask("CLIENT GETNAME", "$2\r\nme\r\n")
	c.ask("INFO none", "=4\r\ntxt:\r\n")
	c.ask("RESET", "+RESET\r\n")
	c.ask("GET none", "$-1\r\n")
	c.ask("CLIENT GETNAME", "$-1\r\n")
}

// TestNothingGoesToDatabase0InsteadOfAnother: phpredis and redis-cli go on after a SELECT that was
// refused.
func TestNothingGoesToDatabase0InsteadOfAnother(t *testing.T) {
	c := dial(t, start(t, Config{}, newFake()))
	refused := "-" + errNowhere.Text() + "\r\n"
	c.ask("SET k v", "+OK\r\n")
	c.ask("SELECT 16", "-ERR DB index is out of range\r\n")
	c.ask("SET k other", refused)
	c.ask("GET k", refused)
	c.ask("PING", "+PONG\r\n")
	c.ask("MULTI", "+OK\r\n")
	c.ask("SET k other", refused)
	c.ask("EXEC", "-EXECABORT Transaction discarded because of previous errors.\r\n")
	c.ask("SELECT 0", "+OK\r\n")
	c.ask("GET k", "$1\r\nv\r\n")
	c.ask("MULTI", "+OK\r\n")
	c.ask("SELECT 16", "-ERR DB index is out of range\r\n")
	c.ask("SET k other", refused)
	c.ask("EXEC", "-EXECABORT Transaction discarded because of previous errors.\r\n")
	c.ask("MULTI", "+OK\r\n")
	c.ask("SELECT 0", refused)
	c.ask("DISCARD", "+OK\r\n")
	c.ask("DEL k", refused)
	c.ask("RESET", "+RESET\r\n")
	c.ask("GET k", "$1\r\nv\r\n")
}

func TestClientsAreListed(t *testing.T) {
	srv := start(t, Config{}, newFake())
	c, other := dial(t, srv), dial(t, srv)
	c.ask("CLIENT SETNAME me", "+OK\r\n")
	c.ask("CLIENT SETINFO lib-name go-x", "+OK\r\n")
	c.ask("CLIENT SETINFO LIB-VER 1.2", "+OK\r\n")
	c.ask("CLIENT SETINFO lib-foo x", "-ERR Unrecognized option 'lib-foo'\r\n")
	c.ask("CLIENT LIST ID", "-ERR syntax error\r\n")
	other.send(encode("HELLO", "3", "SETNAME", "you"))
	other.next()
	mine := []string{"id=" + c.id() + " ", "addr=" + c.conn.LocalAddr().String() + " ", "name=me ", "resp=2 ", "lib-name=go-x ", "lib-ver=1.2\n"}
	yours := []string{"id=" + other.id() + " ", "name=you ", "resp=3 "}
	for line, has := range map[string]struct{ want, not []string }{
		"CLIENT INFO": {mine, yours}, "CLIENT LIST": {slices.Concat(mine, yours), nil}, "CLIENT LIST ID 7 " + other.id(): {yours, mine},
	} {
		c.send(encode(strings.Fields(line)...))
		list := c.next()
		for _, text := range slices.Concat(has.want, has.not) {
			if strings.Contains(list, text) != slices.Contains(has.want, text) {
				t.Errorf("%s: %q, with %q: %v", line, list, text, slices.Contains(has.want, text))
			}
		}
	}
}

func TestQuitAnswersAndCloses(t *testing.T) {
	c := dial(t, start(t, Config{}, newFake()))
	c.send(encode("SET", "k", "v") + encode("QUIT") + encode("GET", "k"))
	c.expect("+OK\r\n+OK\r\n")
	c.expectEnd()
}

func TestEndOfInputIsAnsweredFirst(t *testing.T) {
	c := dial(t, start(t, Config{}, newFake()))
	c.send(encode("SET", "k", "v") + "*1\r\n$4\r\nPI")
	if err := c.conn.CloseWrite(); err != nil {
		t.Fatal(err)
	}
	c.expect("+OK\r\n")
	c.expectEnd()
}

// TestProtocolErrors sends good commands, then input that breaks the protocol, and then much more.
// The server must answer the commands, send the error, and close the connection without a reset.
func TestProtocolErrors(t *testing.T) {
	srv := start(t, Config{}, newFake())
	for input, want := range map[string]string{
		"*x\r\n":                  "invalid multibulk length",
		"*1\r\n$1\r\nab\r\n":      "expected CRLF after a bulk",
		"SET k \"v\r\n":           "unbalanced quotes in request",
		"*1\r\n$67108865\r\n":     "invalid bulk length",
		"*2\r\n$1\r\na\r\n:1\r\n": "expected '$', got ':'",
	} {
		t.Run(want, func(t *testing.T) {
			c := dial(t, srv)
			c.send(encode("PING") + encode("GET", "k") + input)
			c.expect("+PONG\r\n$-1\r\n-ERR Protocol error: " + want + "\r\n")
			c.send(strings.Repeat("more and more ", 10_000))
			c.expectEnd()
		})
	}
	dial(t, srv).ask("PING", "+PONG\r\n")
}

func TestTooLargeIsRefusedAndTheConnectionGoesOn(t *testing.T) {
	srv := start(t, Config{}, newFake())
	c := dial(t, srv)
	big := bytes.Repeat([]byte("x"), 1<<20)
	size := 60 << 20
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	c.send(encode("SET", "before", "1") + fmt.Sprintf("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$%d\r\n", size))
	c.expect("+OK\r\n") // this reply must not wait for the rest of the value
	for range size / len(big) {
		if _, err := c.conn.Write(big); err != nil {
			t.Fatal(err)
		}
	}
	c.send("\r\n" + encode("GET", "k"))
	c.expect(fmt.Sprintf("-ERR not applied: an argument of %d bytes is too long, the limit is %d (--max-value-bytes)\r\n$-1\r\n", size, command.DefaultMaxValueBytes))
	runtime.ReadMemStats(&after)
	if got := after.TotalAlloc - before.TotalAlloc; got > 1<<20 {
		t.Errorf("%d bytes were allocated to refuse %d", got, size)
	}
	c.send(encode("SET", strings.Repeat("k", 70_000), "v"))
	c.expect("-ERR not applied: the key of 70000 bytes is too long, the limit is 65535\r\n")
	for _, read := range []string{"GET", "EXISTS"} { // refused reads do not say "not applied"
		c.send(encode(read, strings.Repeat("k", 70_000)))
		c.expect("-ERR the key of 70000 bytes is too long, the limit is 65535: no such key can exist\r\n")
	}
	largest := strings.Repeat("v", command.DefaultMaxValueBytes)
	c.send(encode("SET", "k", largest) + encode("GET", "k"))
	c.expect("+OK\r\n" + bulk(largest))
	c.send(fmt.Sprintf("*1\r\n$%d\r\n", 64<<20+1))
	c.expect("-ERR Protocol error: invalid bulk length\r\n")
	c.expectEnd()
}

func TestMaxClients(t *testing.T) {
	srv := start(t, Config{MaxClients: 2}, newFake())
	a, b := dial(t, srv), dial(t, srv)
	a.ask("PING", "+PONG\r\n")
	b.ask("PING", "+PONG\r\n")
	c := dial(t, srv)
	c.send(strings.Repeat(encode("HELLO", "3"), 50_000)) // unread input must not reset the connection
	c.expect("-ERR max number of clients reached\r\n")
	c.expectEnd()
	if got := srv.Stats(); got.Clients != 2 || got.Accepted != 2 || got.Rejected != 1 {
		t.Errorf("stats %+v", got)
	}
	a.conn.Close()
	eventually(t, "the place of a closed connection is free", func() bool { return srv.Clients() == 1 })
	dial(t, srv).ask("PING", "+PONG\r\n")
}

func TestStatsCount(t *testing.T) {
	srv := start(t, Config{}, newFake())
	c := dial(t, srv)
	request, reply := encode("SET", "k", "v")+encode("FOO"), "+OK\r\n-ERR unknown command 'FOO', with args beginning with: \r\n"
	c.send(request)
	c.expect(reply)
	eventually(t, "all is counted", func() bool {
		got := srv.Stats()
		return got.Commands == 2 && got.BytesIn == uint64(len(request)) && got.BytesOut == uint64(len(reply))
	})
}

// TestPanicClosesOnlyItsConnection: first, the client is told that the outcome is unknown.
func TestPanicClosesOnlyItsConnection(t *testing.T) {
	fake := newFake()
	fake.before = func(_ context.Context, calls []command.Call) {
		if string(calls[0].Args[1]) == "bomb" {
			panic("boom")
		}
	}
	log := &logBuffer{}
	srv := start(t, Config{Logger: slog.New(slog.NewTextHandler(log, nil))}, fake)
	other, c := dial(t, srv), dial(t, srv)
	other.ask("SET k v", "+OK\r\n")
	c.send(encode("PING") + encode("SET", "bomb", "v") + encode("SET", "k", "v"))
	c.expect("+PONG\r\n")
	for range 2 {
		if got := c.next(); !strings.HasPrefix(got, "-UNKNOWN ") {
			t.Errorf("%q", got)
		}
	}
	c.expectEnd()
	other.ask("GET k", "$1\r\nv\r\n")
	if got := log.String(); !strings.Contains(got, "boom") || !strings.Contains(got, "fake_test.go") {
		t.Errorf("log: %s", got)
	}
}

// miscounting always gives the same number of replies, however many calls it gets.
type miscounting struct {
	*fakeBackend
	replies int
}

func (m miscounting) Exec(context.Context, []command.Call) []command.Reply {
	return slices.Repeat([]command.Reply{command.OK()}, m.replies)
}

// TestWrongNumberOfRepliesIsUnknown: nobody can tell which reply belongs to which command.
func TestWrongNumberOfRepliesIsUnknown(t *testing.T) {
	for _, replies := range []int{0, 3} {
		c := dial(t, start(t, Config{}, miscounting{newFake(), replies}))
		c.send(encode("SET", "a", "1") + encode("SET", "b", "1"))
		for range 2 {
			if got := c.next(); !strings.HasPrefix(got, "-UNKNOWN ") {
				t.Errorf("%d replies to two commands: %q", replies, got)
			}
		}
		c.ask("PING", "+PONG\r\n")
	}
}

// bye is the last answer of a server that closes.
const bye = "-TRYAGAIN not applied: this node is stopping and reads no more commands\r\n"

// TestCommandSentWhileTheServerClosesIsNotUnknown: SDKs never stop sending while the server
// closes. Each command gets an answer, until the farewell comes, and no command after that is
// applied. Half of the clients wait for each answer.
func TestCommandSentWhileTheServerClosesIsNotUnknown(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}
	for range 20 {
		fake := newFake()
		srv := start(t, Config{}, fake)
		srv.leaveTime = 10 * time.Second // a client may be slow to send the next command
		var clients sync.WaitGroup
		var applied atomic.Int64
		for i := range 16 {
			c := dial(t, srv)
			c.ask("CLIENT CAPA FAREWELL", "+OK\r\n")
			waits, answered := i%2 == 0, make(chan struct{})
			clients.Go(func() {
				for {
					if _, err := io.WriteString(c.conn, encode("INCR", "n")); err != nil {
						return // after the farewell
					}
					if waits {
						if _, more := <-answered; !more {
							return
						}
					}
				}
			})
			clients.Go(func() {
				defer func() { _ = c.conn.Close() }() // as libraries do
				defer close(answered)
				for {
					switch line, err := c.in.ReadString('\n'); {
					case err != nil:
						t.Errorf("a command has no answer: %v", err)
						return
					case line == bye:
						return
					case strings.HasPrefix(line, ":"):
						applied.Add(1)
						if waits {
							answered <- struct{}{}
						}
					default:
						t.Errorf("answer %q", line)
					}
				}
			})
		}
		eventually(t, "the clients are busy", func() bool { return applied.Load() > 100 })
		if err := srv.Close(); err != nil {
			t.Error(err)
		}
		clients.Wait()
		get, _ := command.Find([]byte("GET"))
		got := fake.mem.Exec([]command.Call{{Spec: get, Args: [][]byte{[]byte("GET"), []byte("n")}}})
		if want := strconv.FormatInt(applied.Load(), 10); string(got[0].Bytes()) != want {
			t.Errorf("%v, but the clients counted %s", got[0], want)
		}
	}
}

// TestIdleClientThatAsksForItHearsFarewell: the Go SDK may send a command on an idle connection at
// the moment when the server closes it. The farewell tells the SDK that the command was not
// executed.
func TestIdleClientThatAsksForItHearsFarewell(t *testing.T) {
	srv := start(t, Config{}, newFake())
	c := dial(t, srv)
	c.ask("CLIENT CAPA redirect farewell", "+OK\r\n")
	closed := make(chan error, 1)
	go func() { closed <- srv.Close() }()
	c.expect(bye)
	c.expectEnd()
	if err := <-closed; err != nil {
		t.Error(err)
	}
}

func TestCloseLetsRunningCommandsFinish(t *testing.T) {
	fake := newFake()
	entered, leave := make(chan struct{}), make(chan struct{})
	fake.before = func(ctx context.Context, _ []command.Call) {
		close(entered)
		<-leave
		if ctx.Err() != nil {
			t.Error("the context ended while the command ran")
		}
	}
	srv := start(t, Config{}, fake)
	idle, busy := dial(t, srv), dial(t, srv)
	idle.ask("PING", "+PONG\r\n")
	busy.send(encode("SET", "k", "v") + encode("GET", "k"))
	<-entered
	closed := make(chan error, 1)
	go func() { closed <- srv.Close() }()
	idle.expectEnd()
	if conn, err := net.Dial("tcp", srv.Addr().String()); err == nil {
		conn.Close()
		t.Error("a connection was accepted while the server closes")
	}
	select {
	case _ = <-closed:
		t.Fatal("Close did not wait for a running command")
	default:
	}
	close(leave)
	busy.expect("+OK\r\n$1\r\nv\r\n")
	busy.expectEnd()
	if err := <-closed; err != nil {
		t.Error(err)
	}
}

// TestCloseEndsTheContextOfWhatDoesNotFinish: the client still gets its reply.
func TestCloseEndsTheContextOfWhatDoesNotFinish(t *testing.T) {
	fake := newFake()
	entered := make(chan struct{})
	fake.before = func(ctx context.Context, _ []command.Call) {
		close(entered)
		<-ctx.Done()
	}
	srv := start(t, Config{DrainTimeout: 10 * time.Millisecond}, fake)
	c := dial(t, srv)
	c.send(encode("SET", "k", "v"))
	<-entered
	if err := srv.Close(); err != nil {
		t.Error(err)
	}
	c.expect("+OK\r\n")
	c.expectEnd()
}

// TestStopIsQuickAfterTheClockWasSetBack: idle clients seemed to have sent a command just now, so
// the server waited 12 s for the next one.
func TestStopIsQuickAfterTheClockWasSetBack(t *testing.T) {
	srv := start(t, Config{DrainTimeout: time.Hour}, newFake())
	dial(t, srv)
	eventually(t, "the client is connected", func() bool { return srv.Clients() == 1 })
	srv.list()[0].lastActive.Store(time.Now().Add(time.Hour).UnixMilli())
	closed := make(chan error, 1)
	go func() { closed <- srv.Close() }()
	eventually(t, "the server has stopped", func() bool { return len(closed) > 0 })
	if err := <-closed; err != nil {
		t.Error(err)
	}
}

// TestCloseCutsWhoDoesNotRead: replies that nobody reads do not delay Close for long.
func TestCloseCutsWhoDoesNotRead(t *testing.T) {
	srv := start(t, Config{DrainTimeout: 10 * time.Millisecond, MaxPendingBytes: 1 << 20}, newFake())
	c := dial(t, srv)
	c.ask("SET k "+strings.Repeat("v", 1<<20), "+OK\r\n")
	c.send(strings.Repeat(encode("GET", "k"), 50))
	eventually(t, "the queue fills", func() bool { return srv.Stats().Memory > 0 })
	if err := srv.Close(); err != nil {
		t.Error(err)
	}
}

func TestIdleConnectionGivesBackItsBuffer(t *testing.T) {
	srv := start(t, Config{}, newFake())
	c := dial(t, srv)
	burst := strings.Repeat(encode("PING"), 50_000)
	go func() { _, _ = io.WriteString(c.conn, burst) }() // a failure shows as missing replies
	c.expect(strings.Repeat("+PONG\r\n", 50_000))
	session := srv.list()[0]
	resting := func() bool { // the session removes its read deadline when it has released its large buffers
		session.conn.mu.Lock()
		defer session.conn.mu.Unlock()
		return !session.conn.armed
	}
	eventually(t, "the session rests", resting)
	c.ask("PING", "+PONG\r\n")
}

// brokenListener fails a few times before it accepts.
type brokenListener struct {
	net.Listener
	failures atomic.Int64
	err      error
}

func (l *brokenListener) Accept() (net.Conn, error) {
	if l.failures.Add(-1) >= 0 {
		return nil, &net.OpError{Op: "accept", Err: l.err}
	}
	return l.Listener.Accept()
}

func TestAcceptGoesOnAfterPassingErrors(t *testing.T) {
	for _, c := range []struct {
		err  error
		stop bool
	}{{syscall.EMFILE, false}, {syscall.ECONNABORTED, false}, {syscall.EINVAL, true}, {errors.New("other"), true}} {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		broken := &brokenListener{Listener: ln, err: c.err}
		broken.failures.Store(3)
		cfg := Config{Logger: slog.New(slog.DiscardHandler)}.withDefaults()
		srv := newServer(cfg, dispatch.New(cfg.forDispatcher(), dispatchtest.Backend{Store: newFake()}), broken)
		done := make(chan error, 1)
		go func() { done <- srv.Serve() }()
		if c.stop {
			if err := <-done; !errors.Is(err, c.err) {
				t.Errorf("%v: Serve returned %v", c.err, err)
			}
		} else {
			dial(t, srv).ask("PING", "+PONG\r\n")
		}
		if err := srv.Close(); err != nil {
			t.Error(err)
		}
		if !c.stop {
			if err := <-done; err != nil {
				t.Error(err)
			}
		}
	}
}

func TestListenSaysWhatFailed(t *testing.T) {
	srv := start(t, Config{}, newFake())
	if _, err := Listen(Config{Addr: srv.Addr().String()}, srv.dispatcher); err == nil || !strings.Contains(err.Error(), "listen for Redis clients") {
		t.Errorf("error %v", err)
	}
}
