package resp

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/acl"
	"github.com/raftcask/raftcask/internal/dispatch"
	"github.com/raftcask/raftcask/internal/dispatch/dispatchtest"
)

// leaderless is a backend that has no leader until the test says so.
type leaderless struct {
	*fakeBackend
	leads atomic.Bool
}

func (e *leaderless) Exec(ctx context.Context, calls []command.Call) []command.Reply {
	if !e.leads.Load() {
		return slices.Repeat([]command.Reply{command.NoLeader()}, len(calls))
	}
	return e.fakeBackend.Exec(ctx, calls)
}

func startLeaderless(t *testing.T) (*Server, *leaderless) {
	t.Helper()
	e := &leaderless{fakeBackend: newFake()}
	return startWith(t, Config{}, e, func(cfg *dispatch.Config) { cfg.LeaderWait = time.Hour }), e
}

func awaitBlocked(t *testing.T, srv *Server, n int) {
	t.Helper()
	eventually(t, strconv.Itoa(n)+" clients are blocked", func() bool { return srv.Stats().Blocked == n })
}

func TestHeldCommandsRunInOrderUnlessTheirClientHasLeft(t *testing.T) {
	srv, cluster := startLeaderless(t)
	stays, leaves := dial(t, srv), dial(t, srv)
	value := strings.Repeat("v", 10_000)
	stays.send(encode("SET", "k", value) + encode("MULTI") + encode("INCR", "n") + encode("EXEC"))
	leaves.send(encode("INCRBY", "n", "100"))
	awaitBlocked(t, srv, 2)
	if n := srv.Stats().Memory; n < int64(len(value)) {
		t.Errorf("the held commands count as %d bytes", n)
	}
	stays.send(encode("INCR", "n"))
	leaves.send(encode("INCRBY", "n", "1000"))
	if err := leaves.conn.Close(); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the client that has left is gone", func() bool { return srv.Clients() == 1 })
	cluster.leads.Store(true)
	stays.expect("+OK\r\n+OK\r\n+QUEUED\r\n*1\r\n:1\r\n:2\r\n")
	eventually(t, "the memory is free", func() bool { return srv.Stats().Memory == 0 })
}

func TestSDKIsRefusedAtOnce(t *testing.T) {
	srv, _ := startLeaderless(t)
	c := dial(t, srv)
	c.ask("CLIENT CAPA FAREWELL", "+OK\r\n")
	c.ask("SET k v", "-"+command.NoLeader().Text()+"\r\n")
}

// unknowing is a backend that has not learned its users yet.
type unknowing struct{ *fakeBackend }

func (unknowing) UsersKnown(context.Context) bool { return false }

// TestLoginOfTheSDKIsNotHeld: the SDK says who it is only after its HELLO.
func TestLoginOfTheSDKIsNotHeld(t *testing.T) {
	srv := startWith(t, Config{}, unknowing{newFake()}, func(cfg *dispatch.Config) { cfg.LeaderWait = time.Hour })
	c := dial(t, srv)
	c.send(encode("HELLO", "3", "AUTH", "u", "secret") + encode("PING") + encode("INFO", "raft") + encode("CLIENT", "CAPA", "FAREWELL", "INDEPENDENT"))
	c.expect("-CLUSTERDOWN")
}

// joining is a backend that does not know the users until it has joined its cluster.
type joining struct {
	*withUsers
	joined atomic.Bool
}

func (j *joining) UsersKnown(context.Context) bool { return j.joined.Load() }

func TestNewNodeDoesNotSayThatTheClusterHasNoPassword(t *testing.T) {
	node := &joining{withUsers: newWithUsers("")}
	srv := startWith(t, Config{}, node, func(cfg *dispatch.Config) { cfg.LeaderWait = time.Hour })
	c := dial(t, srv)
	c.send(encode("AUTH", "secret") + encode("INCR", "n"))
	awaitBlocked(t, srv, 1)
	node.users.Store(acl.New("secret"))
	node.joined.Store(true)
	c.expect("+OK\r\n:1\r\n")
}

// undecided is a backend that never learns the outcome of a write.
type undecided struct {
	*fakeBackend
	entered chan struct{}
}

func (u undecided) Exec(ctx context.Context, _ []command.Call) []command.Reply {
	u.entered <- struct{}{}
	<-ctx.Done()
	return []command.Reply{command.Unknown("no leader")}
}

func TestStoppingServerEndsNoProgramWithUNKNOWN(t *testing.T) {
	node := undecided{newFake(), make(chan struct{}, 2)}
	srv := startWith(t, Config{DrainTimeout: time.Millisecond}, node, func(cfg *dispatch.Config) { cfg.LeaderWait = time.Hour })
	plain, sdk := dial(t, srv), dial(t, srv)
	sdk.ask("CLIENT CAPA FAREWELL", "+OK\r\n")
	for _, c := range []*client{plain, sdk} {
		c.send(encode("INCR", "n"))
		<-node.entered
	}
	if err := srv.Close(); err != nil {
		t.Fatal(err)
	}
	plain.expectEnd()
	sdk.expect("-UNKNOWN")
}

func TestStoppingServerClosesWithoutAnErrorReply(t *testing.T) {
	srv, cluster := startLeaderless(t)
	cluster.leads.Store(true)
	worker, watcher, held, sdk := dial(t, srv), dial(t, srv), dial(t, srv), dial(t, srv)
	worker.send(encode("INCR", "n") + encode("BRPOP", "q", "0") + encode("PING"))
	worker.expect(":1\r\n")
	watcher.ask("WATCH k", "+OK\r\n")
	watcher.ask("MULTI", "+OK\r\n")
	sdk.ask("CLIENT CAPA FAREWELL", "+OK\r\n")
	sdk.send(encode("BRPOP", "q", "0"))
	awaitBlocked(t, srv, 2)
	cluster.leads.Store(false)
	watcher.send(encode("EXEC"))
	held.send(encode("PING") + encode("INCR", "n") + encode("PING"))
	awaitBlocked(t, srv, 4)
	if err := srv.Close(); err != nil {
		t.Fatal(err)
	}
	held.expect("+PONG\r\n")
	for _, c := range []*client{worker, watcher, held} {
		c.expectEnd()
	}
	if got := sdk.next(); !strings.Contains(got, " not applied: ") {
		t.Errorf("the SDK got %q", got)
	}
}

// cutOff is a backend that never finds a leader.
type cutOff struct{ dispatch.Backend }

func (cutOff) LeaderTerm(context.Context) uint64 { return 0 }

// TestStopDoesNotWaitForALeader: when all nodes stop together, a write may be left that waits for
// its outcome.
func TestStopDoesNotWaitForALeader(t *testing.T) {
	fake, entered := newFake(), make(chan struct{})
	fake.before = func(ctx context.Context, _ []command.Call) {
		close(entered)
		<-ctx.Done()
	}
	cfg := Config{Addr: "127.0.0.1:0", DrainTimeout: time.Hour, Logger: slog.New(slog.DiscardHandler)}
	srv, err := Listen(cfg, dispatch.New(cfg.forDispatcher(), cutOff{dispatchtest.Backend{Store: fake}}))
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 2)
	go func() { ended <- srv.Serve() }()
	c := dial(t, srv)
	c.send(encode("INCR", "n"))
	<-entered
	go func() { ended <- srv.Close() }()
	c.expect(":1\r\n")
	if err := errors.Join(<-ended, <-ended); err != nil {
		t.Error(err)
	}
}

// TestStoppingServerAnswersWhatHasArrived: a library would send the whole pipeline again if a reply
// were missing, and the first INCR would count twice.
func TestStoppingServerAnswersWhatHasArrived(t *testing.T) {
	fake, entered, leave := newFake(), make(chan struct{}, 2), make(chan struct{})
	fake.before = func(context.Context, []command.Call) {
		entered <- struct{}{}
		<-leave
	}
	srv := start(t, Config{}, fake)
	c, incr := dial(t, srv), encode("INCR", "n")
	c.send(incr + incr[:5])
	<-entered
	closed := make(chan error, 1)
	go func() { closed <- srv.Close() }()
	eventually(t, "the server closes", srv.closed)
	c.send(incr[5:])
	close(leave)
	c.expect(":1\r\n:2\r\n")
	c.expectEnd()
	if err := <-closed; err != nil {
		t.Error(err)
	}
}

func TestPipelineThatIsWrittenBeforeAnythingIsReadGetsAllReplies(t *testing.T) {
	const n = 40_000 // 20 MB in each direction, which is more than the sockets hold
	srv := start(t, Config{MaxPendingBytes: 64 << 10}, newFake())
	c, pad := dial(t, srv), strings.Repeat("v", 500)
	var request, want strings.Builder
	for i := range n {
		request.WriteString(encode("ECHO", pad+strconv.Itoa(i)))
		want.WriteString(bulk(pad + strconv.Itoa(i)))
	}
	c.send(request.String())
	if err := c.conn.CloseWrite(); err != nil { // as netcat does
		t.Fatal(err)
	}
	if got, err := io.ReadAll(c.in); err != nil || string(got) != want.String() {
		t.Errorf("got %d bytes (%v), want %d", len(got), err, want.Len())
	}
}
