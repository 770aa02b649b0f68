package resp

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/dispatch"
	"github.com/raftcask/raftcask/internal/dispatch/dispatchtest"
)

// TestTransactionIsOneCall: what is sent between MULTI and EXEC reaches the backend whole or not at
// all.
func TestTransactionIsOneCall(t *testing.T) {
	fake := newFake()
	srv := start(t, Config{}, fake)
	c := dial(t, srv)
	c.send("SET a 1\r\nMULTI\r\nINCR a\r\nGET a\r\nEXEC\r\nGET a\r\n")
	c.expect("+OK\r\n+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n:2\r\n$1\r\n2\r\n$1\r\n2\r\n")
	if runs := fake.takeRuns(); len(runs) != 1 || runs[0] != 3 {
		t.Errorf("runs of %v calls, want one of SET, EXEC and GET", runs)
	}
	c.send("MULTI\r\nSET a 5\r\nINCR\r\nSET a 6\r\nEXEC\r\nGET a\r\n")
	c.expect("+OK\r\n+QUEUED\r\n-ERR wrong number of arguments for 'incr' command\r\n+QUEUED\r\n" +
		"-EXECABORT Transaction discarded because of previous errors.\r\n$1\r\n2\r\n")
	c.send("MULTI\r\nSET a 7\r\n")
	c.expect("+OK\r\n+QUEUED\r\n")
	c.conn.Close()
	dial(t, srv).ask("GET a", "$1\r\n2\r\n")
}

// A node also refuses a valid ONCE, while it has no data and reaches no leader.
func TestRefusedExecEndsTheTransaction(t *testing.T) {
	c := dial(t, start(t, Config{}, newFake()))
	for _, exec := range []string{"ONCE slot 0 EXEC", "EXEC now"} {
		c.send("MULTI\r\nSET a 1\r\n" + exec + "\r\nEXISTS a\r\n")
		c.expect("+OK\r\n+QUEUED\r\n")
		if reply := c.next(); reply[0] != '-' {
			t.Errorf("%s got %q", exec, reply)
		}
		c.expect(":0\r\n")
	}
}

// TestSecondWatchForgetsNothing: what others have written since the first WATCH still makes EXEC
// fail.
func TestSecondWatchForgetsNothing(t *testing.T) {
	srv := start(t, Config{}, newFake())
	c := dial(t, srv)
	c.ask("WATCH a", "+OK\r\n")
	dial(t, srv).ask("SET a theirs", "+OK\r\n")
	c.send("WATCH a\r\nMULTI\r\nSET a mine\r\nEXEC\r\n")
	c.expect("+OK\r\n+OK\r\n+QUEUED\r\n*-1\r\n")
}

// TestTransactionTooLarge: a transaction may be as large as a single command. If an argument is too
// long, the whole transaction is discarded.
func TestTransactionTooLarge(t *testing.T) {
	c := dial(t, start(t, Config{MaxCommandBytes: 4 << 20, MaxValueBytes: 1 << 20}, newFake()))
	long := strings.Repeat("x", 1<<20)
	discarded := "-EXECABORT Transaction discarded because of previous errors.\r\n"
	c.ask("MULTI", "+OK\r\n")
	for range 3 {
		c.ask("SET a "+long, "+QUEUED\r\n")
	}
	c.ask("SET a "+long, "-ERR not applied: the transaction is too large, the limit is 4194304 bytes\r\n")
	c.ask("SET a 1", "+QUEUED\r\n")
	c.ask("EXEC", discarded)
	c.ask("MULTI", "+OK\r\n")
	c.ask("SET a 1", "+QUEUED\r\n")
	c.ask("SET b "+long+"x", "-ERR not applied: an argument of 1048577 bytes is too long, the limit is 1048576 (--max-value-bytes)\r\n")
	c.ask("EXEC", discarded)
	c.ask("GET a", "$-1\r\n")
}

// TestRefusedWatchProtects: a client may overlook that its WATCH failed. Its EXEC must then write
// nothing. If an EXEC with watched keys is refused, the keys are not watched any more, so a library
// must not send the EXEC again.
func TestRefusedWatchProtects(t *testing.T) {
	fake := newFake()
	c := dial(t, start(t, Config{}, refusingSome{fake, func(call command.Call) bool { return call.Spec.Name == "watch" }}))
	refused := "-" + command.NotApplied("no").Text() + "\r\n"
	c.send("WATCH a\r\nMULTI\r\nSET a 1\r\nEXEC\r\nGET a\r\n")
	c.expect(refused + "+OK\r\n+QUEUED\r\n-EXECABORT Transaction discarded because a WATCH before it failed.\r\n")
	c.next()

	c = dial(t, start(t, Config{}, refusingSome{fake, func(call command.Call) bool { return call.Spec.Name == "exec" }}))
	c.send("WATCH a\r\nMULTI\r\nSET a 1\r\nEXEC\r\n")
	c.expect("+OK\r\n+OK\r\n+QUEUED\r\n-EXECABORT Transaction discarded, " + refused[1:])
}

// refusingSome is a backend that refuses a batch if its first call matches.
type refusingSome struct {
	*fakeBackend
	which func(command.Call) bool
}

func (r refusingSome) Exec(ctx context.Context, calls []command.Call) []command.Reply {
	if r.which(calls[0]) {
		return []command.Reply{command.NotApplied("no")}
	}
	return r.fakeBackend.Exec(ctx, calls)
}

// levelUnknown is a node whose own data is at the floor, and whose leader is silent.
type levelUnknown struct{ dispatch.Backend }

func (levelUnknown) NeedLevel(ctx context.Context, _ int) error {
	<-ctx.Done()
	return errors.New("no leader has answered")
}

// TestTransactionIsNotAppliedWithoutItsNewCommand: the cluster may have the command's level,
// although this node cannot learn that. So the node must not deny that, nor run the other commands
// alone.
func TestTransactionIsNotAppliedWithoutItsNewCommand(t *testing.T) {
	fcall, _ := command.Find([]byte("fcall"))
	fcall.Level = keyspace.KnownLevel
	t.Cleanup(func() { fcall.Level = 0 })
	cfg := Config{Addr: "127.0.0.1:0", Logger: slog.New(slog.DiscardHandler)}
	srv, err := Listen(cfg, dispatch.New(cfg.forDispatcher(), levelUnknown{dispatchtest.Backend{Store: newFake()}}))
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- srv.Serve() }()
	c := dial(t, srv)
	c.send("MULTI\r\nFCALL debit 1 a\r\nSET b 1\r\nHLEN h\r\nFCALL debit 1 b\r\nEXEC\r\nEXISTS b\r\n")
	for i, want := range []string{"+OK", "no leader", "+QUEUED", "+QUEUED", "no leader", "-EXECABORT", ":0"} {
		if got := c.next(); !strings.Contains(got, want) {
			t.Errorf("reply %d is %q, want %q", i, got, want)
		}
	}
	// go-redis sends a whole pipeline again after CLUSTERDOWN, so its other commands must not run.
	c.send("FCALL debit 1 a\r\nINCR b\r\n")
	for range 2 {
		if got := c.next(); !strings.HasPrefix(got, "-CLUSTERDOWN") {
			t.Errorf("a command of the pipeline got %q", got)
		}
	}
	if err := errors.Join(srv.Close(), <-ended); err != nil {
		t.Error(err)
	}
}
