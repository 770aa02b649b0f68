package executor

import (
	"context"
	"encoding/binary"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/receipt"
	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/wait"
	"github.com/raftcask/raftcask/transport"
)

// newLongRig returns a rig whose long commands take a given time.
func newLongRig(t *testing.T, took time.Duration) *rig {
	r := newRig(t, 512<<10)
	r.linger = func() { time.Sleep(took) }
	return r
}

// slowPush adds an element to a list, and has too many arguments for the proposer.
func slowPush(t *testing.T, key string) command.Call {
	return command.TransactionCall(nil, calls(t, "RPUSH "+key+" long; EXISTS"+strings.Repeat(" absent", 20_000)))
}

func TestLongCommandRunsOnceAndFailsNobody(t *testing.T) {
	for _, through := range []string{"leader", "follower"} {
		vtime.Test(t, func(t *testing.T) {
			r := newLongRig(t, 20*time.Second)
			e := map[string]*Executor{"leader": r.leader, "follower": r.follower}[through]
			var clients sync.WaitGroup
			clients.Go(func() {
				batch := append(append(calls(t, "RPUSH hot first"), slowPush(t, "hot")), calls(t, "LINDEX hot 1; SET last v")...)
				got := script(tryFor(t, e, 0, batch))
				if want := "(integer) 1; 1) (integer) 2\n2) (integer) 0; \"long\"; OK"; got != want {
					t.Errorf("%s: got %s", through, got)
				}
			})
			time.Sleep(time.Second)
			const waiters = 2 * maxSlots
			for i := range waiters {
				clients.Go(func() {
					if got := script(e.Exec(t.Context(), calls(t, fmt.Sprintf("RPUSH hot %d", i)))); !strings.HasPrefix(got, "(integer)") {
						t.Errorf("%s: a held write got %s", through, got)
					}
				})
			}
			time.Sleep(5 * time.Second)
			messages, began := r.writes.Load(), time.Now()
			if r.want(e, "SET other v; LLEN hot", "OK; (integer) 1"); time.Since(began) > 10*time.Millisecond { // by the clock of synctest
				t.Errorf("%s: a write to another key took %v", through, time.Since(began))
			}
			time.Sleep(5 * time.Second)
			if n := r.writes.Load() - messages; n > 1 {
				t.Errorf("held writes have made %d messages", n)
			}
			time.Sleep(37 * time.Millisecond) // not at the instant between two of the follower's requests
			synctest.Wait()
			if s := r.leader.LongCommand(); s.Name != "EXEC" || s.Client != "10.0.0.1:5" || s.Keys[0] != "hot" || s.Waiting != waiters || s.Running < 10*time.Second {
				t.Errorf("%s: operators see %+v", through, s)
			}
			if who := r.leader.LongCommand().Waiters; len(who) != maxWaiters || who[0] != (Waiter{Name: "RPUSH", Key: "hot"}) {
				t.Errorf("%s: operators see the waiters %+v", through, who)
			}
			clients.Wait()
			r.want(e, "LLEN hot", fmt.Sprint("(integer) ", waiters+2))
			if s := r.leader.LongCommand(); s.Name != "" || s.Waiting != 0 || len(s.Waiters) > 0 || s.Queued != 0 {
				t.Errorf("%s: afterwards operators see %+v", through, s)
			}
		})
	}
}

func TestManyLongCommandsOfAFollowerStopNobody(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		r := newLongRig(t, 3*time.Second)
		r.follower.forwarder.slots = make(chan struct{}, 2)
		r.leader.local.long.all = true
		var clients sync.WaitGroup
		for i := range 4 {
			clients.Go(func() { r.want(r.follower, fmt.Sprintf("SET list%d v", i), "OK") })
		}
		time.Sleep(time.Second)
		synctest.Wait() // orders the reads of the switch before its change
		r.leader.local.long.all = false
		r.want(r.follower, "SET other v", "OK")
		clients.Wait()
		r.want(r.follower, "EXISTS list0 list1 list2 list3", "(integer) 4")
	})
}

func TestUnknownStaysFinalForALongCommand(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		r := newLongRig(t, 10*time.Second)
		var cut atomic.Bool
		r.network = func(_ context.Context, _ []byte, serve func() ([]byte, error)) ([]byte, error) {
			if cut.Load() {
				return nil, errBroken
			}
			return serve()
		}
		time.AfterFunc(5*time.Second, func() { cut.Store(true) })
		if got := script(r.follower.Exec(t.Context(), []command.Call{slowPush(t, "hot")})); got != "UNKNOWN" {
			t.Errorf("got %s", got)
		}
		time.Sleep(time.Minute)
		r.want(r.leader, "LLEN hot", "(integer) 0")
	})
}

func TestLongCommandRunsOnceIfItsAnswerIsLost(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		r := newLongRig(t, 10*time.Second)
		r.network = func(_ context.Context, req []byte, serve func() ([]byte, error)) ([]byte, error) {
			answer, err := serve()
			if req[0] == askRenew && answer[0] == statusDone {
				return nil, errBroken
			}
			return answer, err
		}
		if got := script(r.follower.Exec(t.Context(), []command.Call{slowPush(t, "hot")})); !strings.HasPrefix(got, "1) (integer) 1") {
			t.Errorf("got %s", got)
		}
		r.want(r.leader, "LLEN hot", "(integer) 1")
	})
}

func TestLongCommandOutlivesItsClientAndAHeldOneDoesNot(t *testing.T) {
	for _, through := range []string{"leader", "follower"} {
		vtime.Test(t, func(t *testing.T) {
			r := newLongRig(t, 10*time.Second)
			e := map[string]*Executor{"leader": r.leader, "follower": r.follower}[through]
			ctx, leave := context.WithCancelCause(t.Context())
			go e.Exec(ctx, []command.Call{slowPush(t, "hot")})
			time.Sleep(time.Second)
			go e.Exec(ctx, calls(t, "RPUSH hot held"))
			time.Sleep(time.Second)
			leave(command.ErrGone)
			time.Sleep(time.Minute)
			r.want(e, "LRANGE hot 0 -1", `1) "long"`)
		})
	}
}

// The SDK gives up a try after some seconds of silence, and settles its ticket.
func TestSettlingClientGetsTheReplyOfItsLongCommand(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		r := newLongRig(t, 10*time.Second)
		ticket := &receipt.Ticket{Key: keyspace.ClientReceipt("default", []byte("slot")), Number: 1}
		go r.follower.Exec(t.Context(), []command.Call{slowPush(t, "hot").Once(ticket)})
		time.Sleep(3 * time.Second)
		got := r.follower.Exec(t.Context(), []command.Call{calls(t, "ONCE slot 1")[0].Once(ticket)})[0].String()
		if !strings.HasPrefix(got, "1) 1) (integer) 1") {
			t.Errorf("got %s", got)
		}
		r.want(r.leader, "LLEN hot", "(integer) 1")
	})
}

func TestLongCommandBeyondItsLimitIsRefusedForGood(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		r := newLongRig(t, 2*LongTime)
		for _, e := range []*Executor{r.leader, r.follower} {
			replies := e.Exec(t.Context(), append([]command.Call{slowPush(t, "hot")}, calls(t, "RPUSHX hot x")...))
			if replies[0].Text() != "ERR not applied: the command took longer than the limit of 30s" || script(replies[1:]) != "(integer) 0" {
				t.Errorf("got %v", replies)
			}
		}
	})
}

// A follower of release 0.12 sends the request 0x81 while it replays entries of level 1. It takes a
// refusal for certain, and then sends a plain request.
func TestRequestsOfLevel1AreRefusedWithoutEffect(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		r, ticket := newRig(t, 512<<10), receipt.Ticket{Key: keyspace.NewNodeReceipt(), Number: 1}
		writes := encodeWrites(ticket, [][]command.Call{calls(t, "INCR n")}, 0)
		writes[0] = 0x81
		settle := binary.AppendUvarint(appendTicket([]byte{askSettle}, ticket), uint64(time.Now().UnixMilli()))
		for _, req := range [][]byte{writes, settle} {
			if answer, err := r.leader.ServeForward(t.Context(), transport.Hello{}, req); err == nil {
				t.Errorf("request %#x got %q", req[0], answer)
			}
		}
		r.want(r.leader, "EXISTS n", "(integer) 0")
	})
}

func TestForwardedWriteGetsItsOutcomeAfterALongElection(t *testing.T) {
	for leaderWait, want := range map[time.Duration]string{0: "UNKNOWN", time.Minute: "UNKNOWN", 10 * time.Minute: "(integer) 1", wait.Forever: "(integer) 1"} {
		vtime.Test(t, func(t *testing.T) {
			r, elected := newLongRig(t, 0), time.Now().Add(5*time.Minute)
			r.network = func(_ context.Context, req []byte, serve func() ([]byte, error)) ([]byte, error) {
				if req[0] == askSettle && time.Now().Before(elected) {
					return nil, errBroken
				}
				if answer, err := serve(); req[0] != askWrites {
					return answer, err
				}
				return nil, errBroken
			}
			if got := script(tryFor(t, r.follower, leaderWait, calls(t, "INCR n"))); got != want {
				t.Errorf("a client that waits %v got %s", leaderWait, got)
			}
			r.want(r.leader, "GET n", `"1"`)
		})
	}
}

// A node that is stopping answers every request with statusNotLeader.
func TestLongCommandRunsOnceIfItsLeaderStopsBeforeItAnswers(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		r := newLongRig(t, 10*time.Second)
		var stopped atomic.Bool
		r.network = func(_ context.Context, req []byte, serve func() ([]byte, error)) ([]byte, error) {
			answer, err := serve()
			if req[0] == askRenew && answer[0] == statusDone && !stopped.Swap(true) {
				return notLeading(req), nil
			}
			return answer, err
		}
		if got := script(r.follower.Exec(t.Context(), []command.Call{slowPush(t, "hot")})); !strings.HasPrefix(got, "1) (integer) 1") {
			t.Errorf("got %s", got)
		}
		r.want(r.leader, "LLEN hot", "(integer) 1")
	})
}

// The read must delete the key, which the long command may still give more time.
func TestReadOfAKeyThatExpiresDuringALongCommandGetsNoError(t *testing.T) {
	for _, through := range []string{"leader", "follower"} {
		vtime.Test(t, func(t *testing.T) {
			r := newLongRig(t, 20*time.Second)
			e := map[string]*Executor{"leader": r.leader, "follower": r.follower}[through]
			r.network = func(ctx context.Context, req []byte, _ func() ([]byte, error)) ([]byte, error) {
				return r.leader.ServeForward(ctx, transport.Hello{}, req) // with the deadline
			}
			r.want(e, "SET kept v PX 1000; SET gone v PX 1000; SET other v", "OK; OK; OK")
			var clients sync.WaitGroup
			clients.Go(func() {
				long := calls(t, "PERSIST kept; EXISTS gone"+strings.Repeat(" absent", 20_000))
				e.Exec(t.Context(), []command.Call{command.TransactionCall(nil, long)})
			})
			time.Sleep(2 * time.Second)
			clients.Go(func() { r.want(e, "GET kept", `"v"`) })
			clients.Go(func() { r.want(e, "GET other; EXISTS gone; GET other", `"v"; (integer) 0; "v"`) })
			clients.Go(func() { r.want(e, "SET new v; GET gone", "OK; (nil)") })
			clients.Wait()
		})
	}
}

type namedClient struct{ wait.Nobody }

func (namedClient) Addr() string { return "10.0.0.1:5" }

// tryFor makes one try for a client with a budget.
func tryFor(t *testing.T, e *Executor, length time.Duration, batch []command.Call) []command.Reply {
	replies, _ := e.Try(t.Context(), batch, new(wait.NewBudget(time.Now(), length, 0, namedClient{})))
	return replies
}
