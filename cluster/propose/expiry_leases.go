package propose

// The lease of a dead holder must end. But a live holder cannot renew while the cluster cannot
// commit, and must not lose its lease for that. So leases run on the lease clock (package
// leaseclock), which the leader advances with log entries, called ticks.
//
// Each lease has a timer, a hidden key that expires. An expired timer only makes the sweep look at
// the lease. The lease ends if it is overdue by the lease clock, and by more than a grace. That
// grace covers what may have delayed a renewal: an election, a late tick, or a long command.
//
// The end of a lease is never a long command. It would wait behind every script, and freeze etcd's
// revision meanwhile. A lease of etcd's API with very many keys is marked as ended, and its keys go
// in steps.

import (
	"context"
	"math"
	"sync"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/leaseclock"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// leaseGrace is how long holders get to find a new leader. It is also the longest grace after any
// other delay.
const leaseGrace = 2 * time.Second

// sweepLeases ticks the lease clock and ends leases, until ctx ends. It has a goroutine of its own,
// so that no number of expired keys delays a lease. An engine that is still sorting its keys does
// not know its timers, so the lease clock stands still meanwhile.
func (p *Proposer) sweepLeases(ctx context.Context, pause time.Duration) {
	ticks := tickDelays{due: time.Now(), slack: pause}
	for wait.Tick(ctx, pause) {
		for more := true; more; {
			more = p.sweepLeasesOnce(ctx, &ticks)
		}
	}
}

// sweepLeasesOnce proposes a tick if one is due, and handles one step of expired timers. It reports
// whether the next step should follow at once.
func (p *Proposer) sweepLeasesOnce(ctx context.Context, ticks *tickDelays) (more bool) {
	clockRuns := p.hasTimers() && p.leads()
	if !clockRuns {
		ticks.due = time.Now()
		return false
	}
	timers, _ := p.store.ExpiredTimers(p.store.Now(), sweepStep+p.countHeld()) // after an error there are none
	timers = p.withoutHeld(timers)
	// A renewal may be held up by a fault that began after the last tick. So a lease ends only
	// after a tick that was proposed after its deadline.
	if now := time.Now(); len(timers) > 0 && now.Before(ticks.due) {
		ticks.due = now
	}
	ticked := p.tickLeaseClock(ctx, ticks)
	if !ticked || len(timers) == 0 {
		return false
	}
	ended := p.endLeases(ctx, timers, ticks)
	return ended && len(timers) >= sweepStep
}

// endLeases ends those leases of the timers that are due, and reports whether the sweep may
// continue. If commits are slow or entries overlap, it proposes the next tick at the same time.
// Otherwise the lease clock would lose a part of each long round trip.
func (p *Proposer) endLeases(ctx context.Context, timers [][]byte, ticks *tickDelays) bool {
	var beside sync.WaitGroup
	defer beside.Wait()
	before := *ticks
	slow := p.slowCommit() > ticks.slack
	if slow { // the tick shares the entry, and comes no later than two commits after the last one
		ticks.due = time.Now()
	}
	if slow || p.gap() > 0 {
		beside.Go(func() { p.tickLeaseClock(ctx, ticks) })
	}
	return p.deleteExpired(ctx, timers, before)
}

// hasTimers reports whether the lease clock must run.
func (p *Proposer) hasTimers() bool {
	timers, _ := p.store.ExpiredTimers(math.MaxInt64, 1) // after an error there are none
	return len(timers) > 0
}

// tickLeaseClock proposes a tick if one is due. It returns false if that fails.
func (p *Proposer) tickLeaseClock(ctx context.Context, ticks *tickDelays) bool {
	if time.Now().Before(ticks.due) {
		return true
	}
	began := time.Now()
	spares := p.long.spared.prune()
	if !spares && p.ticksRest() {
		ticks.due = began.Add(command.LeaseTick - ticks.slack)
		return true
	}
	longest := ticks.longestCommit(began)
	errs := p.Propose(ctx, 1, 0, func(tx *Tx, _ int) {
		tx.env.Leases = ticking{tx, p}
		tx.refuse(command.TickSlowLeaseClock(tx, spares, min(p.slowCommit(), longest)))
	})
	now := time.Now()
	took := now.Sub(began)
	slowestOfLate := took >= ticks.took || now.Sub(ticks.tookAt) > tickMemory
	if slowestOfLate {
		ticks.took, ticks.tookAt = took, now
	}
	if errs != nil {
		return false
	}
	ticks.longest, ticks.longestAt = ticks.worst(now)
	pause := command.LeaseTick - ticks.slack
	if p.gap() > 0 { // a tick in flight holds up no write
		pause = max(pause-now.Sub(began), 0)
	}
	ticks.due = now.Add(pause)
	return true
}

// ticksRest reports whether the last tick has begun a rest that may go on.
// A rest is a time without ticks, while no timer is about to expire.
func (p *Proposer) ticksRest() bool {
	longest := p.longestRest()
	if longest == 0 {
		return false
	}
	record, _, err := p.store.Read(keyspace.LeaseClock, math.MaxInt)
	c, malformed := leaseclock.Parse(record)
	left := c.RestLeft(p.store.Now())
	readable := err == nil && malformed == nil // otherwise the tick reports the error
	return readable && 0 < left && left <= longest
}

// longestRest returns the rest that the timers in the store allow, in ms. There is none beside a
// long command, which may start any timer.
func (p *Proposer) longestRest() int64 {
	timers, _ := p.store.ExpiredTimers(math.MaxInt64, 1) // after an error there are none
	if len(timers) == 0 || p.long.running.Load() != nil {
		return 0
	}
	it, _ := p.store.Lookup(timers[0])
	return leaseclock.RestFor(it.ExpireAt - p.store.Now())
}

// ticking is the txenv.Leases of a tick.
type ticking struct {
	*Tx
	proposer *Proposer
}

// LeaseRest is longestRest that also counts the timers which are not applied yet.
func (t ticking) LeaseRest() int64 {
	rest := t.proposer.longestRest()
	if rest == 0 {
		return 0
	}
	for key, p := range t.overlay.keys {
		if e := &p.entry.effects[p.i]; e.expireAt != 0 && keyspace.IsTimer([]byte(key)) {
			rest = min(rest, leaseclock.RestFor(e.expireAt-t.now))
		}
	}
	return rest
}

func (p *Proposer) usualCommit() time.Duration {
	if p.opts.UsualCommit == nil {
		return 0
	}
	return p.opts.UsualCommit()
}

func (p *Proposer) slowCommit() time.Duration {
	if p.opts.SlowCommit == nil {
		return p.usualCommit()
	}
	return p.opts.SlowCommit()
}

// tickDelays records how late the lease clock's ticks have been. A renewal may have been as late.
type tickDelays struct {
	// due is when the next tick should be proposed.
	due time.Time
	// slack is how late a tick may be, and still count as on time.
	slack time.Duration
	// longest is the longest recent delay, and longestAt is when that delay ended.
	longest   time.Duration
	longestAt time.Time
	// took is the duration of the slowest recent tick, and tookAt is when that tick ended.
	took   time.Duration
	tookAt time.Time
}

// tickMemory is how long a slow tick counts as evidence that commits are slow.
const tickMemory = 30 * time.Second

// longestCommit limits the time of a commit that a tick may store. That time is an estimate from
// what the voters say of their disks. It is far too high while the only one that has answered
// remembers a hang, and each lease would get twice as much grace, for four times as long.
func (d tickDelays) longestCommit(now time.Time) time.Duration {
	if now.Sub(d.tookAt) > tickMemory {
		return 0
	}
	return 2 * d.took
}

// worst returns the longest delay in the last leaseGrace, and its end. It may be the delay of the
// tick that is due.
func (d tickDelays) worst(now time.Time) (delay time.Duration, end time.Time) {
	delay = min(max(now.Sub(d.due)-d.slack, 0), leaseGrace)
	recentlyWorse := delay < d.longest && now.Sub(d.longestAt) < leaseGrace
	if recentlyWorse {
		return d.longest, d.longestAt
	}
	return delay, now
}

// graceNow returns how far a lease must be past its deadline to end now. The lease clock notices a
// delay only after a moment, and a renewal that has failed needs time to come again. The grace is
// time of the lease clock, so elections in quick succession cannot add theirs up.
func (p *Proposer) graceNow(ticks tickDelays) time.Duration {
	p.mu.Lock()
	fresh := time.Since(p.leadsSince) < leaseGrace
	p.mu.Unlock()
	if fresh {
		return leaseGrace
	}
	delay, _ := ticks.worst(time.Now())
	return delay
}

// graceOf is graceNow for the lease with a timer, whose renewal may wait for a long command.
func (p *Proposer) graceOf(timer []byte, ticks tickDelays) time.Duration {
	grace := p.graceNow(ticks)
	if p.long.spared.has(timer, grace) {
		return wait.Forever
	}
	return grace
}

// expireLease ends the lease of an expired timer, if it is due.
func (tx *Tx) expireLease(timer []byte, grace time.Duration) {
	tx.cleanUp(forExpiry, func() error { return command.ExpireLease(tx, timer, grace) })
}

// dropAttributes deletes the attributes of a key that was just deleted.
func (tx *Tx) dropAttributes(key []byte) {
	if keyspace.Reserved(key) {
		return
	}
	name := keyspace.AttributesOf(key)
	if _, _, pending := tx.overlay.find(name); !pending {
		if _, stored := tx.store.Lookup(name); !stored {
			return
		}
	}
	tx.cleanUp(forDeletion, func() error { return command.DropAttributes(tx, key) })
}
