package executor

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cluster/propose"
	"github.com/raftcask/raftcask/fsm"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/receipt"
	"github.com/raftcask/raftcask/internal/data/refusal"
	"github.com/raftcask/raftcask/internal/rig/seedtest"
	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/leaderchange"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
	"github.com/raftcask/raftcask/internal/sys/wait"
	"github.com/raftcask/raftcask/transport"
)

// rig is a leader with a real proposer and engine, and a follower. A test decides what becomes of
// log entries and of messages. It must run in a bubble of synctest.
type rig struct {
	*engine.Store
	t                *testing.T
	proposer         *propose.Proposer
	leader, follower *Executor
	fullness         atomic.Int32
	leaderID         atomic.Int32 // as the follower knows it
	leaderLost       atomic.Bool  // the follower knows no leader
	writes           atomic.Int32 // messages with writes
	late             sync.WaitGroup

	// entry says whether the next log entry is committed, and whether its leader learns that.
	entry func() (committed, told bool)
	// linger is called when a long command is evaluated, and makes it last.
	linger func()
	// network carries a request; serve gives it to the leader.
	network func(ctx context.Context, req []byte, serve func() ([]byte, error)) ([]byte, error)

	index, term uint64 // only the proposer uses them
}

func newRig(t *testing.T, entryBytes int) *rig {
	quiet := slog.New(slog.DiscardHandler)
	store, err := engine.Open("cask", &engine.Options{Replicated: true, FS: simdisk.NewMem(), Logger: quiet})
	if err != nil {
		t.Fatal(err)
	}
	r := &rig{Store: store, t: t, term: 1}
	r.proposer = propose.New(r, r, propose.Options{
		Timeout: 1500 * time.Millisecond, EntryBytes: entryBytes, InFlight: 2, QueueBytes: 64 << 20, MaxValueBytes: 8 << 20,
		Doubt: func() time.Duration { return 0 }, Counters: &propose.Counters{}, Logger: quiet,
	})
	r.proposer.Start()
	r.proposer.SetTerm(1)
	r.leader = New(Config{Self: "leader", Group: rigGroup{r, true}})
	r.follower = New(Config{Self: "follower", Group: rigGroup{r, false}, Peers: r})
	t.Cleanup(func() {
		r.late.Wait()
		r.follower.Close()
		r.leader.Close()
		r.proposer.Shutdown(time.Second)
		_ = store.Close()
	})
	r.proposer.Propose(t.Context(), 1, 0, func(tx *propose.Tx, _ int) { _ = tx.Put(keyspace.Level, keyspace.FormatLevel(keyspace.KnownLevel), 0) })
	return r
}

func (r *rig) Fullness() engine.Fullness { return engine.Fullness(r.fullness.Load()) }

type rigFuture struct {
	index    uint64
	err      error
	response any
}

func (f rigFuture) Error() error  { return f.err }
func (f rigFuture) Index() uint64 { return f.index }
func (f rigFuture) Response() any { return f.response }

// ApplyLog implements propose.Raft.
func (r *rig) ApplyLog(log raft.Log, _ time.Duration) raft.ApplyFuture {
	data := log.Data
	time.Sleep(time.Millisecond)
	if term, _ := engine.BatchTerm(data); term != r.term {
		return rigFuture{response: fsm.ErrStaleTerm}
	}
	committed, told := true, true
	if r.entry != nil {
		committed, told = r.entry()
	}
	if committed {
		r.index++
		if err := errors.Join(r.Append([]engine.Entry{{Index: r.index, Term: r.term, Data: data}}), r.Commit(r.index)); err != nil {
			r.t.Error(err)
		}
	}
	if committed && told {
		return rigFuture{index: r.index}
	}
	r.term++
	r.proposer.SetTerm(0)
	r.proposer.SetTerm(r.term)
	return rigFuture{err: raft.ErrLeadershipLost}
}

// Call implements Peers.
func (r *rig) Call(ctx context.Context, _ string, _ transport.Kind, _ uint32, req []byte) ([]byte, error) {
	if req[0] == askWrites {
		r.writes.Add(1)
	}
	serve := func() ([]byte, error) { return r.leader.ServeForward(context.Background(), transport.Hello{}, req) }
	if r.network == nil {
		return serve()
	}
	return r.network(ctx, req, serve)
}

type rigGroup struct {
	*rig
	leads bool
}

func (g rigGroup) IsLeader() bool { return g.leads }
func (g rigGroup) Leader() (id, peer, resp string, ok bool) {
	return fmt.Sprint(g.leaderID.Load()), "", "", !g.leaderLost.Load()
}
func (g rigGroup) ConfirmLeader(context.Context) error { return nil }
func (g rigGroup) LeaderTerm() uint64                  { return 1 }
func (g rigGroup) Lease(context.Context) func() bool   { return nil }
func (g rigGroup) ReadTx() ReadTx                      { return propose.NewReadTx(g.rig) }
func (g rigGroup) AwaitLong(ctx context.Context, id uint64) bool {
	return g.proposer.AwaitLong(ctx, id)
}

func (g rigGroup) Offer(ctx context.Context, p Proposal) []error {
	return g.proposer.Offer(ctx, propose.Proposal{N: p.N, Eval: func(tx *propose.Tx, i int) { p.Eval(tx, i) }, Bytes: p.Bytes, Deadline: p.Deadline, OutcomeTimeout: p.OutcomeTimeout, Renews: p.Renews})
}

func (g rigGroup) ProposeLong(ctx context.Context, op Long) error {
	eval := func(tx *propose.Tx, i int) {
		if op.Eval(tx, i); g.linger != nil {
			g.linger()
		}
	}
	return g.proposer.ProposeLong(ctx, propose.Long{Eval: eval, Limit: op.Limit, Deadline: op.Deadline, OutcomeTimeout: op.OutcomeTimeout})
}

func (r *rig) want(e *Executor, batch, replies string) {
	r.t.Helper()
	if got := script(e.Exec(r.t.Context(), calls(r.t, batch))); got != replies {
		r.t.Errorf("%.200s\n got %.200s\nwant %.200s", batch, got, replies)
	}
}

var errBroken = errors.New("the connection broke")

// loseAnswer loses the answer to the next message with writes. Then it calls the function after.
func (r *rig) loseAnswer(after func()) {
	var lost atomic.Bool
	r.network = func(_ context.Context, req []byte, serve func() ([]byte, error)) ([]byte, error) {
		answer, err := serve()
		if req[0] != askWrites || lost.Swap(true) {
			return answer, err
		}
		if after != nil {
			after()
		}
		return nil, errBroken
	}
}

// Entries are so small that most messages need several. Leaders lose entries, or never learn that
// these were committed. Answers get lost, and requests arrive after their sender has given up.
func TestForwardedWritesCountExactly(t *testing.T) {
	seed := seedtest.New(t)
	vtime.Test(t, func(t *testing.T) {
		r := newRig(t, 150)
		var mu sync.Mutex
		rng := rand.New(rand.NewPCG(seed, 0))
		draw := func(n int) int { mu.Lock(); defer mu.Unlock(); return rng.IntN(n) }
		r.entry = func() (committed, told bool) { n := draw(30); return n != 0, n != 1 }
		r.network = func(_ context.Context, _ []byte, serve func() ([]byte, error)) ([]byte, error) {
			switch draw(12) {
			case 0:
				_, _ = serve()
			case 1:
				r.late.Go(func() { time.Sleep(time.Duration(draw(10_000)) * time.Microsecond); _, _ = serve() })
				time.Sleep(time.Duration(draw(5000)) * time.Microsecond)
			default:
				return serve()
			}
			return nil, errBroken
		}
		var clients sync.WaitGroup
		counts := make([]int, 8)
		for c := range counts {
			clients.Go(func() {
				for range 60 {
					var lines []string
					for range 1 + draw(6) {
						lines = append(lines, fmt.Sprintf([]string{"INCR n%d", "INCR n%d", "GET n%d", "SETNX n%d 0"}[draw(4)], c))
					}
					batch := calls(t, fmt.Sprintf("INCR n%d;", c)+strings.Join(lines, ";"))
					for i, reply := range r.follower.Exec(t.Context(), batch) {
						if o := reply.Outcome(); o == command.OutcomeNotApplied {
							continue
						}
						want := map[string]string{"get": fmt.Sprintf(`"%d"`, counts[c]), "setnx": "(integer) 0"}[batch[i].Spec.Name]
						if want == "" {
							counts[c]++
							want = fmt.Sprint("(integer) ", counts[c])
						}
						if reply.String() != want {
							t.Errorf("client %d, %s: got %s, want %s", c, batch[i].Args, reply, want)
							return
						}
					}
				}
			})
		}
		clients.Wait()
		r.late.Wait()
		r.entry = nil
		for c, n := range counts {
			r.want(r.leader, fmt.Sprintf("GET n%d", c), fmt.Sprintf(`"%d"`, n))
		}
	})
}

func TestWritesOfManyClientsShareAMessage(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		r := newRig(t, 512<<10)
		var clients sync.WaitGroup
		for c := range 64 {
			clients.Go(func() { r.want(r.follower, fmt.Sprintf("SET k%d v", c), "OK") })
		}
		clients.Wait()
		if n := r.writes.Load(); n > 3 {
			t.Errorf("64 clients needed %d messages", n)
		}
		if n := r.CountKeys().Hidden - 1; n > 1 {
			t.Errorf("%d receipts", n)
		}
	})
}

func TestSlowMessagesHoldNobodyUp(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		r := newRig(t, 512<<10)
		r.network = func(_ context.Context, req []byte, serve func() ([]byte, error)) ([]byte, error) {
			if strings.Contains(string(req), "slow") {
				time.Sleep(time.Second)
			}
			return serve()
		}
		var clients sync.WaitGroup
		for range 4 {
			clients.Go(func() { r.want(r.follower, "SET slow v", "OK") })
			time.Sleep(2 * slowMessage)
		}
		clients.Go(func() { r.want(r.follower, "SET slow "+strings.Repeat("v", 2*sharedBytes), "OK") })
		begin := time.Now()
		r.want(r.follower, "SET quick v", "OK")
		if took := time.Since(begin); took > 2*slowMessage { // in the bubble's time
			t.Errorf("a quick write took %v", took)
		}
		clients.Wait()
	})
}

// A long reply ends a shared message, so the clients behind it must be served in another way.
func TestClientsWithLongRepliesCrowdNobodyOut(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		r := newRig(t, 512<<10)
		r.want(r.leader, "SET long "+strings.Repeat("v", batchBytes), "OK")
		r.entry = func() (committed, told bool) { time.Sleep(250 * time.Millisecond); return true, true }
		var clients sync.WaitGroup
		for range 16 {
			clients.Go(func() {
				if got := r.follower.Exec(t.Context(), calls(t, "INCR reads; GET long"))[0]; got.IsErr() {
					t.Error(got)
				}
			})
		}
		r.want(r.follower, "INCR n", "(integer) 1")
		clients.Wait()
	})
}

// The last run of a long pipeline may have almost no time left.
func TestClientWhoseTimeEndsFailsNobodyElse(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		r := newRig(t, 512<<10)
		r.entry = func() (committed, told bool) { time.Sleep(100 * time.Millisecond); return true, true }
		r.network = func(ctx context.Context, req []byte, _ func() ([]byte, error)) ([]byte, error) {
			deadline, _ := ctx.Deadline()
			ctx, cancel := context.WithDeadline(ctx, deadline.Add(-time.Millisecond)) // as the transport does
			defer cancel()
			return r.leader.ServeForward(ctx, transport.Hello{}, req)
		}
		var clients sync.WaitGroup
		clients.Go(func() { r.want(r.follower, "SET first v", "OK") }) // the other two wait for it
		time.Sleep(time.Millisecond)
		clients.Go(func() {
			hurried, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
			defer cancel()
			r.follower.route(hurried, calls(t, "SET hurried v"), batchBytes, onlyTry(time.Now().Add(50*time.Millisecond)))
		})
		r.want(r.follower, "INCR n", "(integer) 1")
		clients.Wait()
	})
}

func TestTakenValueOutlivesItsAnswer(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		r := newRig(t, 512<<10)
		job := strings.Repeat("j", 1<<20)
		r.want(r.leader, "SET job "+job+"; SET huge "+job+job+"; SET long "+job, "OK; OK; OK")
		r.loseAnswer(nil)
		r.want(r.follower, "GETDEL job; GET job", `"`+job+`"; (nil)`)
		r.loseAnswer(nil)
		if got := r.follower.Exec(t.Context(), calls(t, "GETDEL huge"))[0]; !strings.HasPrefix(got.Text(), "ERR executed, ") {
			t.Errorf("a reply beyond the limit: %.100s", got)
		}
		r.loseAnswer(nil)
		r.want(r.follower, "GET long; INCR n; STRLEN long", "ERR; (integer) 1; (integer) 1048576")
	})
}

// The change comes before the request begins to watch, at that moment, or later.
func TestWriteGoesToANewLeaderWheneverItIsAnnounced(t *testing.T) {
	for _, after := range []time.Duration{slowMessage / 2, slowMessage, 703 * time.Millisecond} {
		vtime.Test(t, func(t *testing.T) {
			r := newRig(t, 512<<10)
			var changes leaderchange.Signal
			follower := New(Config{Self: "follower", Group: rigGroup{r, false}, Peers: r, LeaderChanges: &changes})
			defer follower.Close()
			began := time.Now()
			r.network = func(ctx context.Context, _ []byte, serve func() ([]byte, error)) ([]byte, error) {
				if r.leaderID.Load() > 0 {
					return serve()
				}
				<-ctx.Done()
				if waited := time.Since(began); waited != max(after, slowMessage) {
					t.Errorf("the leader changed after %v, and the write left it after %v", after, waited)
				}
				return nil, ctx.Err()
			}
			time.AfterFunc(after, func() {
				r.leaderID.Store(1)
				changes.Announce()
			})
			r.want(follower, "INCR n", "(integer) 1")
		})
	}
}

func TestWriteLeavesALeaderThatHangs(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		r := newRig(t, 512<<10)
		var wake func() ([]byte, error)
		r.network = func(ctx context.Context, _ []byte, serve func() ([]byte, error)) ([]byte, error) {
			if r.leaderID.Load() > 0 {
				return serve()
			}
			wake = serve
			<-ctx.Done()
			return nil, ctx.Err()
		}
		time.AfterFunc(700*time.Millisecond, func() { r.leaderID.Store(1) })
		r.want(r.follower, "INCR n", "(integer) 1")
		_, _ = wake()
		r.want(r.leader, "GET n", `"1"`)
	})
}

func TestUnknownComesOnlyWhenNoLeaderCanTell(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		r := newRig(t, 512<<10)
		r.network = func(context.Context, []byte, func() ([]byte, error)) ([]byte, error) { return nil, errBroken }
		begin := time.Now()
		r.want(r.follower, "GET n; INCR n; GET n", "ERR; UNKNOWN; TRYAGAIN")
		if took := time.Since(begin); took != RequestBudget+wait.OutcomeTime {
			t.Errorf("UNKNOWN came after %v, while the leader may execute the write for %v", took, RequestBudget)
		}
	})
}

// ticket runs one command with a client's ticket, through the follower.
func (r *rig) ticket(slot string, number uint64, line, want string) {
	r.t.Helper()
	call := calls(r.t, line)[0].Once(&receipt.Ticket{Key: keyspace.ClientReceipt("u", []byte(slot)), Number: number})
	if got := script(r.follower.Exec(r.t.Context(), []command.Call{call})); got != want {
		r.t.Errorf("ONCE %s %d %.100s: got %.100s, want %.100s", slot, number, line, got, want)
	}
}

const settle = "ONCE slot number"

func TestFlushKeepsReceipts(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		r := newRig(t, 512<<10)
		r.ticket("a", 1, "INCR n", "(integer) 1")
		r.loseAnswer(func() { r.want(r.leader, "FLUSHALL", "OK") })
		r.want(r.follower, "INCR n", "(integer) 2")
		r.ticket("a", 1, "INCR n", "(integer) 1")
		r.want(r.leader, "DBSIZE", "(integer) 0")

		r.loseAnswer(func() { r.want(r.leader, "SET later v", "OK") })
		r.want(r.follower, "INCR n; FLUSHALL; INCR n", "(integer) 1; OK; (integer) 1")
		r.want(r.leader, "GET later", `"v"`)
	})
}

func TestJobTakenFromFullDisksOutlivesItsAnswer(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		r := newRig(t, 512<<10)
		job := strings.Repeat("j", 3000)
		r.want(r.leader, "MSET plain "+job+" once "+job, "OK")
		r.fullness.Store(int32(engine.RoomForDeletes))
		r.loseAnswer(nil)
		r.want(r.follower, "GETDEL plain", `"`+job+`"`)
		for range 2 {
			r.ticket("worker", 1, "GETDEL once", `"`+job+`"`)
		}
	})
}

func TestJobThatFullDisksCannotKeepIsNotTaken(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		r := newRig(t, 512<<10)
		job := strings.Repeat("j", 120<<10)
		for i := range 8 {
			r.want(r.leader, fmt.Sprintf("SET early%d %s", i, job), "OK")
		}
		r.want(r.leader, "SET job "+job, "OK")
		r.fullness.Store(int32(engine.RoomForDeletes))
		for i := range 8 { // these fit into FullLongBytes
			if i == 7 {
				r.loseAnswer(nil)
			}
			r.want(r.follower, fmt.Sprint("GETDEL early", i), `"`+job+`"`)
		}
		r.want(r.follower, "GETDEL job", "TRYAGAIN")
		r.ticket("worker", 1, "GETDEL job", "TRYAGAIN")
		r.leader.local.long.all = true // as a slow script runs
		r.ticket("worker", 1, "GETDEL job", "TRYAGAIN")
		r.leader.local.long.all = false
		r.want(r.follower, "GETEX job", `"`+job+`"`) // it changes nothing
		r.ticket("reader", 1, "GETEX job", `"`+job+`"`)
		r.fullness.Store(int32(engine.HasRoom))
		r.ticket("worker", 1, "GETDEL job", `"`+job+`"`)
	})
}

func TestWatchersGetTheValuesOfManyLongBitmapsInAPipeline(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		const bitmaps = 12
		r := newRig(t, 512<<10)
		var bits []string
		for i := range bitmaps {
			bits = append(bits, fmt.Sprintf("SETBIT b%d %d 1", i, 8<<23-1))
		}
		before := r.index
		r.want(r.leader, strings.Join(bits, "; "), strings.Join(slices.Repeat([]string{"(integer) 0"}, bitmaps), "; "))
		if entries := r.index - before; entries != 3 {
			t.Errorf("96 MiB of bitmaps are in %d entries, and the events of one have room for 64 MiB", entries)
		}
	})
}

func TestFollowersPopsLeaveFullDisksTheirRoomForElections(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		const jobs, entryBytes = 300, 512 << 10
		r := newRig(t, entryBytes)
		job := strings.Repeat("j", 3900)
		var pops []string
		for i := range jobs {
			r.want(r.leader, fmt.Sprintf("SET job%d %s", i, job), "OK")
			pops = append(pops, fmt.Sprint("GETDEL job", i))
		}
		r.fullness.Store(int32(engine.RoomForDeletes))
		before := r.index
		r.want(r.follower, strings.Join(pops, "; "), strings.Join(slices.Repeat([]string{`"` + job + `"`}, jobs), "; "))
		for index := before + 1; index <= r.index; index++ {
			if e, err := r.Entry(index); err != nil || len(e.Data) > entryBytes {
				t.Errorf("entry %d has %d bytes, %v", index, len(e.Data), err)
			}
		}
	})
}

func TestFullDisksTakeDeletesAndFlushWithReceipts(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		r := newRig(t, 512<<10)
		long := strings.Repeat("v", 100<<10)
		r.want(r.leader, "MSET a 1 b 1 c 1 long "+long, "OK")
		r.ticket("long", 1, "GETDEL long", `"`+long+`"`)

		r.fullness.Store(int32(engine.RoomForDeletes))
		r.ticket("s", 1, "DEL a", "(integer) 1")
		r.ticket("s", 2, "SET a 1", "TRYAGAIN")
		r.loseAnswer(nil)
		r.want(r.follower, "SET a 1; DEL b", "ERR; (integer) 1")

		r.fullness.Store(int32(engine.Full))
		r.ticket("s", 3, "FLUSHALL", "OK")
		r.want(r.follower, "FLUSHALL; DBSIZE", "TRYAGAIN; TRYAGAIN") // it would free nothing

		// The receipt of GETDEL had no room. It must not look as if the command had never run.
		r.fullness.Store(int32(engine.HasRoom))
		r.ticket("long", 1, settle, "NORECEIPT")
		r.ticket("s", 3, settle, "1) OK")
		time.Sleep(receipt.ClientLife + time.Minute)
		r.ticket("new", 1, "INCR n", "(integer) 1")
	})
}

func TestReceiptsOfClientsHaveABudget(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		r := newRig(t, 512<<10)
		value := strings.Repeat("v", 1<<20)
		r.want(r.leader, "SET k "+value, "OK")
		for i := range receipt.MaxClientBytes >> 20 {
			r.ticket(fmt.Sprint(i), 1, "GETEX k", `"`+value+`"`)
		}
		r.ticket("new", 1, "INCR n", "NORECEIPT")
		r.want(r.follower, "INCR n", "(integer) 1") // nodes have receipts of their own
		r.ticket("0", 2, "INCR n", "(integer) 2")   // which frees the room of the long reply
		r.ticket("new", 1, "INCR n", "(integer) 3")
	})
}

func FuzzMessages(f *testing.F) {
	batches := [][]command.Call{calls(f, "SET k v; GET k"), calls(f, "INCR n")}
	f.Add(encodeWrites(receipt.Ticket{Key: keyspace.NewNodeReceipt(), Number: 7}, batches, 0)[1:])
	f.Add(appendResults(nil, [][]command.Reply{{command.OK()}, {command.Int(1)}}, nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		if ticket, got, err := parseWrites(b); err == nil {
			again := encodeWrites(ticket, got, 0)
			if _, same, err := parseWrites(again[1:]); err != nil || !slices.Equal(encodeWrites(ticket, same, 0), again) {
				t.Errorf("%q does not come back: %v", b, err)
			}
		}
		if results, err := parseResults(b, batches); err == nil && (len(results) != 2 || len(results[0]) > 2 || len(results[1]) > 1) {
			t.Errorf("%q has more replies than there are commands", b)
		}
	})
}

// backlogged is the Load of a leader with a backlog.
type backlogged time.Duration

func (backlogged) Slack() time.Duration       { return 0 }
func (b backlogged) Backlog() time.Duration   { return time.Duration(b) }
func (backlogged) ForwardTime() time.Duration { return 0 }

// The dispatcher refuses a client that is not held after an Election, but only between two tries.
func TestWriteWithoutALeaderIsRefusedAtOnceBehindAFullLink(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		r := newRig(t, 512<<10)
		follower := New(Config{Self: "follower", Group: rigGroup{r, false}, Peers: r, Load: backlogged(3 * time.Second)})
		defer follower.Close()
		r.network = func(ctx context.Context, _ []byte, _ func() ([]byte, error)) ([]byte, error) {
			<-ctx.Done() // the follower is cut off
			return nil, ctx.Err()
		}
		set := calls(t, "SET k "+strings.Repeat("x", 100<<10))
		try := func() (taken bool) {
			budget := wait.NewBudget(time.Now(), 15*time.Second, 0, wait.Nobody{})
			_, taken = follower.Try(t.Context(), set, &budget)
			return taken
		}
		var lost sync.WaitGroup
		defer lost.Wait()
		for range 2 {
			lost.Go(func() { try() })
		}
		time.Sleep(500 * time.Millisecond)
		r.leaderLost.Store(true)
		began := time.Now()
		if taken := try(); taken || time.Since(began) > wait.Election {
			t.Errorf("the try has taken %v; a leader may have the write: %v", time.Since(began), taken)
		}
	})
}

func TestLargeWriteThatArrivesLateDoesNotCallItsLeaderUnreachable(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		r := newRig(t, 512<<10)
		r.network = func(context.Context, []byte, func() ([]byte, error)) ([]byte, error) {
			time.Sleep(time.Second)
			return nil, errors.Join(transport.ErrNotSent, wait.ErrLate)
		}
		replies := r.follower.Exec(t.Context(), calls(t, "SET k "+strings.Repeat("x", 1<<20)))
		if replies[0].Cause() != refusal.Slow {
			t.Errorf("the write got %s", script(replies))
		}
		pass := r.follower.forwarder.gate.Enter(t.Context(), time.Now(), time.Now(), 1<<20)
		defer pass.Cancel()
		if got := pass.TravelTime(); got.Round(10*time.Millisecond) != time.Second {
			t.Errorf("the next try expects the link to take %v", got)
		}
	})
}

// The leader's own clients keep its queue full. A write takes longer there than the backlog tells,
// however few the follower sends.
func TestBulkWritesAtAFollowerAreNotRefusedBehindAShortBacklog(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		const writers, backlog, untold = 30, 2 * time.Second, 400 * time.Millisecond
		r := newRig(t, 512<<10)
		follower := New(Config{Self: "follower", Group: rigGroup{r, false}, Peers: r, Load: backlogged(backlog)})
		defer follower.Close()
		r.network = func(_ context.Context, _ []byte, serve func() ([]byte, error)) ([]byte, error) {
			time.Sleep(backlog + untold)
			return serve()
		}
		var all sync.WaitGroup
		defer all.Wait()
		for i := range writers {
			set := calls(t, "SET k "+strings.Repeat("x", 32<<10))
			all.Go(func() {
				budget := wait.NewBudget(time.Now(), 15*time.Second, 0, wait.Nobody{})
				replies, taken := follower.Try(t.Context(), set, &budget)
				if !taken || replies[0].IsErr() {
					t.Errorf("write %d got %s after %v", i, script(replies), budget.Spent())
				}
			})
			time.Sleep(10 * time.Millisecond) // fixes the order of the writes and of their answers
		}
	})
}

// A receipt would be a stray, and would keep the level from rising.
func TestFollowerAtLevel0DeletesWithoutAReceipt(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		r := newRig(t, 512<<10)
		r.want(r.leader, "SET k v", "OK")
		r.proposer.Propose(t.Context(), 1, 0, func(tx *propose.Tx, _ int) { _ = tx.Delete(keyspace.Level) })
		r.want(r.follower, "GET k; DEL k; DBSIZE", `"v"; (integer) 1; (integer) 0`)
		if n := r.writes.Load(); n > 0 {
			t.Errorf("%d messages have asked for receipts", n)
		}
	})
}
