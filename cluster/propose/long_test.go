package propose

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/receipt"
	"github.com/raftcask/raftcask/internal/rig/vtime"
)

// paused is a long command that has run its first part, and waits for end.
type paused struct {
	resume chan struct{}
	result chan error
}

// beginPaused starts a long command of two parts, each of which may be nil. It needs synctest.
func beginPaused(p *Proposer, first, second func(tx *Tx)) *paused {
	l := &paused{make(chan struct{}), make(chan error, 1)}
	go func() {
		l.result <- p.ProposeLong(context.Background(), Long{Limit: time.Hour, Eval: func(tx *Tx, _ int) {
			tx.Attempt(func() {
				if first != nil {
					first(tx)
				}
				if <-l.resume; second != nil {
					second(tx)
				}
			})
		}})
	}()
	time.Sleep(longestTurn)
	synctest.Wait()
	return l
}

func (l *paused) end() error {
	close(l.resume)
	return <-l.result
}

// lines returns a part of an operation that runs commands, which are separated by semicolons.
func lines(text string) func(tx *Tx) {
	return func(tx *Tx) {
		for line := range strings.SplitSeq(text, ";") {
			call := callOf(0, strings.Fields(line)...)
			call.Run(tx, nil)
		}
	}
}

func offer(p *Proposer, text string) error {
	return errors.Join(p.Offer(context.Background(), Proposal{N: 1, Eval: func(tx *Tx, _ int) { lines(text)(tx) }})...)
}

func newLeveled(t *testing.T) (*Proposer, *fakeRaft) {
	p, r := testProposer(t, nil)
	mustAll(t, do(p, put(string(keyspace.Level), "2")))
	return p, r
}

func TestLongCommandHoldsOnlyThoseWhoWriteItsKeys(t *testing.T) {
	for _, tc := range []struct{ long, held, free string }{
		{"INCR a; GET absent", "INCR a, DEL a, SET absent 1, MSET b 1 a 1, FLUSHALL, FLUSHDB", "GET a, SETNX a 5, DEL absent, SET b 1, DBSIZE, PUBLISH c m"},
		{"SCARD s", "SADD s x, RENAME s t, EXPIRE s 100", "SADD s m, SUNIONSTORE t s"},
		{"DELPREFIX p", "SET p1 1", "SET q1 1, INCR a"},
		{"DBSIZE", "SET b 1, DEL a", "GET a, PUBLISH c m"},
		{"KEYS *", "SET b 1", "GET a"},
		{"FLUSHALL", "SET b 1, PUBLISH c m", "GET a"},
	} {
		vtime.Test(t, func(t *testing.T) {
			p, _ := newLeveled(t)
			must(t, offer(p, "SET a 1; SADD s m"))
			l := beginPaused(p, lines(tc.long), nil)
			for line := range strings.SplitSeq(tc.held, ",") {
				if err := offer(p, line); !errors.Is(err, ErrHeld) || !Definite(err) {
					t.Errorf("%s beside %s: %v", line, tc.long, err)
				}
			}
			for line := range strings.SplitSeq(tc.free, ",") {
				if err := offer(p, line); err != nil {
					t.Errorf("%s beside %s: %v", line, tc.long, err)
				}
			}
			must(t, l.end())
			must(t, offer(p, strings.ReplaceAll(tc.held, ",", ";")))
		})
	}
}

func TestLongCommandLosesNoUpdate(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		p, r := newLeveled(t)
		l := beginPaused(p, lines("INCR early"), lines("INCR late"))
		held := do(p, func(tx *Tx, _ int) { lines("INCR early")(tx) })
		time.Sleep(time.Minute) // far beyond the time-out of a write
		if value, found := r.get("early"); found {
			t.Errorf("early is %q before the command has ended", value)
		}
		r.setHold(true)
		inFlight := do(p, func(tx *Tx, _ int) { lines("INCR late")(tx) })
		synctest.Wait()
		close(l.resume)
		synctest.Wait()
		r.release(nil)
		mustAll(t, inFlight, l.result, held)
		for _, key := range []string{"early", "late"} {
			if value, _ := r.get(key); value != "2" {
				t.Errorf("%s is %q after two increments", key, value)
			}
		}
	})
}

func TestSlowLastEntryOfALongCommandFailsNobody(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		p, r := testProposer(t, tinyEntries)
		l := beginPaused(p, lines("INCR n"), nil)
		r.setHold(true)
		close(l.resume)
		synctest.Wait()
		after := do(p, func(tx *Tx, _ int) { lines("INCR n")(tx) })
		time.Sleep(3 * p.opts.Timeout)
		r.release(nil)
		mustAll(t, l.result, after)
		if value, _ := r.get("n"); value != "2" {
			t.Errorf("n is %q after two increments", value)
		}
	})
}

func TestWatchSeesWritesBesideALongCommand(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		p, r := newLeveled(t)
		index, _ := r.store.Applied()
		var touched, quiet bool
		l := beginPaused(p, nil, func(tx *Tx) {
			touched = tx.WrittenSince([]byte("touched"), index)
			quiet = !tx.WrittenSince([]byte("quiet"), index)
			lines("SET own 1; DEL own")(tx)
		})
		must(t, offer(p, "SET touched 1; DEL touched"))
		must(t, l.end())
		var own bool
		mustAll(t, do(p, func(tx *Tx, _ int) { own = tx.WrittenSince([]byte("own"), index) }))
		if !touched || !quiet || !own {
			t.Errorf("WATCH is right about the key of another: %t, a quiet one: %t, that of the long command: %t", touched, quiet, own)
		}
	})
}

func TestLongCommandEndsWithoutATrace(t *testing.T) {
	slot := keyspace.NewNodeReceipt()
	for name, tc := range map[string]struct {
		end  func(p *Proposer)
		want error
	}{
		"deposed": {func(p *Proposer) { p.SetTerm(0); p.SetTerm(1) }, ErrNotLeader},
		"limit":   {func(*Proposer) { time.Sleep(2 * time.Hour) }, ErrLimit},
		"settled": {func(p *Proposer) {
			// Unlike Propose, Offer does not wait for a long command that goes on.
			p.Offer(context.Background(), Proposal{N: 1, Eval: func(tx *Tx, _ int) { tx.PutReceipt(slot, receipt.Receipt{Number: 1, Closed: true}) }})
		}, ErrNotApplied},
	} {
		vtime.Test(t, func(t *testing.T) {
			p, r := newLeveled(t)
			l := beginPaused(p, func(tx *Tx) {
				_, _, _ = tx.Receipt(receipt.Ticket{Key: slot, Number: 1})
				lines("SET k long")(tx)
			}, nil)
			tc.end(p)
			if err := offer(p, "SET k short"); err != nil { // not Fatal, which would leave the command running
				t.Errorf("%s: its keys are still frozen: %v", name, err)
			}
			if err := l.end(); !errors.Is(err, tc.want) {
				t.Errorf("%s: %v", name, err)
			}
			if value, _ := r.get("k"); value != "short" {
				t.Errorf("%s: k is %q", name, value)
			}
		})
	}
}

func TestLongCommandIsNotProposedAfterItsDeadline(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		p, r := newLeveled(t)
		deadline := time.Now().Add(time.Second)
		err := p.ProposeLong(t.Context(), Long{Limit: time.Hour, Deadline: func() time.Time { return deadline }, Eval: func(tx *Tx, _ int) {
			lines("SET k v")(tx)
			time.Sleep(time.Second)
		}})
		if _, found := r.get("k"); found || !Definite(err) {
			t.Errorf("applied after its client was told UNKNOWN: %t, %v", found, err)
		}
	})
}

func TestKeyThatALongCommandKeepsNeverVanishes(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		p, r := newLeveled(t)
		kept := make([]string, sweepStep+1)
		for i := range kept {
			kept[i] = fmt.Sprint("kept", i)
			must(t, offer(p, "SET "+kept[i]+" v PX 2000"))
		}
		must(t, offer(p, "SET other v PX 3000"))
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go p.SweepExpired(ctx, 100*time.Millisecond)
		l := beginPaused(p, lines("PERSIST "+strings.Join(kept, "; PERSIST ")), nil)
		time.Sleep(5 * time.Second)
		if _, found := r.store.Lookup([]byte("other")); found {
			t.Error("frozen keys keep the sweep from another")
		}
		listed := callOf(0, "KEYS", "kept0")
		if reply := listed.Run(NewReadTx(r.store), nil); reply.Len() != 1 {
			t.Error("KEYS misses a key that will be there later")
		}
		must(t, l.end())
		if n := mustSend(t, p, append([]string{"EXISTS"}, kept...)...); n.Int() != int64(len(kept)) {
			t.Errorf("%v keys are left", n)
		}
	})
}

func TestLargeResultGoesAheadAndNeverLeaks(t *testing.T) {
	push := append([]string{"RPUSH", "jobs"}, slices.Repeat([]string{strings.Repeat("n", 600)}, 2500)...)
	for _, fails := range []bool{false, true} {
		for _, args := range [][]string{{"COPY", "jobs", "copy"}, push} {
			p, r := testProposer(t, nil)
			pushJobs(t, p, "jobs", 2500)
			nodes, entries, call := r.store.KeyCounts().Nodes, r.count(), callOf(0, args...)
			err := p.ProposeLong(t.Context(), Long{Limit: time.Hour, Eval: func(tx *Tx, _ int) { call.Run(tx, nil) }, Deadline: func() time.Time {
				wantSoundTrees(t, r.store) // just before the last entry
				if fails {
					return time.Time{}
				}
				return time.Now().Add(time.Hour)
			}})
			if (err != nil) != fails {
				t.Fatal(err)
			}
			for _, data := range r.entries[entries:] {
				if args[0] == "COPY" && len(data) > 2*stageBytes {
					t.Errorf("other writes wait for an entry of %d bytes", len(data))
				}
			}
			if fails && args[0] == "RPUSH" {
				mustSend(t, p, push...) // takes the same numbers
			}
			wantSoundTrees(t, r.store)
			collectAll(t, p, r.store)
			wantSoundTrees(t, r.store)
			if grown := r.store.KeyCounts().Nodes > nodes; grown == (fails && args[0] == "COPY") {
				t.Errorf("%s, fails: %t: %d nodes have become %d", args[0], fails, nodes, r.store.KeyCounts().Nodes)
			}
		}
	}
}

func TestCollectorLeavesStagedLeavesAlone(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		p, r := testProposer(t, nil)
		pushJobs(t, p, "jobs", 2500)
		l := beginPaused(p, lines("COPY jobs copy"), nil)
		r.setHold(true)
		close(l.resume)
		var collectors sync.WaitGroup
		collected := errors.New("the collector has found nothing")
		for ; len(l.result) == 0; time.Sleep(time.Millisecond) {
			r.releaseOlder(time.Millisecond) // the command's next entry stays in flight meanwhile
			if keys := p.findTrash([]byte(keyspace.TrashPrefix)); len(keys) > 0 {
				collectors.Go(func() {
					p.Offer(t.Context(), Proposal{N: 1, Eval: func(tx *Tx, _ int) { tx.collect(keys, false) }})
				})
				collected = nil
			}
		}
		r.release(nil)
		collectors.Wait()
		mustAll(t, l.result)
		must(t, collected)
		wantSoundTrees(t, r.store)
	})
}

func TestShortCommandCannotStopAllWritesForHours(t *testing.T) {
	p, r := newLeveled(t)
	large := strings.Repeat("x", 4<<20)
	mustSend(t, p, append([]string{"RPUSH", "l"}, slices.Repeat([]string{"a"}, 1000)...)...)
	mustSend(t, p, "SET", "w_a", "1\x00"+large) // the number 1, as in Redis
	mustSend(t, p, "HSET", "h_a", "other", large)
	mustSend(t, p, "SADD", "s", large)
	mustSend(t, p, "SET", "text", large[:3000])
	for _, call := range []command.Call{
		callOf(0, "SORT", "l", "BY", "w_*", "STORE", "l"),
		callOf(0, "SORT", "l", "BY", "h_*->other", "ALPHA", "STORE", "l"),
		callOf(0, "SORT", "l", "BY", "nosort", "GET", large, "STORE", "l"),
		callOf(0, append([]string{"SINTERSTORE", "l"}, slices.Repeat([]string{"s"}, 1000)...)...),
		callOf(3, append([]string{"SADD", "l"}, slices.Repeat([]string{"m"}, 20_000)...)...),
		command.TransactionCall(nil, []command.Call{callOf(0, "DEL", "l"), callOf(0, "LCS", "text", "text")}),
	} {
		var result AttemptResult
		told := false
		mustAll(t, do(p, func(tx *Tx, _ int) {
			result = tx.Attempt(func() {
				tx.Later(func() { told = true })
				call.Run(tx, nil)
			})
		}))
		if length := mustSend(t, p, "LLEN", "l"); !result.Slow || told || length.Int() != 1000 {
			t.Fatalf("%.20q: %+v, told: %t, the list has %v", call.Args[:3], result, told, length)
		}
	}
	wantSoundTrees(t, r.store)
}

func TestLongScriptKeepsNoOldVersions(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		p, _ := newLeveled(t)
		must(t, beginPaused(p, func(tx *Tx) {
			tx.Try(func() bool {
				for range 1000 {
					tx.Try(func() bool { lines("INCR n")(tx); return true })
				}
				if tx.Try(func() bool { lines("INCR n")(tx); return false }); tx.overlay.savepoint() > 10 {
					t.Errorf("%d versions of one key are kept", tx.overlay.savepoint())
				}
				return true
			})
			tx.Try(func() bool {
				tx.Try(func() bool { lines("INCR n; INCR m")(tx); return true })
				tx.Try(func() bool { lines("INCR n; INCR m")(tx); return true })
				return false
			})
		}, nil).end())
		if got := mustSend(t, p, "MGET", "n", "m").String(); got != "1) \"1000\"\n2) (nil)" {
			t.Error(got)
		}
	})
}

func TestLongCommandThatHangsCountsAsStuck(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		p, _ := newLeveled(t)
		l := beginPaused(p, nil, nil)
		time.Sleep(time.Hour - time.Minute)
		if _, evaluating := p.Progress(); evaluating {
			t.Error("stuck within its limit")
		}
		time.Sleep(2 * time.Minute)
		before, _ := p.Progress()
		must(t, offer(p, "SET k v"))
		if after, evaluating := p.Progress(); !evaluating || after != before {
			t.Error("the watchdog does not see it")
		}
		_ = l.end()
	})
}

func TestCallerWithALongTimeoutLearnsALateOutcome(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		p, r := testProposer(t, nil)
		r.setHold(true)
		time.AfterFunc(3*p.opts.Timeout, func() { r.release(nil) })
		if errs := p.Offer(t.Context(), Proposal{N: 1, Eval: put("k", "v"), OutcomeTimeout: 4 * p.opts.Timeout}); errs != nil {
			t.Error(errs)
		}
	})
}

func TestHeldWriteGoesBeforeTheNextLongCommand(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		p, r := newLeveled(t)
		first := beginPaused(p, lines("APPEND order 1"), nil)
		second := beginPaused(p, lines("APPEND order 2"), nil)
		held := do(p, func(tx *Tx, _ int) { lines("APPEND order h")(tx) })
		synctest.Wait()
		must(t, errors.Join(first.end(), second.end(), <-held))
		if order, _ := r.get("order"); order != "1h2" {
			t.Errorf("the order is %s", order)
		}
	})
}

func TestCommandThatChangesTooMuchIsNotProposed(t *testing.T) {
	p, r := newLeveled(t)
	value, entries := make([]byte, 8<<20), r.count()
	write := func(values int) func(*Tx, int) {
		return func(tx *Tx, _ int) {
			for i := range values {
				_ = tx.Put(fmt.Append(nil, i), value, 0)
			}
		}
	}
	if err := <-do(p, write(10)); !errors.Is(err, ErrNotApplied) {
		t.Errorf("a short command with 80 MiB: %v", err)
	}
	if err := <-doLong(p, 1, write(10)); !errors.Is(err, ErrLimit) {
		t.Errorf("a long command with 80 MiB: %v", err)
	}
	finished := false
	if err := <-doLong(p, 1, func(tx *Tx, _ int) {
		tx.Attempt(func() { write(1000)(tx, 0); finished = true })
	}); !errors.Is(err, ErrLimit) || finished {
		t.Errorf("a long command goes on after 512 MiB: %t, %v", finished, err)
	}
	for _, data := range r.entries[entries:] {
		if len(data) > 1<<10 {
			t.Errorf("an entry of %d bytes was proposed", len(data))
		}
	}
}

// dawdler lets time pass with each lookup of a key.
type dawdler struct {
	*Tx
	takes func(key string) time.Duration
}

func (d dawdler) Lookup(key []byte) (command.Meta, bool) {
	time.Sleep(d.takes(string(key)))
	return d.Tx.Lookup(key)
}

func TestWideTransactionRunsOnceUnlessItsCommandsAreSlow(t *testing.T) {
	const width = 1200
	var calls []command.Call
	for i := range width {
		calls = append(calls, callOf(0, "HINCRBY", fmt.Sprint("h", i), "f", "1"))
	}
	each := func(d time.Duration) func(string) time.Duration {
		return func(key string) time.Duration { return d * time.Duration(strings.Count(key[:1], "h")) }
	}
	for name, c := range map[string]struct {
		takes  func(key string) time.Duration
		slow   bool
		within time.Duration
	}{
		"quick": {each(partTime), false, width * partTime},
		"slow":  {each(20 * partTime), true, 2 * attemptTime},
		"disk":  {each(pauseTime), true, 30 * attemptTime},
		"paused": {func(key string) time.Duration {
			return map[string]time.Duration{"h300": time.Second, "h900": time.Second}[key]
		}, false, 2 * time.Second},
	} {
		vtime.Test(t, func(t *testing.T) {
			p, _ := newLeveled(t)
			call, began := command.TransactionCall(nil, calls), time.Now()
			var result AttemptResult
			mustAll(t, do(p, func(tx *Tx, _ int) {
				result = tx.Attempt(func() { call.Run(dawdler{tx, c.takes}, nil) })
			}))
			if took := time.Since(began); result.Slow != c.slow || took > c.within {
				t.Errorf("%s: %+v after %v", name, result, took)
			}
		})
	}
}
