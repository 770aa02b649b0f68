package resp

import (
	"context"
	"fmt"
	"io"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/raftcask/raftcask/internal/command"
)

// TestPipelineIsOneRun: consecutive data commands are submitted together, even with connection
// commands between them. The replies keep their order.
func TestPipelineIsOneRun(t *testing.T) {
	fake := newFake()
	c := dial(t, start(t, Config{}, fake))
	c.send(encode("SET", "k", "1") + encode("PING") + encode("GET", "k") + encode("FOO") + encode("SET", "k", "2") +
		encode("HELLO", "3") + encode("HELLO") + encode("GET", "none") + encode("SET", "", "x") + encode("GET", "k") + encode("HELLO", "2") + encode("GET", "none"))
	c.expect("+OK\r\n+PONG\r\n$1\r\n1\r\n-ERR unknown command 'FOO', with args beginning with: \r\n+OK\r\n")
	for _, what := range []string{"HELLO 3", "HELLO"} {
		if hello := c.next(); !strings.HasPrefix(hello, "%7\r\n") || !strings.Contains(hello, "proto\r\n:3\r\n") {
			t.Errorf("%s: %q", what, hello)
		}
	}
	c.expect("_\r\n-ERR not applied: a key must have at least one byte\r\n$1\r\n2\r\n")
	if hello := c.next(); !strings.HasPrefix(hello, "*14\r\n") || !strings.Contains(hello, "proto\r\n:2\r\n") {
		t.Errorf("HELLO 2: %q", hello)
	}
	c.expect("$-1\r\n")
	if runs := fake.takeRuns(); !slices.Equal(runs, []int{6}) {
		t.Errorf("runs of %d calls, want one of 6", runs)
	}
	// A command about the node, such as ROLE, ends a run: the commands before it must run first.
	c.send(encode("SET", "k", "1") + encode("ROLE") + encode("GET", "k"))
	c.expect("+OK\r\n*3\r\n$6\r\nmaster\r\n:0\r\n*0\r\n$1\r\n1\r\n")
	if runs := fake.takeRuns(); !slices.Equal(runs, []int{1, 1}) {
		t.Errorf("runs of %d calls, want two of 1", runs)
	}
}

// sparing is a backend that answers at most two calls at a time.
type sparing struct{ *fakeBackend }

func (s sparing) Exec(ctx context.Context, calls []command.Call) []command.Reply {
	return s.fakeBackend.Exec(ctx, calls[:min(len(calls), 2)])
}

// TestPipelineIsAnsweredInParts: if replies are long, a backend may answer only the first commands
// of a batch. It gets the others again.
func TestPipelineIsAnsweredInParts(t *testing.T) {
	fake := newFake()
	c := dial(t, start(t, Config{}, sparing{fake}))
	c.send(encode("PING") + encode("SET", "k", "1") + encode("INCR", "k") + encode("ECHO", "x") + encode("INCR", "k") + encode("GET", "k") +
		encode("INCR", "k") + encode("PING"))
	c.expect("+PONG\r\n+OK\r\n:2\r\n$1\r\nx\r\n:3\r\n$1\r\n3\r\n:4\r\n+PONG\r\n")
	if runs := fake.takeRuns(); !slices.Equal(runs, []int{2, 2, 1}) {
		t.Errorf("runs of %d calls", runs)
	}
}

// TestBackendMayKeepItsCalls: the backend may still evaluate a write after the client has given up
// waiting for it.
func TestBackendMayKeepItsCalls(t *testing.T) {
	fake := newFake()
	var mu sync.Mutex
	kept := map[string][]command.Call{} // by the key of the SET
	fake.before = func(_ context.Context, calls []command.Call) {
		mu.Lock()
		defer mu.Unlock()
		kept[string(calls[0].Args[1])] = calls
	}
	c := dial(t, start(t, Config{}, fake))
	for i := range 10 {
		c.ask(fmt.Sprintf("SET k%d %s", i, strings.Repeat("v", 8<<10)), "+OK\r\n")
	}
	mu.Lock()
	defer mu.Unlock()
	for key, calls := range kept {
		if now := string(calls[0].Args[1]); now != key {
			t.Errorf("the call for %s is one for %s now", key, now)
		}
	}
}

// refusing is a backend that refuses the next batch after on.Store(true).
type refusing struct {
	*fakeBackend
	on atomic.Bool
}

func (r *refusing) Exec(ctx context.Context, calls []command.Call) []command.Reply {
	if r.on.Swap(false) { // only one batch: the next one would succeed
		return slices.Repeat([]command.Reply{command.NoLeader()}, len(calls))
	}
	return r.fakeBackend.Exec(ctx, calls)
}

// TestRefusalHoldsForTheWholePipeline: go-redis sends a whole pipeline again if the first reply is
// a refusal. So the server must refuse the other commands too, or they would be applied twice.
func TestRefusalHoldsForTheWholePipeline(t *testing.T) {
	backend := &refusing{fakeBackend: newFake()}
	c := dial(t, start(t, Config{}, backend))
	for _, n := range []int{1, 128, 385} { // up to 8 KB, which the server gets in one read
		backend.on.Store(true)
		c.send(strings.Repeat(encode("INCR", "n"), n))
		for range n {
			if got := c.next(); !strings.HasPrefix(got, "-CLUSTERDOWN not applied") {
				t.Fatalf("pipeline of %d: %q", n, got)
			}
		}
		c.ask("GET n", "$-1\r\n") // the next pipeline is served
	}
}

// electing is a backend that knows no leader during the first command about the node.
type electing struct {
	*fakeBackend
	elected atomic.Bool
}

func (e *electing) Server(context.Context, command.Call) command.Reply {
	if !e.elected.Swap(true) {
		return command.NoLeader()
	}
	return command.OK()
}

func TestWriteAfterARefusedStaleReadCountsOnce(t *testing.T) {
	srv := start(t, Config{}, &electing{fakeBackend: newFake()})
	c := redis.NewClient(&redis.Options{Addr: srv.Addr().String()})
	t.Cleanup(func() { _ = c.Close() })
	pipe := c.Pipeline()
	pipe.Do(t.Context(), "RAFTCASK", "READ", 500, "GET", "k")
	count := pipe.Incr(t.Context(), "n")
	if _, err := pipe.Exec(t.Context()); err != nil || count.Val() != 1 {
		t.Errorf("one INCR has counted to %d: %v", count.Val(), err)
	}
}

// slowNode is a backend whose commands about the node take long, as WAIT may.
type slowNode struct{ *refusing }

func (slowNode) Server(context.Context, command.Call) command.Reply {
	time.Sleep(refusalTime)
	return command.Int(0)
}

func TestWriteAfterALongWaitCountsOnce(t *testing.T) {
	t.Parallel()
	backend := slowNode{&refusing{fakeBackend: newFake()}}
	backend.on.Store(true)
	c := dial(t, start(t, Config{}, backend))
	c.send(encode("INCR", "a") + encode("WAIT", "2", "1000") + encode("INCR", "b"))
	if first, _, last := c.next(), c.next(), c.next(); last != first {
		t.Errorf("the first reply makes go-redis repeat the pipeline: %q; the last one is %q", first, last)
	}
}

// TestRefusalHoldsForNoOtherCaller: many callers share the connections of the Go SDK. Before this
// was fixed, all of them had to wait up to a second after one was refused.
func TestRefusalHoldsForNoOtherCaller(t *testing.T) {
	backend := &refusing{fakeBackend: newFake()}
	c := dial(t, start(t, Config{}, backend))
	c.ask("CLIENT CAPA independent", "+OK\r\n")
	backend.on.Store(true)
	c.send(encode("INCR", "n") + encode("TIME") + encode("INCR", "n"))
	if got := c.next(); !strings.HasPrefix(got, "-CLUSTERDOWN not applied") {
		t.Errorf("the first one: %q", got)
	}
	_ = c.next() // the reply to TIME
	if got := c.next(); got != ":1\r\n" {
		t.Errorf("the next one: %q", got)
	}
}

// TestRefusalHoldsAroundALargeValue: if a write of a large value is refused, the command after it
// is refused too. If the command before the write is refused, the write is refused too.
func TestRefusalHoldsAroundALargeValue(t *testing.T) {
	backend := &refusing{fakeBackend: newFake()}
	c := dial(t, start(t, Config{}, backend))
	for _, before := range []int{0, 1} {
		backend.on.Store(true)
		pipeline := strings.Repeat(encode("INCR", "n"), before) + encode("SET", "k", strings.Repeat("v", 100<<10)) + encode("INCR", "n")
		c.send(pipeline[:9<<10]) // the first packets of a slow connection
		time.Sleep(50 * time.Millisecond)
		c.send(pipeline[9<<10:])
		for range before + 2 {
			if got := c.next(); !strings.HasPrefix(got, "-CLUSTERDOWN not applied") {
				t.Errorf("got %q", got)
			}
		}
		c.ask("EXISTS n k", ":0\r\n")
	}
}

// TestRefusalEndsWithItsPipeline: a client that has read the refusal and tries again is served
// immediately, however long the value is.
func TestRefusalEndsWithItsPipeline(t *testing.T) {
	backend := &refusing{fakeBackend: newFake()}
	c := dial(t, start(t, Config{}, backend))
	backend.on.Store(true)
	set := encode("SET", "k", strings.Repeat("v", 100<<10))
	c.send(set)
	if got := c.next(); !strings.HasPrefix(got, "-CLUSTERDOWN not applied") {
		t.Fatalf("got %q", got)
	}
	c.send(set)
	if got := c.next(); got != "+OK\r\n" {
		t.Errorf("the next try: %q", got)
	}
}

// TestRefusalEndsInAnEndlessStream: a client that never pauses is served again.
func TestRefusalEndsInAnEndlessStream(t *testing.T) {
	backend := &refusing{fakeBackend: newFake()}
	backend.on.Store(true)
	c := dial(t, start(t, Config{}, backend))
	done := make(chan struct{})
	defer close(done)
	go func() { // always in the middle of a command
		rest := strings.Repeat(encode("INCR", "n"), 100)
		for sent := "*2\r\n"; ; sent = rest[4:] + "*2\r\n" {
			if _, err := io.WriteString(c.conn, sent); err != nil {
				return
			}
			select {
			case <-done:
				return
			default:
			}
		}
	}()
	for {
		if got := c.next(); got == ":1\r\n" {
			return
		}
	}
}

// TestWholePipelineBeforeTheFirstReply: many clients send a whole pipeline before they read the
// first reply. The replies, 40 MB, are more than the sockets hold.
func TestWholePipelineBeforeTheFirstReply(t *testing.T) {
	srv := start(t, Config{MaxPendingBytes: 64 << 20}, newFake())
	c := dial(t, srv)
	value := strings.Repeat("v", 1000)
	c.ask("SET k "+value, "+OK\r\n")
	c.send(strings.Repeat(encode("GET", "k"), 40_000))
	for range 40_000 {
		c.expect(bulk(value))
	}
	eventually(t, "the queue is accounted for", func() bool { return srv.Stats().Memory == 0 })
	c.ask("PING", "+PONG\r\n") // and the next flush goes straight to the socket again
}

// TestClientThatNeverReadsIsCutOff: its pending output is always bounded, and others are served.
func TestClientThatNeverReadsIsCutOff(t *testing.T) {
	const limit = 1 << 20
	srv := start(t, Config{MaxPendingBytes: limit, WriteTimeout: 200 * time.Millisecond}, newFake())
	c := dial(t, srv)
	c.ask("SET k "+strings.Repeat("v", 10_000), "+OK\r\n")
	go func() { // until the server cuts off the client
		for {
			if _, err := io.WriteString(c.conn, strings.Repeat(encode("GET", "k"), 100)); err != nil {
				return
			}
		}
	}()
	var highest int64
	eventually(t, "the client is cut off", func() bool {
		for _, c := range srv.list() {
			highest = max(highest, int64(c.out.Pending()))
		}
		return srv.Clients() == 0
	})
	const flushBytes = 64 << 10 // as in package wire: a flush in the middle of a batch adds at most this much and one reply
	if highest < limit/2 || highest > limit+2*flushBytes {
		t.Errorf("up to %d bytes were pending, the limit is %d", highest, limit)
	}
	if left := srv.Stats().Memory; left != 0 {
		t.Errorf("%d bytes are still counted as pending", left)
	}
	dial(t, srv).ask("PING", "+PONG\r\n")
}

// TestSlowReaderIsServed: a client that reads little by little is not mistaken for one that does
// not read.
func TestSlowReaderIsServed(t *testing.T) {
	srv := start(t, Config{MaxPendingBytes: 1 << 20}, newFake())
	c := dial(t, srv)
	if err := c.conn.SetReadBuffer(16 << 10); err != nil {
		t.Fatal(err)
	}
	value := strings.Repeat("v", 1<<20)
	c.ask("SET k "+value, "+OK\r\n")
	c.send(strings.Repeat(encode("GET", "k"), 8))
	want := strings.Repeat(bulk(value), 8)
	for len(want) > 0 {
		n := min(len(want), 64<<10)
		c.expect(want[:n])
		want = want[n:]
		runtime.Gosched()
	}
}
