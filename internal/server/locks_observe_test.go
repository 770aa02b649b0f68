package server

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/raftcask/raftcask/client/lock"
)

// observe follows the lock as a user with the ACL rules. Each call of the result waits a second,
// and compares what has come since the last call.
func (l *locking) observe(rules string) (expect func(want ...string)) {
	db := l.contender(rules).db
	var mu sync.Mutex
	var seen []string
	go func() {
		for holder, err := range lock.Observe(l.ctx, db, "k") {
			if err != nil {
				holder = err.Error()
			}
			mu.Lock()
			seen = append(seen, holder)
			mu.Unlock()
		}
	}()
	return func(want ...string) {
		l.t.Helper()
		time.Sleep(time.Second)
		mu.Lock()
		defer mu.Unlock()
		if !slices.Equal(seen, want) {
			l.t.Errorf("Observe has yielded %q, want %q", seen, want)
		}
		seen = nil
	}
}

// contendAs starts a program that takes the lock with a value.
func (l *locking) contendAs(value, rules string) *contender {
	c := l.contender(rules)
	go func() {
		held, _ := lock.Options{Value: value}.Acquire(l.ctx, c.db, "k", lockTTL) // awaitLock fails for nil
		c.result <- held
	}()
	time.Sleep(promptly)
	return c
}

func TestObserveShowsHandoversAndExpiriesThroughAFailover(t *testing.T) {
	withLocking(t, func(l *locking) {
		expect := l.observe("%R~k +@read +info")
		expect("")
		first := l.awaitLock(l.contendAs("first", ""), promptly)
		second := l.contendAs("second", "")
		expect("first")
		l.observe("")("first")

		for range l.machines { // the observer's node fails too
			old := l.leader()
			l.kill(old)
			time.Sleep(lockTTL)
			l.start(old)
			l.awaitWhole()
		}
		expect() // the renewals are no news

		l.must(first.Release())
		expect("", "second") // after so long, a release leaves a gap for users outside the line
		second.die()
		time.Sleep(2 * lockTTL)
		expect("")
		third := l.awaitLock(l.contendAs("third", ""), promptly)
		l.contendAs("fourth", "")
		l.must(third.Release())
		expect("third", "fourth")
		l.leader().do("FLUSHALL")
		expect("")
	})
}

func TestSlowObserverLearnsEachHolderInOrder(t *testing.T) {
	withLocking(t, func(l *locking) {
		ctx, cancel := context.WithTimeout(l.ctx, time.Minute)
		defer cancel()
		var seen []string
		for holder, err := range lock.Observe(ctx, l.sdk(), "k") {
			l.must(err)
			seen = append(seen, holder)
			if len(seen) == 1 {
				for _, value := range []string{"a", "b"} {
					l.must(l.awaitLock(l.contendAs(value, ""), promptly).Release())
				}
			}
			if holder == "b" {
				break
			}
		}
		if want := []string{"", "a", "", "b"}; !slices.Equal(seen, want) {
			l.t.Errorf("Observe has yielded %q, want %q", seen, want)
		}
	})
}

func TestObserveEndsWithTheReason(t *testing.T) {
	withLocking(t, func(l *locking) {
		l.leader().do("HSET k owner 1")
		for rules, want := range map[string]string{"": "holds no string", "~other +@all": "NOPERM"} {
			var errs []error
			for _, err := range lock.Observe(l.ctx, l.contender(rules).db, "k") {
				errs = append(errs, err)
			}
			if len(errs) != 1 || errs[0] == nil || !strings.Contains(errs[0].Error(), want) {
				l.t.Errorf("with the rules %q, Observe yields %v; want %q", rules, errs, want)
			}
		}
	})
}

// TestWaitersKeepTheirOrderWithAnyValue: a value is part of the key of a waiter's place, which the
// rules of the manual must cover.
func TestWaitersKeepTheirOrderWithAnyValue(t *testing.T) {
	withLocking(t, func(l *locking) {
		values := []string{`*?[a-\`, "a b\r\n\x00\xff", "left", "same", "same", strings.Repeat("x", 256)}
		held := l.take()
		var waiters []*contender
		for _, value := range values {
			waiters = append(waiters, l.contendAs(value, "~k* +@read +@write +@scripting +info"))
		}
		if line := l.leader().do("ZCARD k:lock-line"); line != ":6" {
			l.t.Errorf("the line has %s waiters", line)
		}
		for i, c := range waiters {
			l.must(held.Release())
			held = l.awaitLock(c, promptly)
			if got, err := lock.Holder(l.ctx, c.db, "k"); got != values[i] {
				l.t.Errorf("the holder is %q, %v; want %q", got, err, values[i])
			}
		}
		l.must(held.Release())
		l.wantKeys("[]")
	})
}
