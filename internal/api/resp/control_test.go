package resp

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/describe"
	"github.com/raftcask/raftcask/internal/dispatch"
)

// TestKilledClientsAreGone: a client that kills its own connection still gets its reply first.
func TestKilledClientsAreGone(t *testing.T) {
	srv := start(t, Config{}, newFake())
	c := dial(t, srv)
	c.ask("PING", "+PONG\r\n")
	for _, kill := range []struct{ who, want string }{
		{"ADDR", "+OK\r\n"}, {"addr ADDR SKIPME no", ":1\r\n"}, {"TYPE normal USER default", ":1\r\n"}, {"ID NUMBER", ":1\r\n"},
	} {
		other := dial(t, srv)
		c.ask("CLIENT KILL "+strings.NewReplacer("ADDR", other.conn.LocalAddr().String(), "NUMBER", other.id()).Replace(kill.who), kill.want)
		if _, err := other.in.ReadByte(); err == nil {
			t.Errorf("%s: the connection goes on", kill.who)
		}
		eventually(t, "the server forgets it", func() bool { return srv.Clients() == 1 })
	}
	subscriber := dial(t, srv)
	subscriber.send("SUBSCRIBE +switch-master\r\n")
	subscriber.next()
	c.ask("CLIENT KILL TYPE normal SKIPME no", ":1\r\n")
	c.expectEnd()
	dial(t, srv).ask("CLIENT KILL TYPE pubsub", ":1\r\n")
	subscriber.expectEnd()
}

// TestPausedClientsWait: clients wait until the pause is over. A pause of writes does not delay
// reads.
func TestPausedClientsWait(t *testing.T) {
	srv := startHolding(t, Config{}, newFake(), testTimeout)
	c, other := dial(t, srv), dial(t, srv)
	id := other.id()
	c.ask("CLIENT PAUSE 1000000 WRITE", "+OK\r\n")
	other.ask("GET k", "$-1\r\n")
	other.send(encode("EVAL_RO", "return 1", "0"))
	other.next()
	other.send(encode("SET", "k", "v"))
	eventually(t, "the write has arrived", func() bool {
		c.send(encode("CLIENT", "LIST", "ID", id))
		return strings.Contains(c.next(), "cmd=set")
	})
	c.ask("GET k", "$-1\r\n")
	c.ask("CLIENT UNPAUSE", "+OK\r\n")
	other.expect("+OK\r\n")
	c.ask("CLIENT PAUSE 1", "+OK\r\n")
	c.ask("GET k", "$1\r\nv\r\n")
	c.ask("CLIENT PAUSE 1000000", "+OK\r\n") // the server must be able to close during a pause
	c.send(encode("GET", "k"))
}

// TestWriteIsNotAppliedLongAfterAPause: by then its client has given up, and perhaps done something
// else.
func TestWriteIsNotAppliedLongAfterAPause(t *testing.T) {
	srv := startHolding(t, Config{}, newFake(), time.Millisecond)
	c := dial(t, srv)
	c.ask("CLIENT PAUSE 1000000 WRITE", "+OK\r\n")
	c.ask("SET k v", "-TRYAGAIN not applied: the clients of this node are paused (CLIENT PAUSE)\r\n")
	c.ask("CLIENT UNPAUSE", "+OK\r\n")
	c.ask("GET k", "$-1\r\n")
}

// TestClientThatIsClosedLeavesNoWriteBehind: nobody waits for the reply, and --client-memory does
// not count the command any more. So the node must not keep it until its time is over.
func TestClientThatIsClosedLeavesNoWriteBehind(t *testing.T) {
	fake, running, ended := newFake(), make(chan bool), make(chan error, 1)
	fake.before = func(ctx context.Context, _ []command.Call) {
		close(running)
		select {
		case <-ctx.Done():
		case <-time.After(testTimeout):
		}
		ended <- context.Cause(ctx)
	}
	srv := start(t, Config{}, fake)
	dial(t, srv).send(encode("SET", "k", "v"))
	<-running
	dial(t, srv).ask("CLIENT KILL SKIPME yes", ":1\r\n")
	if err := <-ended; !errors.Is(err, command.ErrGone) {
		t.Errorf("the write ended with %v", err)
	}
}

// slowClose is a connection that takes a while to close.
type slowClose struct{ net.Conn }

func (c slowClose) Close() error {
	time.Sleep(50 * time.Millisecond)
	return c.Conn.Close()
}

// TestClientThatIsClosedGetsNoEarlyUnknown: a follower closes a client while its write is on the
// way to the leader. Before this was fixed, the client could get UNKNOWN at once. It read the key
// and wrote it again, and then the first write was applied.
func TestClientThatIsClosedGetsNoEarlyUnknown(t *testing.T) {
	fake, running := newFake(), make(chan bool)
	fake.before = func(ctx context.Context, _ []command.Call) {
		close(running)
		<-ctx.Done()
	}
	srv := start(t, Config{}, fake)
	near, far := net.Pipe()
	defer near.Close()
	srv.accept(slowClose{far}, redisPort)
	go func() { _, _ = near.Write([]byte(encode("SET", "k", "v"))) }() // after an error, nothing runs
	<-running
	replies := make(chan []byte)
	go func() {
		all, _ := io.ReadAll(near) // it ends when the connection is closed
		replies <- all
	}()
	dial(t, srv).ask("CLIENT KILL SKIPME yes", ":1\r\n")
	if got := <-replies; len(got) > 0 {
		t.Errorf("the client got %q", got)
	}
}

// TestPauseLeavesAWriteNoMoreTime: the wait for the end of a pause counts as part of the time that
// a write may take. Otherwise a write could be applied 3.3 s after it was sent, when its client has
// given up.
func TestPauseLeavesAWriteNoMoreTime(t *testing.T) {
	fake := newFake()
	var end time.Time
	fake.before = func(ctx context.Context, _ []command.Call) { end, _ = ctx.Deadline() }
	srv := startHolding(t, Config{}, fake, testTimeout)
	c := dial(t, srv)
	c.ask("CLIENT PAUSE 50", "+OK\r\n")
	before := time.Now()
	c.send(encode("SET", "k", "v"))
	c.expect("+OK\r\n")
	if left := end.Sub(before); left <= 0 || left > testTimeout {
		t.Errorf("it had %v", left)
	}
}

// TestClientThatWantsNoRepliesGetsNone: not even errors.
func TestClientThatWantsNoRepliesGetsNone(t *testing.T) {
	c := dial(t, start(t, Config{}, newFake()))
	lines := []string{
		"SET n 1", "CLIENT REPLY OFF", "INCR n", "PING", "NONSENSE", "CLIENT REPLY SKIP", "CLIENT REPLY ON", // the replies: OK, OK
		"CLIENT REPLY SKIP", "INCR n", "INCR n", "CLIENT REPLY maybe", // the replies: 4, error
	}
	for _, line := range lines {
		c.send(encode(strings.Fields(line)...))
	}
	c.expect("+OK\r\n+OK\r\n:4\r\n-ERR syntax error\r\n")
}

// TestClientThatAskedForItIsClosedLast: when the clients hold too much memory, those that have sent
// CLIENT NO-EVICT ON are closed last.
func TestClientThatAskedForItIsClosedLast(t *testing.T) {
	const mib = 1 << 20
	srv := startWith(t, Config{}, newFake(), withClientMemory(20*mib))
	c := dial(t, srv)
	c.ask("CLIENT NO-EVICT ON", "+OK\r\n")
	text := strings.Repeat("x", 7*mib)
	c.send(fmt.Sprintf("*2\r\n$4\r\nECHO\r\n$%d\r\n%s", len(text)+1, text))
	for range 4 {
		other := dial(t, srv)
		go func() { _, _ = io.WriteString(other.conn, encode("GET", "k")[:13]+"$7000000\r\n"+text[:6*mib]) }() // ends when the connection is closed
	}
	eventually(t, "others are closed", func() bool { return srv.Stats().Evicted > 0 && srv.Stats().Memory <= 20*mib })
	c.send("x\r\n")
	c.expect(bulk(text + "x"))
}

// TestSlowCommandsAreFound: SLOWLOG shows slow commands and their clients. CONFIG SET changes what
// counts as slow.
func TestSlowCommandsAreFound(t *testing.T) {
	fake := newFake()
	fake.before = func(_ context.Context, calls []command.Call) {
		if len(calls[0].Args) > 3 {
			time.Sleep(5 * time.Millisecond) // Sleep takes at least this long, so the command counts as slow
		}
	}
	srv := start(t, Config{}, fake)
	c := dial(t, srv)
	srv.dispatcher.SetPolicy(dispatch.Policy{SlowerThanMicros: 5000, SlowLogLen: 128})
	c.ask("CLIENT SETNAME me", "+OK\r\n")
	c.ask("SET k v PX 100000", "+OK\r\n")
	c.send(encode("MULTI") + encode("MSET", "a", strings.Repeat("x", 200), "b", "y") + encode("EXEC"))
	c.expect("+OK\r\n+QUEUED\r\n*1\r\n+OK\r\n")
	c.send(encode("SLOWLOG", "GET"))
	got := c.next()
	for _, want := range []string{
		bulk("SET") + bulk("k") + bulk("v") + bulk("PX") + bulk("100000"), bulk(c.conn.LocalAddr().String()) + bulk("me"),
		bulk("exec") + bulk("MSET") + bulk("a") + bulk(strings.Repeat("x", 128)+"... (72 more bytes)") + bulk("b") + bulk("y"),
	} {
		if !strings.Contains(got, want) {
			t.Errorf("SLOWLOG GET has no %q: %q", want, got)
		}
	}
	srv.dispatcher.SetPolicy(dispatch.Policy{SlowerThanMicros: 5000, SlowLogLen: 1})
	c.ask("SLOWLOG LEN", ":1\r\n")
	c.ask("SLOWLOG RESET", "+OK\r\n")
	c.ask("SLOWLOG GET -1", "*0\r\n")
}

// TestEachCommandIsCounted: refused and failed commands are counted too. CONFIG RESETSTAT clears
// the counters.
func TestEachCommandIsCounted(t *testing.T) {
	srv := start(t, Config{}, newFake())
	c := dial(t, srv)
	for _, line := range []string{
		"SET k v", "GET k", "GET k", "INCR k", "GET", "PING", "OBJECT ENCODING k", "MULTI", "GET k", "EXEC", "NONSENSE",
		"MGET k none", "EVAL x 0", "LATENCY HISTOGRAM get object",
	} {
		c.send(encode(strings.Fields(line)...))
		if got := c.next(); strings.HasPrefix(line, "LATENCY") && (!strings.HasPrefix(got, "*4\r\n$3\r\nget\r\n*4\r\n$5\r\ncalls\r\n:2\r\n") ||
			!strings.Contains(got, "object|encoding")) {
			t.Errorf("%s: %q", line, got)
		}
	}
	info := func() string { return describe.Info([][]byte{[]byte("INFO"), []byte("ALL")}, srv.Sections()).Text() }
	for _, want := range []string{
		"cmdstat_get:calls=2,", ",rejected_calls=1,failed_calls=0\r\n", "cmdstat_incr:calls=1,", ",rejected_calls=0,failed_calls=1\r\n",
		"cmdstat_ping:calls=1,", "cmdstat_exec:calls=1,", "cmdstat_object|encoding:calls=1,", "errorstat_ERR:count=4\r\n",
	} {
		if !strings.Contains(info(), want) {
			t.Errorf("no %q in\n%s", want, info())
		}
	}
	if s := srv.Stats(); s.Hits != 3 || s.Misses != 1 || s.Errors != 4 {
		t.Errorf("%d keys found, %d not, %d errors", s.Hits, s.Misses, s.Errors)
	}
	if reads, writes := srv.BatchTimes(); reads.Count == 0 || writes.Count != 4 {
		t.Errorf("%d batches of reads, %d of writes", reads.Count, writes.Count)
	}
	srv.ResetStats()
	if got := info(); got != "# Commandstats\r\n\r\n# Errorstats\r\n" {
		t.Errorf("after a reset: %q", got)
	}
	if shown, all := srv.StatsSinceReset(), srv.Stats(); shown.Accepted != 0 || all.Accepted != 1 || shown.Commands >= all.Commands {
		t.Errorf("after a reset, INFO has %+v, and the metrics have %+v", shown, all)
	}
}

// TestMetricsCallNoFailedLoginOK: AUTH was counted as ok, whatever the reply was.
func TestMetricsCallNoFailedLoginOK(t *testing.T) {
	srv := start(t, Config{}, newFake())
	c := dial(t, srv)
	c.send(encode("AUTH", "nobody", "wrong"))
	if got := c.next(); got[0] != '-' {
		t.Fatal(got)
	}
	srv.EachCommand(func(name, outcome string, n uint64) {
		if name == "auth" && outcome == "ok" && n > 0 {
			t.Error("the failed login counts as ok")
		}
	})
}

// TestMetricsHaveStaleReads: the SDK sends them as RAFTCASK READ.
func TestMetricsHaveStaleReads(t *testing.T) {
	srv := start(t, Config{}, newFake())
	c := dial(t, srv)
	c.send(encode("RAFTCASK", "READ", "ANY", "GET", "k"))
	c.next()
	if reads, _ := srv.BatchTimes(); reads.Count != 1 {
		t.Errorf("%d batches of reads, want 1", reads.Count)
	}
}

// TestMonitorShowsWhatOthersSend: arguments are quoted as in Redis. Commands that may contain
// passwords are left out.
func TestMonitorShowsWhatOthersSend(t *testing.T) {
	srv := start(t, Config{}, newFake())
	m, other := dial(t, srv), dial(t, srv)
	m.ask("MULTI", "+OK\r\n")
	m.ask("MONITOR", "-ERR Command not allowed inside a transaction\r\n")
	m.ask("DISCARD", "+OK\r\n")
	m.ask("MONITOR", "+OK\r\n")
	other.send(encode("AUTH", "secret") + encode("CONFIG", "SET", "a", "b") + encode("set", "k", "\a\b\t\n\v\f\r\x00é\"\\ ~") + encode("GET", "k"))
	for _, want := range []string{`"set" "k" "\a\b\t\n\x0b\x0c\r\x00\xc3\xa9\"\\ ~"`, `"GET" "k"`} {
		if got := m.next(); !strings.HasSuffix(got, " [0 "+other.conn.LocalAddr().String()+"] "+want+"\r\n") {
			t.Errorf("got %q, want %s", got, want)
		}
	}
	m.ask("QUIT", "+OK\r\n")
	m.expectEnd()
	dial(t, srv).ask("MONITOR", "+OK\r\n") // the server must be able to close
}

func TestMonitorKeepsItsConnectionAtPingAndReset(t *testing.T) {
	srv := start(t, Config{}, newFake())
	m, other := dial(t, srv), dial(t, srv)
	m.ask("MONITOR", "+OK\r\n")
	m.ask("PING", "+PONG\r\n")
	if got := m.next(); !strings.HasSuffix(got, "\"PING\"\r\n") {
		t.Errorf("got %q, want the line for PING", got)
	}
	m.ask("SET k mine", "-ERR Replica can't interact with the keyspace\r\n")
	m.ask("RESET", "+RESET\r\n")
	other.ask("GET k", "$-1\r\n")
	m.ask("SET k v", "+OK\r\n")
	m.ask("GET k", "$1\r\nv\r\n")
}

// TestUserWhoIsOffHearsNothing: a client that has sent MONITOR or SUBSCRIBE often sends no further
// command. So the server must check the client's user before each message.
func TestUserWhoIsOffHearsNothing(t *testing.T) {
	srv := start(t, Config{}, newWithUsers(""))
	admin, monitor, subscriber := dial(t, srv), dial(t, srv), dial(t, srv)
	admin.ask("ACL SETUSER bob on >pw ~* &* +@all", "+OK\r\n")
	subscriber.ask("AUTH bob pw", "+OK\r\n")
	subscriber.ask("SUBSCRIBE +switch-master", "*3\r\n$9\r\nsubscribe\r\n$14\r\n+switch-master\r\n:1\r\n")
	monitor.ask("AUTH bob pw", "+OK\r\n")
	monitor.ask("MONITOR", "+OK\r\n")
	admin.ask("ACL SETUSER bob off", "+OK\r\n")
	admin.ask("SET k secret", "+OK\r\n")
	srv.Announce("+switch-master", "secret")
	monitor.expectEnd()
	subscriber.expectEnd()
}

// TestUserWhoIsOffWritesNothingAfterAPause: the server checked the command before the pause, and
// must check it again after the pause.
func TestUserWhoIsOffWritesNothingAfterAPause(t *testing.T) {
	srv := start(t, Config{}, newWithUsers(""))
	admin, bob := dial(t, srv), dial(t, srv)
	admin.ask("ACL SETUSER bob on >pw ~* +@all", "+OK\r\n")
	bob.ask("AUTH bob pw", "+OK\r\n")
	admin.ask("CLIENT PAUSE 60000 WRITE", "+OK\r\n")
	bob.send(encode("SET", "k", "v"))
	eventually(t, "the write was checked", func() bool {
		return slices.ContainsFunc(srv.list(), func(c *session) bool {
			spec := c.lastSpec.Load()
			return spec != nil && spec.Name == "set"
		})
	})
	admin.ask("ACL SETUSER bob off", "+OK\r\n")
	admin.ask("CLIENT UNPAUSE", "+OK\r\n")
	bob.expect(learned)
	admin.ask("GET k", "$-1\r\n")
}

// TestUserWhoIsOffGetsNothingByReadingSlowly: before this was fixed, the commands of a long
// pipeline were checked only when they arrived. But they ran after the client had read the replies
// before them, which could be hours later.
func TestUserWhoIsOffGetsNothingByReadingSlowly(t *testing.T) {
	const pending = 1 << 20
	for _, cut := range []bool{false, true} {
		backend := newWithUsers("")
		srv := start(t, Config{MaxPendingBytes: pending}, cutting{backend, cut})
		admin, bob := dial(t, srv), dial(t, srv)
		admin.ask("ACL SETUSER bob on >pw ~* +@all", "+OK\r\n")
		bob.ask("AUTH bob pw", "+OK\r\n")
		big := strings.Repeat("x", 7<<20)
		admin.send(encode("SET", "big", big))
		admin.expect("+OK\r\n")
		const gets = 5
		batch := strings.Repeat(encode("GET", "big"), gets)
		if !cut {
			batch += encode("TIME") // ends the batch
		}
		bob.send(batch + encode("SET", "k", "v"))
		eventually(t, "the server waits for the client", func() bool {
			return slices.ContainsFunc(srv.list(), func(c *session) bool { return c.out.Pending() > pending })
		})
		admin.ask("ACL SETUSER bob off", "+OK\r\n")
		for range gets {
			bob.next()
		}
		if !cut {
			bob.next()
		}
		if reply := bob.next(); reply[0] != '-' {
			t.Errorf("cut %v: SET answers %q", cut, reply)
		}
		admin.ask("GET k", "$-1\r\n")
	}
}

// cutting is a backend. If its field cut is set, it leaves the last call of each batch for later.
type cutting struct {
	*withUsers
	cut bool
}

func (b cutting) Exec(ctx context.Context, calls []command.Call) []command.Reply {
	if b.cut && len(calls) > 1 {
		calls = calls[:len(calls)-1]
	}
	return b.withUsers.Exec(ctx, calls)
}
