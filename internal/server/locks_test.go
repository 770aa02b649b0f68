package server

// These tests run package client/lock against whole clusters, in virtual time.

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/client/lock"
)

const (
	lockTTL = 12 * time.Second
	// promptly is far below the time after which a waiter asks again by itself.
	promptly = 200 * time.Millisecond
)

// locking is a cluster with the lock "k". It checks each holder against the one before.
type locking struct {
	*holding
	options lock.Options
	// database is that of further contenders.
	database int
	last     atomic.Pointer[lock.Lock]
}

func withLocking(t *testing.T, test func(l *locking), changes ...func(cfg *Config)) {
	t.Parallel()
	changes = append(changes, func(cfg *Config) { cfg.Host.Compute = nil })
	withHolding(t, func(h *holding) { test(&locking{holding: h}) }, changes...)
}

// contender is a program with a client of its own.
type contender struct {
	db *client.Client
	// scripts counts the scripts that it has sent.
	scripts atomic.Int64
	// deafUntil holds back the replies to it, in Unix nanoseconds.
	deafUntil atomic.Int64
	// slowUntil does the same only for the answers to its attempts, and muteUntil for its requests.
	slowUntil, muteUntil atomic.Int64
	cancel               context.CancelFunc
	result               chan *lock.Lock
	// dead drops all that it sends.
	dead atomic.Bool
}

type contenderConn struct {
	net.Conn
	of *contender
}

func (c contenderConn) Write(b []byte) (int, error) {
	if c.of.dead.Load() {
		return len(b), nil
	}
	c.of.scripts.Add(int64(strings.Count(string(b), "EVALSHA")))
	time.Sleep(time.Until(time.Unix(0, c.of.muteUntil.Load())))
	return c.Conn.Write(b)
}

func (c contenderConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	time.Sleep(time.Until(time.Unix(0, c.of.deafUntil.Load())))
	if strings.HasPrefix(string(b[:n]), "*5\r\n:") {
		time.Sleep(time.Until(time.Unix(0, c.of.slowUntil.Load())))
	}
	return n, err
}

// contender returns a program whose user has the ACL rules, or all rights if they are empty.
func (l *locking) contender(rules string) *contender {
	c := &contender{result: make(chan *lock.Lock, 1)}
	opts := client.Options{Database: l.database, Dialer: func(ctx context.Context, _, addr string) (net.Conn, error) {
		conn, err := l.client.Dial(ctx, addr)
		return contenderConn{conn, c}, err
	}}
	for _, m := range l.machines {
		opts.Addrs = append(opts.Addrs, m.ip.String())
	}
	if rules != "" {
		l.leader().do("ACL SETUSER app on nopass " + rules)
		opts.Username = "app"
		opts.Password = "any"
	}
	var err error
	c.db, err = client.New(opts)
	l.must(err)
	l.stops = append(l.stops, c.close)
	return c
}

func (c *contender) close() { _ = c.db.Close() }

func (c *contender) die() {
	c.dead.Store(true)
	go c.close()
}

// acquire returns nil if the contender has canceled or died.
func (l *locking) acquire(ctx context.Context, c *contender, ttl time.Duration) *lock.Lock {
	held, err := l.options.Acquire(ctx, c.db, "k", ttl)
	if err != nil {
		if ctx.Err() == nil && !errors.Is(err, client.ErrClosed) {
			l.t.Error(err)
		}
		return nil
	}
	before := l.last.Swap(held)
	if before == nil {
		return held
	}
	if before.Context().Err() == nil || held.Token() <= before.Token() {
		l.t.Errorf("token %d follows %d, whose context says %v", held.Token(), before.Token(), before.Context().Err())
	}
	return held
}

func (l *locking) take() *lock.Lock { return l.acquire(l.ctx, l.contender(""), lockTTL) }

// lineUp starts waiters one after the other.
func (l *locking) lineUp(n int, ttl time.Duration) (waiters []*contender) {
	for range n {
		c := l.contender("")
		ctx, cancel := context.WithCancel(l.ctx)
		c.cancel = cancel
		go func() { c.result <- l.acquire(ctx, c, ttl) }()
		time.Sleep(50 * time.Millisecond)
		waiters = append(waiters, c)
	}
	return waiters
}

func (l *locking) awaitLock(c *contender, within time.Duration) (held *lock.Lock) {
	l.t.Helper()
	select {
	case held = <-c.result:
	case <-time.After(within):
	}
	if held == nil {
		l.t.Fatalf("the next waiter has no lock after %v", within)
	}
	return held
}

// serve expects the waiters to get the lock in their order.
func (l *locking) serve(within time.Duration, waiters ...*contender) {
	l.t.Helper()
	for _, c := range waiters {
		l.must(l.awaitLock(c, within).Release())
	}
}

// contend lets each contender take the lock again and again, and returns how often each had it.
func (l *locking) contend(length time.Duration, all ...*contender) []int {
	ctx, cancel := context.WithTimeout(l.ctx, length)
	defer cancel()
	counts := make([]int, len(all))
	var running sync.WaitGroup
	for i, c := range all {
		running.Go(func() {
			for held := l.acquire(ctx, c, lockTTL); held != nil; held = l.acquire(ctx, c, lockTTL) {
				counts[i]++
				time.Sleep(50 * time.Millisecond)
				if err := held.Release(); err != nil {
					l.t.Error(err)
				}
				time.Sleep(10 * time.Millisecond)
			}
		})
	}
	running.Wait()
	return counts
}

func (l *locking) wantKeys(want string) {
	l.t.Helper()
	keys, err := l.sdk().Do(l.ctx, "KEYS", "k*")
	if got := fmt.Sprintf("%s", keys); err != nil || got != want {
		l.t.Errorf("the keys are %s, want %s: %v", got, want, err)
	}
}

func TestLockGoesToItsWaitersInOrderAndWakesNoOther(t *testing.T) {
	withLocking(t, func(l *locking) {
		held := l.take()
		waiters := l.lineUp(8, lockTTL)
		l.must(held.Release())
		l.serve(promptly, waiters...)
		if n := waiters[7].scripts.Load(); n != 2 {
			t.Errorf("the last waiter has sent %d scripts, want one to join and one to release", n)
		}
		l.wantKeys("[]")
	})
}

func TestLockIsNotTakenPastItsWaiters(t *testing.T) {
	withLocking(t, func(l *locking) {
		held := l.take()
		waiters := l.lineUp(2, lockTTL)
		time.Sleep(2 * lockTTL) // the next release leaves a gap
		l.must(held.Release())
		if _, err := lock.TryAcquire(l.ctx, waiters[1].db, "k", lockTTL); !errors.Is(err, lock.ErrTaken) {
			t.Errorf("TryAcquire: %v", err)
		}
		l.serve(promptly, waiters...)
	})
}

func TestLockIsNotDelayedByWaitersThatCancel(t *testing.T) {
	withLocking(t, func(l *locking) {
		l.set("k", "holder") // who hands nothing over
		waiters := l.lineUp(4, lockTTL)
		waiters[0].cancel()
		<-waiters[0].result
		l.leader().do("DEL k")
		held := l.awaitLock(waiters[1], promptly)

		waiters[2].deafUntil.Store(time.Now().Add(time.Second).UnixNano())
		l.must(held.Release())
		waiters[2].cancel() // it has been handed the lock, and does not know
		l.serve(promptly, waiters[3])
	})
}

func TestLockIsDelayedByDeadWaitersForOneTTLOr15Seconds(t *testing.T) {
	for _, ttl := range []time.Duration{shortestTTL, lockTTL, time.Hour} {
		t.Run(ttl.String(), func(t *testing.T) {
			withLocking(t, func(l *locking) {
				held := l.take()
				dead := l.lineUp(6, ttl)
				alive := l.lineUp(1, max(ttl, lockTTL))
				for _, c := range dead {
					c.die()
				}
				l.must(held.Release())
				l.serve(min(ttl, 15*time.Second), alive...)
			})
		})
	}
}

func TestLockIsNotDelayedByWaitersThatClose(t *testing.T) {
	withLocking(t, func(l *locking) {
		l.moveApart(20 * time.Millisecond)
		held := l.take()
		waiters := l.lineUp(3, time.Hour)
		time.Sleep(time.Second)
		began := time.Now()
		waiters[0].cancel()
		waiters[0].close()
		waiters[1].close()
		if took := time.Since(began); took > 2*promptly {
			t.Errorf("closing took %v", took)
		}
		l.must(held.Release())
		l.serve(2*promptly, waiters[2])
	})
}

func TestLeaderThatCancelsAndClosesFreesItsLock(t *testing.T) {
	withLocking(t, func(l *locking) {
		leader, leads := l.contender(""), make(chan struct{})
		ctx, cancel := context.WithCancel(l.ctx)
		go func() {
			_ = lock.Lead(ctx, leader.db, "k", time.Hour, func(ctx context.Context, _ int64) error {
				close(leads)
				<-ctx.Done()
				time.Sleep(promptly)
				return nil
			})
		}()
		<-leads
		next := l.lineUp(1, time.Hour)
		cancel()
		leader.close()
		l.serve(promptly, next...)
	})
}

func TestWaitersDelayCloseForASecondAtMost(t *testing.T) {
	withLocking(t, func(l *locking) {
		l.set("k", "holder")
		waiter := l.lineUp(1, time.Hour)[0]
		l.kill(l.machines...)
		began := time.Now()
		waiter.close()
		if took := time.Since(began); took > time.Second || <-waiter.result != nil {
			t.Errorf("closing took %v", took)
		}
	})
}

func TestWorkThatNeedsTimeToStopHasAsLongForAFailover(t *testing.T) {
	withLocking(t, func(l *locking) {
		l.options.StopTime = shortestTTL / 8
		held := l.acquire(l.ctx, l.contender(""), shortestTTL)
		for range 300 {
			deadline, _ := held.Deadline()
			if left := time.Until(deadline) - l.options.StopTime; left < shortestTTL*3/5 {
				t.Fatalf("a failover that begins now must end within %v", left)
			}
			time.Sleep(10 * time.Millisecond)
		}
		l.must(held.Release())
	})
}

func TestHandedLockGetsItsWholeTTL(t *testing.T) {
	withLocking(t, func(l *locking) {
		held := l.take()
		waiter := l.lineUp(1, time.Hour)[0]
		l.must(held.Release())
		held = l.awaitLock(waiter, promptly)
		time.Sleep(promptly)
		l.kill(l.machines...)
		time.Sleep(time.Minute)
		l.start(l.machines...)
		l.awaitWhole()
		l.must(held.Release())
	})
}

func TestLockInAnotherDatabaseIsHandedOverAndAwaitedQuietly(t *testing.T) {
	withLocking(t, func(l *locking) {
		l.set("k", "another")
		l.database = 3
		held := l.take()
		waiters := l.lineUp(5, lockTTL)
		time.Sleep(3 * time.Second)
		l.must(held.Release())
		for _, c := range waiters {
			l.serve(promptly/4, c)
			if n := c.scripts.Load(); n > 4 { // a gap in the line takes two more
				t.Errorf("a waiter has sent %d scripts", n)
			}
		}
	})
}

func TestLockThatWasHandedOverEndsBeforeTheClusterEndsIt(t *testing.T) {
	for _, ttl := range []time.Duration{lockTTL, time.Hour} {
		t.Run(ttl.String(), func(t *testing.T) { testHandedLockEnds(t, ttl) })
	}
}

func testHandedLockEnds(t *testing.T, ttl time.Duration) {
	withLocking(t, func(l *locking) {
		held := l.take()
		waiters := l.lineUp(2, ttl)
		time.Sleep(500 * time.Millisecond)
		waiters[0].deafUntil.Store(time.Now().Add(time.Second).UnixNano())
		l.must(held.Release())
		handed := l.awaitLock(waiters[0], time.Second+promptly)
		left, err := waiters[1].db.TTL(l.ctx, "k")
		l.must(err)
		waiters[0].deafUntil.Store(time.Now().Add(time.Minute).UnixNano())
		time.Sleep(left)
		if handed.Context().Err() == nil {
			t.Error("the holder goes on, although it knows of no renewal")
		}
	})
}

// The waiter is handed the lock while it awaits the answer to an attempt. When that comes, it looks
// at the notice or at its timer by chance, so the test has several rounds.
func TestLockIsNotUsedByAWaiterThatHearsOfItTooLate(t *testing.T) {
	withLocking(t, func(l *locking) {
		for range 10 {
			held := l.take()
			waiters := l.lineUp(2, time.Second)
			waiters[0].slowUntil.Store(time.Now().Add(2 * time.Second).UnixNano())
			time.Sleep(time.Second / 3) // its next attempt is applied
			waiters[0].muteUntil.Store(waiters[0].slowUntil.Load())
			l.must(held.Release())
			held = l.awaitLock(waiters[1], 2*time.Second)
			time.Sleep(time.Second)
			l.must(held.Release())
			l.serve(promptly, waiters[0])
		}
	})
}

func TestLockKeepsItsLineInAFailover(t *testing.T) {
	withLocking(t, func(l *locking) {
		held := l.take()
		waiters := l.lineUp(6, shortestTTL)
		l.kill(l.leader())
		l.must(held.Release())
		l.serve(time.Second, waiters...)
	})
}

func TestLockKeepsItsLineInAnOutageThatEndsAllPlaces(t *testing.T) {
	withLocking(t, func(l *locking) {
		l.set("k", "holder")
		waiters := l.lineUp(6, shortestTTL)
		l.kill(l.machines...)
		time.Sleep(3 * shortestTTL)
		l.start(l.machines...)
		l.awaitWhole()
		time.Sleep(3 * shortestTTL)
		l.leader().do("DEL k")
		l.serve(promptly, waiters...)
	})
}

func TestLockIsReleasedOnFullDisks(t *testing.T) {
	withLocking(t, func(l *locking) {
		held := l.acquire(l.ctx, l.contender(""), time.Hour)
		waiters := l.lineUp(3, time.Hour)
		l.fillDisks(l.machines...)
		waiters[0].cancel()
		<-waiters[0].result
		began := time.Now()
		l.must(held.Release())
		if reply := l.leader().do("EXISTS k"); reply != ":0" || time.Since(began) > time.Second {
			t.Errorf("EXISTS says %s after %v", reply, time.Since(began))
		}
		for _, m := range l.machines {
			m.disk.SetLimit(1 << 40)
		}
		l.serve(time.Minute, waiters[1:]...)
	})
}

func TestLockIsReleasedAndAwaitedAtFullMemory(t *testing.T) {
	withLocking(t, func(l *locking) {
		held := l.take()
		early := l.lineUp(3, lockTTL)
		l.leader().node().Group().SetMaxMemory(1)
		late := l.lineUp(1, lockTTL)
		time.Sleep(2 * lockTTL)
		l.must(held.Release())
		l.serve(promptly, early[:2]...)
		l.leader().node().Group().SetMaxMemory(1 << 40)
		l.serve(promptly, early[2], late[0])
	})
}

// oldRules are ACLs that were written for a lock with two keys, and allow GETREV.
var oldRules = map[string]string{
	"two keys":       "~k ~k:token +@all",
	"no sorted sets": "~k* +@all -@sortedset",
	"no hashes":      "~k* +@all -@hash",
	"categories":     "~k* +@read +@write +@scripting +@connection",
	"few commands":   "~k ~k:token +changes +get +getrev +set +incr +delex +eval +evalsha +@connection",
}

func TestLockTokensRiseHoweverTheKeysAreLost(t *testing.T) {
	withLocking(t, func(l *locking) {
		for _, c := range []*contender{l.contender(""), l.contender(oldRules["two keys"])} {
			for _, loss := range []string{"PING", "DEL k:token", "SET k:token 1", "FLUSHALL"} {
				l.leader().do(loss)
				held := l.acquire(l.ctx, c, lockTTL)
				waiters := l.lineUp(1, lockTTL)
				if loss != "FLUSHALL" {
					l.leader().do(loss)
				}
				l.must(held.Release())
				l.serve(promptly, waiters...)
			}
		}
	})
}

func TestLockTokensAreExactUpToTheirLimit(t *testing.T) {
	withLocking(t, func(l *locking) {
		const limit int64 = 1<<53 - 1
		l.set("k:token", fmt.Sprint(limit-2))
		held := l.take()
		waiters := l.lineUp(1, lockTTL)
		l.must(held.Release())
		l.serve(promptly, waiters...)
		l.mustHave("k:token", fmt.Sprint(limit))
		_, err := lock.Acquire(l.ctx, l.sdk(), "k", lockTTL)
		if token := l.last.Load().Token(); token != limit || !strings.Contains(fmt.Sprint(err), "2^53") {
			t.Errorf("after the token %d: %v", token, err)
		}
	})
}

func TestLockLeavesNoKeys(t *testing.T) {
	withLocking(t, func(l *locking) {
		for waiting := range 3 {
			held := l.take()
			waiters := l.lineUp(waiting, lockTTL)
			l.must(held.Release())
			l.serve(promptly, waiters...)
			l.wantKeys("[]")
		}
		for _, c := range l.lineUp(3, lockTTL) {
			c.die()
		}
		time.Sleep(lockTTL)
		l.wantKeys("[k:token]")
		time.Sleep(time.Minute - lockTTL)
		l.wantKeys("[]")

		for _, rules := range oldRules {
			l.must(l.acquire(l.ctx, l.contender("reset on nopass "+rules), lockTTL).Release())
		}
		time.Sleep(time.Minute)
		l.wantKeys("[]")
	})
}

func TestLockRemovesTheCounterOfAnEarlierRelease(t *testing.T) {
	withLocking(t, func(l *locking) {
		first := l.take()
		l.must(first.Release())
		l.set("k:token", fmt.Sprint(first.Token()))
		l.must(l.take().Release())
		l.wantKeys("[]")
		l.must(l.take().Release())
	})
}

func TestLockKeepsACounterThatIsAboveTheRevision(t *testing.T) {
	withLocking(t, func(l *locking) {
		l.set("k:token", "1000000") // as after an import from another cluster
		held := l.take()
		time.Sleep(30 * time.Second)
		l.must(held.Release())
		if ttl := l.leader().do("TTL k:token"); ttl != ":-1" {
			t.Errorf("the counter has the TTL %s", ttl)
		}
		l.must(l.take().Release())
		l.mustHave("k:token", "1000002")
	})
}

// The console finds locks by that key.
func TestLockThatIsHeldForLongKeepsTheKeyWithItsToken(t *testing.T) {
	withLocking(t, func(l *locking) {
		held := l.take()
		time.Sleep(90 * time.Second)
		l.mustHave("k:token", fmt.Sprint(held.Token()))
		l.must(held.Release())
		l.wantKeys("[]")
	})
}

func TestLockNamesTheCommandThatItsUserLacks(t *testing.T) {
	withLocking(t, func(l *locking) {
		_, err := lock.Acquire(l.ctx, l.contender("~k* +@all -getrev").db, "k", lockTTL)
		if text := fmt.Sprint(err); !strings.Contains(text, "NOPERM") || !strings.Contains(text, "+getrev") {
			t.Errorf("Acquire: %v", err)
		}
		l.wantKeys("[]")
	})
}

func TestLockStarvesNoUserWithAnOldACL(t *testing.T) {
	if testing.Short() {
		t.Skip("takes thousands of locks")
	}
	for name, rules := range oldRules {
		t.Run(name, func(t *testing.T) {
			withLocking(t, func(l *locking) {
				l.moveApart(2 * time.Millisecond)
				held := l.take()
				time.AfterFunc(promptly, func() { _ = held.Release() }) // by then there is a line
				all := []*contender{l.contender(rules), l.contender(rules), l.contender(""), l.contender(""), l.contender("")}
				counts := l.contend(30*time.Second, all...)
				t.Log(counts)
				if counts[0]+counts[1] == 0 || slices.Min(counts[2:]) < 2 {
					t.Errorf("the contenders had the lock %v times", counts)
				}
				if n := strings.Count(l.leader().do("CLIENT LIST"), "cmd=changes"); n > 2*len(all) {
					t.Errorf("%d connections of watches are left", n)
				}
			})
		})
	}
}
