package world

// Contenders compete for one lock of package client/lock. They cancel, freeze and die, both while
// they wait and while they hold it, and somebody deletes the last token. Faults may excuse a delay
// or a change of order, but never a token that does not rise.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/client/lock"
	"github.com/raftcask/raftcask/tests/sim/goruntime"
)

const (
	linedLock      = "lined"
	linedLockToken = linedLock + ":token"
	longestLockTTL = 8 * time.Second
	// quietLockTime is how long the contenders go on after the faults, where little excuses them.
	quietLockTime = 30 * time.Second
)

// lockLine is the program.
type lockLine struct {
	*program
	computers []*program
	finished  atomic.Bool

	mu sync.Mutex // It also guards the fields of each claim.
	// waiting has the calls of Acquire that are neither canceled nor frozen, the oldest first.
	waiting []*lockClaim
	last    *lockClaim // the latest holder
	freeAt  time.Time  // when the latest holder has stopped working; zero while it works
	// absent has the claims that have died or frozen. Each may have the lock without using it.
	absent []*lockClaim
}

// lockClaim is one call of Acquire or TryAcquire, and the work under its lock.
type lockClaim struct {
	by       *program
	ttl      time.Duration
	began    time.Time
	held     *lock.Lock
	absentAt time.Time // when it has last died, frozen or thawed
}

func contendInLine(p *program) {
	if !goruntime.Exact() {
		return
	}
	l := &lockLine{program: p, freeAt: time.Now()}
	var running sync.WaitGroup
	for range pick(2, 4, 6) {
		computer := p.onNewComputer()
		l.computers = append(l.computers, computer)
		running.Go(func() { l.contend(computer) })
	}
	p.repeat(tickTime, l.checkProgress)
	p.repeat(5*time.Second, func() {
		if !l.finished.Load() {
			p.net.ask(p.anyMachine(), time.Second, "DEL", linedLockToken)
		}
	})
	p.finals = append(p.finals, func() {
		time.Sleep(quietLockTime)
		l.finished.Store(true)
		running.Wait()
		if l.checks(lockLeavesNoKeys, l.timeWasInDoubt(l.begin)) {
			l.await(lockLeavesNoKeys, "the keys of a free lock are gone", l.hasNoKeys)
		}
	})
}

// contend makes one claim after the other, and kills or freezes some of them.
func (l *lockLine) contend(computer *program) {
	process := computer.startInstance()
	for !l.finished.Load() {
		time.Sleep(pick(0, upTo(tickTime), upTo(2*time.Second)))
		c := &lockClaim{by: computer, ttl: pick(2*time.Second, 4*time.Second, longestLockTTL), began: time.Now()}
		done := process.run(func() { l.claim(process, c) })
		var mishap <-chan time.Time
		if oneIn(6) {
			mishap = time.After(upTo(pick(l.plan.writeLimit()/8, time.Second, 4*time.Second)))
		}
		select {
		case <-done:
			continue
		case <-mishap:
		}
		if oneIn(2) {
			l.noteAbsence(c, "dies")
			process.kill(upTo(2 * c.ttl))
			process = computer.startInstance()
			continue
		}
		l.noteAbsence(c, "freezes")
		process.owner.Set(goruntime.Frozen)
		time.Sleep(upTo(2 * c.ttl))
		l.noteAbsence(c, "thaws")
		process.owner.Set(goruntime.Running)
		<-done
	}
	process.kill(0)
}

func (l *lockLine) claim(process *instance, c *lockClaim) {
	ctx, cancel := context.WithTimeout(context.Background(), pick(time.Minute, time.Minute, upTo(2*time.Second), upTo(tickTime)))
	defer cancel()
	acquire := lock.TryAcquire
	if !oneIn(8) {
		acquire = lock.Acquire
		l.locked(func() { l.waiting = append(l.waiting, c) })
		context.AfterFunc(ctx, func() { l.locked(func() { l.withdrawLocked(c) }) })
	}
	held, err := acquire(ctx, process.db, linedLock, c.ttl)
	if err != nil {
		l.say("%v gives up: %v", c, err)
		fullMemory := l.plan.fillsMemory && strings.Contains(err.Error(), "OOM ")
		if ctx.Err() == nil && !errors.Is(err, lock.ErrTaken) && !fullMemory {
			l.object(lineMoves, "%v has failed before the end of its context: %v", c, err)
		}
		return
	}
	cancel()
	l.beginWork(c, held)
	select {
	case <-held.Context().Done():
	case <-time.After(pick(0, upTo(tickTime), upTo(time.Second), upTo(c.ttl/2))):
	}
	l.locked(func() { l.endWorkLocked(c) })
	err = held.Release()
	l.say("%v has released it: %v", c, err)
}

func (c *lockClaim) String() string {
	return fmt.Sprintf("%v (TTL %v, begun %v ago)", c.by.addr, c.ttl, time.Since(c.began).Round(time.Millisecond))
}

func (l *lockLine) locked(change func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	change()
}

func (l *lockLine) withdrawLocked(c *lockClaim) {
	l.waiting = slices.DeleteFunc(l.waiting, func(other *lockClaim) bool { return other == c })
}

func (l *lockLine) endWorkLocked(c *lockClaim) {
	if l.last == c && l.freeAt.IsZero() {
		l.freeAt = time.Now()
	}
}

func (l *lockLine) noteAbsence(c *lockClaim, what string) {
	l.say("%v %s", c, what)
	l.mu.Lock()
	defer l.mu.Unlock()
	c.absentAt = time.Now()
	l.absent = append(l.absent, c)
	l.withdrawLocked(c)
	l.endWorkLocked(c)
}

// beginWork checks a new holder against the last one, and against those who wait.
func (l *lockLine) beginWork(c *lockClaim, held *lock.Lock) {
	l.say("%v has token %d", c, held.Token())
	l.mu.Lock()
	defer l.mu.Unlock()
	before := l.last
	c.held = held
	l.last, l.freeAt = c, time.Time{}
	l.withdrawLocked(c)
	l.checkOrderLocked(c)
	if before == nil {
		return
	}
	if l.objects(oneSDKHolder, before.mayWork(), l.timeWasInDoubt(before.began)) {
		l.object(oneSDKHolder, "%v has got the lock while %v holds it", c, before)
	}
	if l.objects(tokensRise, held.Token() <= before.held.Token(), false) {
		l.object(tokensRise, "%v has token %d after token %d", c, held.Token(), before.held.Token())
	}
}

// mayWork reports whether the holder may rely on its lock. A frozen or dead process cannot end its
// context, but the work that it has started elsewhere may go on until the deadline.
func (c *lockClaim) mayWork() bool {
	if c.held.Context().Err() != nil {
		return false
	}
	deadline, _ := c.held.Deadline()
	return c.absentAt.IsZero() || time.Now().Before(deadline)
}

// stepTime bounds a few requests in a healthy cluster, with a new connection or a gap in the line.
func (l *lockLine) stepTime() time.Duration { return 4 * l.plan.writeLimit() }

func (l *lockLine) checkOrderLocked(holder *lockClaim) {
	if len(l.waiting) == 0 {
		return
	}
	first := l.waiting[0]
	passed := holder.began.Sub(first.began) > l.stepTime()
	placeMayLapse := first.ttl < l.stepTime()
	disturbed, _ := l.troubleSince(first.began)
	if l.objects(lineKeepsOrder, passed, disturbed || placeMayLapse) {
		l.object(lineKeepsOrder, "%v has got the lock before %v", holder, first)
	}
}

// checkProgress objects if nobody works under the lock although somebody waits for it.
func (l *lockLine) checkProgress() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.waiting) == 0 || l.freeAt.IsZero() {
		return
	}
	first := l.waiting[0]
	since := slices.MaxFunc([]time.Time{l.freeAt, first.began}, time.Time.Compare)
	limit := l.stepTime() + l.delayByAbsentLocked(since)
	disturbed, _ := l.troubleSince(since.Add(-longestLockTTL))
	if disturbed { // a request may hang at a faulty node, and take the lock for nobody afterwards
		limit += longestLockTTL + aftermath
	}
	_, unserved := l.troubleSince(time.Now().Add(-limit))
	if unserved {
		return
	}
	if l.objects(lineMoves, time.Since(since) > limit, false) {
		l.object(lineMoves, "%v waits, and nobody has used the lock for %v", first, time.Since(since))
	}
}

// delayByAbsentLocked returns how long dead and frozen claims together may block a lock that has
// been unused since the given time.
func (l *lockLine) delayByAbsentLocked(since time.Time) (delay time.Duration) {
	for _, c := range l.absent {
		if since.Sub(c.absentAt) < c.ttl+l.stepTime() {
			delay = max(delay, max(c.absentAt.Sub(since), 0)+c.ttl)
		}
	}
	return delay
}

// troubleSince reports whether the contenders have met any fault, and whether the cluster may have
// been unable to serve them.
func (l *lockLine) troubleSince(t time.Time) (disturbed, unserved bool) {
	disturbed = l.plan.hiccups > 0 || l.plan.hasLoad()
	unserved = l.memory.limited.since(t) || l.timeWasInDoubt(l.begin)
	for _, computer := range l.computers {
		c := computer.lookBack(time.Since(t)+reconnectTime, allNodes)
		disturbed = disturbed || c.struck || c.began > 0
		unserved = unserved || c.outage > 0 || c.cutOff
	}
	return disturbed || unserved, unserved
}

func (l *lockLine) hasNoKeys() error {
	reply, _ := l.net.asOperator().ask(l.anyMachine(), l.stepTime(), "KEYS", linedLock+"*")
	keys, answered := reply.([]any)
	if !answered || len(keys) > 0 {
		return fmt.Errorf("KEYS says %v", reply)
	}
	return nil
}
