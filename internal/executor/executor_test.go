package executor

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/commandtest"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/wait"
	"github.com/raftcask/raftcask/transport"
)

// fakeGroup is a Group that keeps its data in a map. A write is applied when it is proposed. A test
// that counts its runs needs synctest, because a run also ends after maxRunTime.
type fakeGroup struct {
	mu     sync.Mutex
	data   map[string]string
	leads  bool
	leader string // peer address of the leader, "" when none is known
	// fail returns the error of operation n, counted over all calls of Propose.
	fail     func(n int) error
	confirm  func() error
	lease    func() bool   // reports whether the lease still holds; nil: no lease
	slow     time.Duration // how long each Propose takes
	proposed int
	rounds   int
	runs     []string // "propose 3", "confirm"
	expired  map[string]bool
	written  map[string]bool // what WrittenSince returns for any index
	lookups  int             // how many keys the proposer has looked up
}

func newFakeGroup() *fakeGroup {
	return &fakeGroup{data: map[string]string{}, expired: map[string]bool{}, leads: true}
}

func (g *fakeGroup) IsLeader() bool { g.mu.Lock(); defer g.mu.Unlock(); return g.leads }

func (g *fakeGroup) Leader() (id, peer, resp string, ok bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return "n9", g.leader, "", g.leader != ""
}

func (g *fakeGroup) ProposeLong(context.Context, Long) error { panic("no attempt is slow") }

func (g *fakeGroup) AwaitLong(context.Context, uint64) bool { panic("no attempt is held") }

func (g *fakeGroup) Offer(ctx context.Context, p Proposal) []error {
	n, eval := p.N, p.Eval
	if !p.Deadline.IsZero() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, p.Deadline)
		defer cancel()
	}
	inTime := wait.For(ctx, g.slow)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.runs = append(g.runs, fmt.Sprintf("propose %d", n))
	errs := make([]error, n)
	failed := false
	for i := range n {
		var err error
		if g.fail != nil {
			err = g.fail(g.proposed)
		}
		g.proposed++
		if err == nil && !inTime {
			err = cluster.ErrUnknown
		}
		if errs[i] = err; err != nil {
			failed = true
			continue
		}
		eval(untimedTx{newFakeTx(g, true)}, i)
	}
	if !failed {
		return nil
	}
	return errs
}

func (g *fakeGroup) ConfirmLeader(context.Context) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.rounds++
	g.runs = append(g.runs, "confirm")
	if g.confirm != nil {
		return g.confirm()
	}
	return nil
}

func (g *fakeGroup) LeaderTerm() uint64 { return 1 }

func (g *fakeGroup) Lease(context.Context) func() bool { return g.lease }

func (g *fakeGroup) ReadTx() ReadTx { return newFakeTx(g, false) }

// fakeTx reads and writes the map. A key in g.expired does not exist for readers. The proposer
// deletes such a key when it reads it.
type fakeTx struct {
	command.Tx
	g        *fakeGroup
	proposer bool
	sawGone  bool
}

// untimedTx keeps each attempt.
type untimedTx struct{ command.Tx }

func (untimedTx) Attempt(fn func()) cluster.AttemptResult {
	fn()
	return cluster.AttemptResult{}
}

func newFakeTx(g *fakeGroup, proposer bool) *fakeTx {
	return &fakeTx{Tx: commandtest.New(), g: g, proposer: proposer}
}

func (tx *fakeTx) KeysByDatabase() (keys [keyspace.Databases]int) {
	keys[0] = len(tx.g.data)
	return keys
}

func (tx *fakeTx) ExpiredKeys() [][]byte                  { return nil }
func (tx *fakeTx) InOrder() bool                          { return true }
func (tx *fakeTx) Now() int64                             { return 1_000_000 }
func (tx *fakeTx) Latest() int64                          { return tx.Now() }
func (tx *fakeTx) Index() uint64                          { return 7 }
func (tx *fakeTx) SawExpired() bool                       { return tx.sawGone }
func (tx *fakeTx) Len() int                               { return len(tx.g.data) }
func (tx *fakeTx) WrittenSince(key []byte, _ uint64) bool { return tx.g.written[string(key)] }

// Scan leaves out expired keys after an entry has put the time into the log.
func (tx *fakeTx) Scan(_ uint64, _ int, fn func(key []byte, m command.Meta)) (next uint64) {
	for key := range tx.g.data {
		if !tx.g.expired[key] || tx.g.proposed == 0 {
			tx.sawGone = tx.sawGone || tx.g.expired[key]
			fn([]byte(key), command.Meta{})
		}
	}
	return 0
}

func (tx *fakeTx) Lookup(key []byte) (command.Meta, bool) {
	if tx.proposer {
		tx.g.lookups++
	}
	v, m, ok, _ := tx.Get(key)
	m.ValueLen = len(v)
	return m, ok
}

func (tx *fakeTx) GetPart(key []byte, from, to int) ([]byte, command.Meta, bool, error) {
	v, m, ok, err := tx.Get(key)
	return command.PartOf(v, from, to), m, ok, err
}

func (tx *fakeTx) Get(key []byte) ([]byte, command.Meta, bool, error) {
	if tx.g.expired[string(key)] {
		tx.sawGone = true
		if tx.proposer {
			delete(tx.g.expired, string(key))
			delete(tx.g.data, string(key))
		}
		return nil, command.Meta{}, false, nil
	}
	v, ok := tx.g.data[string(key)]
	return []byte(v), command.Meta{ValueLen: len(v)}, ok, nil
}

func (tx *fakeTx) GetUpTo(key []byte, maxBytes int) ([]byte, command.Meta, bool, error) {
	if len(tx.g.data[string(key)]) > maxBytes {
		return nil, command.Meta{}, false, command.ErrTooMuch
	}
	return tx.Get(key)
}

func (tx *fakeTx) GetAll(keys [][]byte, maxBytes int) ([][]byte, error) {
	return command.GetEach(tx, keys, maxBytes)
}

func (tx *fakeTx) Count(keys [][]byte) (int, error) { return command.CountEach(tx, keys) }

func (tx *fakeTx) Put(key, value []byte, _ int64) error {
	tx.g.data[string(key)] = string(value)
	return nil
}
func (tx *fakeTx) Delete(key []byte) error { delete(tx.g.data, string(key)); return nil }

// fakePeers is the way to the leader.
type fakePeers struct {
	calls int
	call  func(n int, req []byte) ([]byte, error)
}

func (p *fakePeers) Call(ctx context.Context, _ string, _ transport.Kind, _ uint32, req []byte) ([]byte, error) {
	if ctx.Err() != nil {
		return nil, transport.ErrNotSent
	}
	p.calls++
	return p.call(p.calls, req)
}

func newTestExecutor(g *fakeGroup, peers Peers) *Executor {
	return &Executor{
		places: new(places),
		local:  local{long: newLongCommands(), group: g},
		remote: remote{group: g, peers: peers, load: noLoad{}},
	}
}

// calls makes a batch from a text such as "SET k v; GET k".
func calls(t testing.TB, script string) []command.Call {
	t.Helper()
	var out []command.Call
	for line := range strings.SplitSeq(script, ";") {
		args := bytes.Fields([]byte(line))
		spec, ok := command.Find(args[0])
		if !ok || !spec.AcceptsArgs(len(args)) {
			t.Fatalf("no command %q", line)
		}
		out = append(out, command.Call{Spec: spec, Args: args})
	}
	return out
}

// script formats replies like the expected results in the tests.
func script(replies []command.Reply) string {
	parts := make([]string, len(replies))
	for i, r := range replies {
		parts[i] = r.String()
		if r.IsErr() {
			parts[i], _, _ = strings.Cut(r.Text(), " ")
		}
	}
	return strings.Join(parts, "; ")
}

func TestBatchKeepsProgramOrder(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		for _, tc := range []struct{ batch, replies, runs string }{
			{"SET k 1; GET k; SET k 2; GET k", `OK; "1"; OK; "2"`, "propose 4"},
			{"GET k; STRLEN k", `(nil); (integer) 0`, "confirm"},
			{"SET k 1; DBSIZE; SET j 2; DBSIZE; GET k", `OK; (integer) 1; OK; (integer) 2; "1"`, "propose 1 confirm propose 1 confirm"},
			{"GET k; DBSIZE; GET k; SET k 1", `(nil); (integer) 0; (nil); OK`, "confirm propose 1"},
			{"GET k; SET k 1; GET k", `(nil); OK; "1"`, "propose 3"},
		} {
			g := newFakeGroup()
			got := newTestExecutor(g, nil).Exec(t.Context(), calls(t, tc.batch))
			if script(got) != tc.replies {
				t.Errorf("%s\n got %s\nwant %s", tc.batch, script(got), tc.replies)
			}
			if runs := strings.Join(g.runs, " "); runs != tc.runs {
				t.Errorf("%s: runs %q, want %q", tc.batch, runs, tc.runs)
			}
		}
	})
}

// TestExpiredKeysOfAPipelineAreRemovedTogether: with a log entry for each deletion, a pipeline that
// reads a thousand such keys would take seconds.
func TestExpiredKeysOfAPipelineAreRemovedTogether(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		g := newFakeGroup()
		for _, key := range []string{"a", "b", "c", "d"} {
			g.data[key], g.expired[key] = "x", true
		}
		g.data["k"] = "v"
		got := newTestExecutor(g, nil).Exec(t.Context(), calls(t, "GET a; GET k; MGET b k c; DBSIZE; GET d"))
		if want := "(nil); \"v\"; 1) (nil)\n2) \"v\"\n3) (nil); (integer) 1; (nil)"; script(got) != want {
			t.Errorf("got %s\nwant %s", script(got), want)
		}
		if runs := strings.Join(g.runs, " "); runs != "confirm propose 4" || len(g.expired) > 0 {
			t.Errorf("runs %q, still there: %v", runs, g.expired)
		}
	})
}

func TestKEYSLeavesExpiredKeysOut(t *testing.T) {
	g := newFakeGroup()
	g.data["old"], g.expired["old"] = "x", true
	g.data["k"] = "v"
	got := newTestExecutor(g, nil).Exec(t.Context(), calls(t, "KEYS *; KEYS *"))
	if want := `1) "k"; 1) "k"`; script(got) != want {
		t.Errorf("got %s, want %s", script(got), want)
	}
	if runs := strings.Join(g.runs, " "); runs != "confirm propose 1" {
		t.Errorf("runs %q", runs)
	}
}

// TestWatchOfAnExpiredKey: the expired key is deleted before WATCH reads the state of the key.
// Otherwise the deletion would count as a change.
func TestWatchOfAnExpiredKey(t *testing.T) {
	g := newFakeGroup()
	g.data["old"], g.expired["old"] = "v", true
	got := local{long: newLongCommands(), group: g}.run(t.Context(), []command.Call{command.WatchCall([][]byte{[]byte("old")})}, batchBytes, onlyTry(time.Now().Add(time.Minute)))
	if len(got) != 1 || got[0].String() != "1) (integer) 7\n2) (integer) 0" {
		t.Errorf("WATCH: %v", got)
	}
	if runs := strings.Join(g.runs, " "); runs != "confirm propose 1" {
		t.Errorf("runs %q", runs)
	}
}

func TestOutcomesAreNeverMixedUp(t *testing.T) {
	const at = 1 // the operation that fails
	for _, tc := range []struct {
		name    string
		err     error
		all     bool // all later operations fail too
		replies string
	}{
		{"unknown", cluster.ErrUnknown, false, "OK; UNKNOWN; OK"},
		{"unknown to the end", cluster.ErrUnknown, true, "OK; UNKNOWN; UNKNOWN"},
		{"refused in the middle", fmt.Errorf("%w: disk full", cluster.ErrNotApplied), false, "OK; ERR; OK"},
		{"refused to the end", cluster.ErrOverloaded, true, "OK; TRYAGAIN; TRYAGAIN"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			g := newFakeGroup()
			g.fail = func(n int) error {
				if n == at || tc.all && n > at {
					return tc.err
				}
				return nil
			}
			got := newTestExecutor(g, nil).Exec(t.Context(), calls(t, "SET a 1; SET b 2; SET c 3"))
			if script(got) != tc.replies {
				t.Errorf("got %s, want %s", script(got), tc.replies)
			}
		})
	}
}

func TestNothingFollowsARefusedCommand(t *testing.T) {
	g := newFakeGroup()
	g.fail = func(int) error { return cluster.ErrOverloaded }
	got := newTestExecutor(g, nil).Exec(t.Context(), calls(t, "SET a 1; DBSIZE; SET b 2"))
	if want := "TRYAGAIN; TRYAGAIN; TRYAGAIN"; script(got) != want {
		t.Errorf("got %s, want %s", script(got), want)
	}
	if g.proposed != 1 {
		t.Errorf("%d operations were proposed, want 1: a library sends this pipeline again", g.proposed)
	}
}

func TestBatchRidesOverAnElection(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		// The old leader takes one command and refuses the rest. Then there is no
		// leader for a while, and then this node is the leader.
		g := newFakeGroup()
		g.leads, g.leader = false, "old:1"
		peers := &fakePeers{}
		peers.call = func(n int, req []byte) ([]byte, error) {
			if n == 1 {
				return command.AppendReplies(nil, []command.Reply{command.OK()}), nil
			}
			return nil, fmt.Errorf("dial: %w", transport.ErrNotSent)
		}
		go func() {
			time.Sleep(500 * time.Millisecond)
			g.mu.Lock()
			g.leads = true
			g.mu.Unlock()
		}()
		begin := time.Now()
		got := newTestExecutor(g, peers).Exec(t.Context(), calls(t, "SET a 1; SET b 2; GET b"))
		if want := `OK; OK; "2"`; script(got) != want {
			t.Errorf("got %s, want %s", script(got), want)
		}
		if _, twice := g.data["a"]; twice {
			t.Error("the command that the old leader had taken was executed again")
		}
		if took := time.Since(begin); took > LeaderWait {
			t.Errorf("took %s", took)
		}
	})
}

func TestRestGoesToTheNextLeader(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		g := newFakeGroup()
		g.fail = func(n int) error {
			if n == 0 {
				return nil
			}
			g.leads, g.leader = false, "n9:1"
			return fmt.Errorf("%w: leadership was lost before the write was proposed", cluster.ErrNotLeader)
		}
		peers := &fakePeers{call: func(_ int, req []byte) ([]byte, error) {
			rest, err := command.ParseCalls(req, len(req))
			if err != nil || len(rest) != 2 || string(rest[0].Args[1]) != "b" {
				t.Errorf("the next leader got %v, %v", rest, err)
			}
			return command.AppendReplies(nil, []command.Reply{command.Int(2), command.Int(3)}), nil
		}}
		got := newTestExecutor(g, peers).Exec(t.Context(), calls(t, "INCR a; INCR b; INCR c"))
		if want := "(integer) 1; (integer) 2; (integer) 3"; script(got) != want {
			t.Errorf("got %s, want %s", script(got), want)
		}
	})
}

func TestNoLeaderIsADefiniteAnswerInTime(t *testing.T) {
	for _, leader := range []string{"", "gone:1"} {
		vtime.Test(t, func(t *testing.T) {
			g := newFakeGroup()
			g.leads, g.leader = false, leader
			peers := &fakePeers{call: func(int, []byte) ([]byte, error) { return nil, transport.ErrNotSent }}
			begin := time.Now()
			got := newTestExecutor(g, peers).Exec(t.Context(), calls(t, "SET a 1; GET a"))
			want := "CLUSTERDOWN; CLUSTERDOWN"
			if leader != "" {
				want = "TRYAGAIN; TRYAGAIN"
			}
			if script(got) != want {
				t.Errorf("leader %q: got %s, want %s", leader, script(got), want)
			}
			if took := time.Since(begin); took > RequestBudget {
				t.Errorf("leader %q: took %s, clients give up after 2 s", leader, took)
			}
		})
	}
}

func TestBrokenForwardIsUnknownForWritesOnly(t *testing.T) {
	broken := errors.New("connection reset")
	t.Run("reads are tried again", func(t *testing.T) {
		vtime.Test(t, func(t *testing.T) {
			g := newFakeGroup()
			g.leads, g.leader = false, "n9:1"
			peers := &fakePeers{call: func(n int, _ []byte) ([]byte, error) {
				if n == 1 {
					return nil, broken
				}
				return command.AppendReplies(nil, []command.Reply{command.Int(1), command.Int(2)}), nil
			}}
			got := newTestExecutor(g, peers).Exec(t.Context(), calls(t, "STRLEN a; STRLEN b"))
			if want := "(integer) 1; (integer) 2"; script(got) != want {
				t.Errorf("got %s, want %s", script(got), want)
			}
		})
	})
	t.Run("writes are not", func(t *testing.T) {
		vtime.Test(t, func(t *testing.T) {
			g := newFakeGroup()
			g.leads, g.leader = false, "n9:1"
			peers := &fakePeers{call: func(int, []byte) ([]byte, error) { return nil, broken }}
			begin := time.Now()
			got := newTestExecutor(g, peers).Exec(t.Context(), calls(t, "STRLEN a; INCR a; STRLEN a"))
			// The first read cannot be repeated, because it could see the write. Its error must not
			// make a library send the pipeline again, because the INCR could count twice.
			if want := "ERR; UNKNOWN; TRYAGAIN"; script(got) != want {
				t.Errorf("got %s, want %s", script(got), want)
			}
			if peers.calls != 1 {
				t.Errorf("%d requests, want 1", peers.calls)
			}
			if took := time.Since(begin); took != RequestBudget {
				t.Errorf("answered after %s, but the leader may take the request for %s", took, RequestBudget)
			}
		})
	})
}

// TestUnknownWriteThroughANodeThatStopsIsOver: if the node answered "unknown" too early, the client
// could read the old value before the write reaches the leader.
func TestUnknownWriteThroughANodeThatStopsIsOver(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		g := newFakeGroup()
		g.leads, g.leader = false, "n9:1"
		ctx, cancel := context.WithCancel(t.Context())
		peers := &fakePeers{call: func(int, []byte) ([]byte, error) {
			cancel() // the request is on its way
			return nil, ctx.Err()
		}}
		begin := time.Now()
		got := newTestExecutor(g, peers).Exec(ctx, calls(t, "INCR a"))
		if took := time.Since(begin); script(got) != "UNKNOWN" || took < RequestBudget {
			t.Errorf("got %s after %s, but the leader may take the request for %s", script(got), took, RequestBudget)
		}
	})
}

func TestForwardedBatchIsNeverForwardedAgain(t *testing.T) {
	g := newFakeGroup()
	g.leads, g.leader = false, "n9:1"
	e := newTestExecutor(g, &fakePeers{call: func(int, []byte) ([]byte, error) {
		t.Error("a forwarded batch was forwarded")
		return nil, transport.ErrNotSent
	}})
	answer, err := e.ServeForward(t.Context(), transport.Hello{}, command.AppendCalls(nil, calls(t, "SET a 1")))
	if err != nil {
		t.Fatal(err)
	}
	if replies, err := command.ParseReplies(answer); err != nil || len(replies) != 0 {
		t.Errorf("got %v, %v, want no replies: nothing was executed", replies, err)
	}
}

// TestForwardedKEYSFindsAllKeysOfALeaderThatStops: if the leader closed its store while KEYS runs,
// the client would get only the keys that were found by then.
func TestForwardedKEYSFindsAllKeysOfALeaderThatStops(t *testing.T) {
	g := &closingGroup{newFakeGroup(), make(chan struct{}), make(chan struct{})}
	e := newTestExecutor(g.fakeGroup, nil)
	e.local.group = g
	go func() { // as Server.Stop does
		<-g.halfway
		e.Close()
		close(g.closed)
	}()
	for _, want := range []string{"1) \"a\"\n2) \"b\"", ""} {
		answer, err := e.ServeForward(t.Context(), transport.Hello{}, command.AppendCalls(nil, calls(t, "KEYS *")))
		if err != nil {
			t.Fatal(err)
		}
		if replies, err := command.ParseReplies(answer); err != nil || script(replies) != want {
			t.Fatalf("KEYS found %s, %v, want %s", script(replies), err, want)
		}
		<-g.closed
	}
}

// closingGroup has the keys a and b. Its store is closed when somebody has found the first one.
type closingGroup struct {
	*fakeGroup
	halfway, closed chan struct{}
}

func (g *closingGroup) ReadTx() ReadTx { return &closingTx{*newFakeTx(g.fakeGroup, false), g} }

type closingTx struct {
	fakeTx
	from *closingGroup
}

func (tx *closingTx) Scan(cursor uint64, _ int, fn func(key []byte, m command.Meta)) (next uint64) {
	if cursor == 0 {
		fn([]byte("a"), command.Meta{})
		close(tx.from.halfway)
		return 1
	}
	select {
	case <-tx.from.closed:
	case <-time.After(100 * time.Millisecond): // Close has ended by now if it does not wait for this scan
		fn([]byte("b"), command.Meta{})
	}
	return 0
}

func TestForwardRefusesWhatItCannotRead(t *testing.T) {
	e := newTestExecutor(newFakeGroup(), nil)
	for _, req := range [][]byte{nil, []byte("junk"), command.AppendCalls(nil, calls(t, "PING"))} {
		if _, err := e.ServeForward(t.Context(), transport.Hello{}, req); err == nil {
			t.Errorf("request %q was accepted", req)
		}
	}
	g := newFakeGroup()
	g.leads, g.leader = false, "n9:1"
	peers := &fakePeers{call: func(int, []byte) ([]byte, error) { return nil, &transport.RemoteError{Text: "what?"} }}
	if got := script(newTestExecutor(g, peers).Exec(t.Context(), calls(t, "SET a 1"))); got != "ERR" {
		t.Errorf("got %s, want a definite error", got)
	}
}

// loop joins a follower's executor to a leader's.
func loop(t *testing.T, leader *Executor) *fakePeers {
	return &fakePeers{call: func(_ int, req []byte) ([]byte, error) {
		return leader.ServeForward(t.Context(), transport.Hello{}, bytes.Clone(req))
	}}
}

func TestLongBatchIsForwardedInParts(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		leading := newFakeGroup()
		leader := newTestExecutor(leading, nil)
		follower := newFakeGroup()
		follower.leads, follower.leader = false, "leader:1"
		peers := loop(t, leader)
		value := bytes.Repeat([]byte("x"), 1<<20)
		spec, _ := command.Find([]byte("set"))
		get, _ := command.Find([]byte("get"))
		var batch []command.Call
		for i := range 20 {
			key := fmt.Appendf(nil, "k%d", i)
			batch = append(batch, command.Call{Spec: spec, Args: [][]byte{[]byte("SET"), key, value}})
		}
		for i := range 20 { // the answers are longer than one message may be
			batch = append(batch, command.Call{Spec: get, Args: [][]byte{[]byte("GET"), fmt.Appendf(nil, "k%d", i)}})
		}
		got := newTestExecutor(follower, peers).Exec(t.Context(), batch)
		for i, r := range got {
			if i < 20 && r.Text() != "OK" || i >= 20 && !bytes.Equal(r.Bytes(), value) {
				t.Fatalf("reply %d is wrong: %.40s", i, r.String())
			}
		}
		if peers.calls < 6 {
			t.Errorf("%d requests for 20 MiB, want at least 5 for the writes and 2 for the reads", peers.calls)
		}
	})
}

// TestNothingFollowsARefusedPart: go-redis sends the whole pipeline again when its first reply is
// TRYAGAIN, and would append twice.
func TestNothingFollowsARefusedPart(t *testing.T) {
	leading := newFakeGroup()
	leading.fail = func(n int) error {
		if n == 0 {
			return fmt.Errorf("%w: the queue is full", cluster.ErrOverloaded)
		}
		return nil // the queue has room again
	}
	g := newFakeGroup()
	g.leads, g.leader = false, "n9:1"
	follower := newTestExecutor(g, loop(t, newTestExecutor(leading, nil)))
	large := strings.Repeat("v", forwardBytes*2/3)
	got := follower.Exec(t.Context(), calls(t, "SET a "+large+"; APPEND b "+large+"; STRLEN b"))
	if want := "TRYAGAIN; TRYAGAIN; TRYAGAIN"; script(got) != want {
		t.Errorf("got %s, want %s", script(got), want)
	}
	if len(leading.data) > 0 {
		t.Error("a part of the batch was applied after one that was refused")
	}
}

func TestTooLongAnswerIsReplaced(t *testing.T) {
	big := command.Bulk(make([]byte, MaxMessageBytes-1<<20))
	encoded := appendReplies(nil, []command.Reply{command.OK(), big, command.Int(3)}, nil)
	if len(encoded) > MaxMessageBytes {
		t.Fatalf("the answer has %d bytes", len(encoded))
	}
	replies, err := command.ParseReplies(encoded)
	if err != nil {
		t.Fatal(err)
	}
	if want := "OK; ERR; (integer) 3"; script(replies) != want {
		t.Errorf("got %s, want %s", script(replies), want)
	}
}

func TestUnconfirmedReadIsTriedAgain(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		g := newFakeGroup()
		g.data["k"] = "v"
		failures := 3
		g.confirm = func() error {
			if failures--; failures >= 0 {
				return cluster.ErrNotConfirmed
			}
			return nil
		}
		if got := script(newTestExecutor(g, nil).Exec(t.Context(), calls(t, "GET k"))); got != `"v"` {
			t.Errorf("got %s", got)
		}
	})
}

func TestSlowPipelineIsAnsweredInTime(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		g := newFakeGroup()
		g.slow = time.Second
		begin := time.Now()
		got := newTestExecutor(g, nil).Exec(t.Context(), calls(t, "SET a 1; DBSIZE; SET b 2; DBSIZE; SET c 3; DBSIZE; SET d 4"))
		// When the time is up, all commands that have not begun are refused.
		if want := "OK; (integer) 1; UNKNOWN; TRYAGAIN; TRYAGAIN; TRYAGAIN; TRYAGAIN"; script(got) != want {
			t.Errorf("got %s, want %s", script(got), want)
		}
		if took := time.Since(begin); took > RequestBudget || g.proposed != 2 {
			t.Errorf("%d writes in %s", g.proposed, took)
		}
	})
}

func TestBudgetGrowsWithTheBatch(t *testing.T) {
	spec, _ := command.Find([]byte("set"))
	arrived := time.Now().Add(time.Hour)
	length := func(batch []command.Call) time.Duration {
		return beginTry(batch, new(wait.NewBudget(arrived, 0, batchSize(batch), wait.Nobody{})), noLoad{}).end.Sub(arrived)
	}
	small, large := length(calls(t, "SET a 1")), length([]command.Call{{Spec: spec, Args: [][]byte{nil, nil, make([]byte, 8<<20)}}})
	if small != RequestBudget || small >= 2*time.Second || large <= small {
		t.Errorf("small %s, large %s", small, large)
	}
}

// TestPipelineOfLargeReadsIsExecutedInParts: otherwise 8 KB of commands could make the node hold
// gigabytes of replies.
func TestPipelineOfLargeReadsIsExecutedInParts(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		leading := newFakeGroup()
		leading.data["k"], leading.data["small"] = strings.Repeat("v", 1<<20), "s"
		leader := newTestExecutor(leading, nil)
		g := newFakeGroup()
		g.leads, g.leader = false, "n9:1"
		for name, e := range map[string]*Executor{"leader": leader, "follower": newTestExecutor(g, loop(t, leader))} {
			for _, batch := range []string{"GET k", "GETSET k " + leading.data["k"], "MGET small k"} {
				got := e.Exec(t.Context(), calls(t, strings.Repeat(batch+";", 99)+batch))
				if n := len(got); n < 4 || n > 6 { // 6 through a follower: it forwards at most 3 commands of 1 MiB at a time
					t.Errorf("%s: %.10s: %d replies of 1 MiB at a time", name, batch, n)
				}
			}
			// A command that reads much does not hold the proposer up, and sees the writes before it.
			leading.runs = nil
			got := e.Exec(t.Context(), calls(t, "SET small t; MGET small k; SET small u; GET small"))
			if runs := strings.Join(leading.runs, " "); runs != "propose 4 confirm propose 2" {
				t.Errorf("%s: runs %q", name, runs)
			}
			if len(got) != 4 || string(got[1].Elems()[0].Bytes()) != "t" || string(got[3].Bytes()) != "u" {
				t.Errorf("%s: got %.100s", name, script(got))
			}
		}
	})
}

// TestLargeEffectsGoOneByOne: a short command may add a whole value to the log, and other clients
// must be able to write in between.
func TestLargeEffectsGoOneByOne(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		for batch, runs := range map[string]string{
			"COPY k a; COPY k b; SET j 1; EXPIRE k 9":    "propose 1 propose 2 propose 1",
			"APPEND k x; APPEND k x; APPEND k x":         "propose 1 propose 2",
			"APPEND j x; APPEND j x; SETRANGE j 5 x":     "propose 3",
			"SETRANGE j 4000000 x; SETRANGE j 4000000 x": "propose 2",
		} {
			g := newFakeGroup()
			g.data["k"] = strings.Repeat("v", maxRunBytes*3/4)
			e := newTestExecutor(g, nil)
			for i, reply := range e.Exec(t.Context(), calls(t, batch)) {
				if reply.IsErr() {
					t.Errorf("%s: reply %d: %s", batch, i, reply.Text())
				}
			}
			if got := strings.Join(g.runs, " "); got != runs {
				t.Errorf("%s: runs %q, want %q", batch, got, runs)
			}
		}
	})
}

// BenchmarkExecOneRead measures what the executor itself adds to the cost of a command.
func BenchmarkExecOneRead(b *testing.B) {
	g := newFakeGroup()
	e := newTestExecutor(g, nil)
	ctx, cancel := context.WithCancel(b.Context())
	defer cancel()
	batch := calls(b, "GET k")
	b.ReportAllocs()
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			e.Exec(ctx, batch)
		}
		g.mu.Lock()
		g.runs = nil
		g.mu.Unlock()
	})
}

// TestReadIsRepeatedWhenTheLeaseRanOut: another leader may have written meanwhile.
func TestReadIsRepeatedWhenTheLeaseRanOut(t *testing.T) {
	for _, held := range []bool{true, false} {
		g := newFakeGroup()
		g.data["k"] = "old"
		g.lease = func() bool {
			g.data["k"] = "new"
			return held
		}
		want, rounds := `"old"`, 0
		if !held {
			want, rounds = `"new"`, 1
		}
		got := script(newTestExecutor(g, nil).Exec(t.Context(), calls(t, "GET k")))
		if got != want || g.rounds != rounds {
			t.Errorf("lease held: %t; got %q after %d rounds, want %q after %d", held, got, g.rounds, want, rounds)
		}
	}
}

// sortingGroup has its keys in order as soon as it has refused a write.
type sortingGroup struct{ *fakeGroup }

type sortingTx struct{ *fakeTx }

func (g sortingGroup) ReadTx() ReadTx { return sortingTx{newFakeTx(g.fakeGroup, false)} }

func (tx sortingTx) InOrder() bool { return tx.g.proposed > 0 }

// TestRefusedPipelineWithARangeCountsNothing: go-redis sends the whole pipeline again, so the INCR
// would count twice.
func TestRefusedPipelineWithARangeCountsNothing(t *testing.T) {
	g := newFakeGroup()
	g.fail = func(n int) error {
		if n == 0 {
			return cluster.ErrOverloaded
		}
		return nil
	}
	e := &Executor{places: new(places), local: local{long: newLongCommands(), group: sortingGroup{g}}, remote: remote{load: noLoad{}}}
	got := e.Exec(t.Context(), calls(t, "SET a 1; RANGE a; INCR n"))
	if want := "TRYAGAIN; TRYAGAIN; TRYAGAIN"; script(got) != want || len(g.data) > 0 {
		t.Errorf("got %s, want %s; the data is %v", script(got), want, g.data)
	}
}
