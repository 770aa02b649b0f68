package command

// This file has the timers of leases. Their deadlines are times of the lease clock, which runs only
// while the cluster could take a renewal (package leaseclock).

import (
	"encoding/binary"
	"errors"
	"time"

	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/leaseclock"
)

// LeaseTick is the time between two ticks of the lease clock.
const LeaseTick = 250 * time.Millisecond

// graceLookMillis is the time between two looks at a lease that lives on its grace.
const graceLookMillis = 100

// readLeaseClock returns false if the clock has never ticked.
func readLeaseClock(tx Tx) (c leaseclock.Clock, found bool) {
	value, _, found := fetch(tx, keyspace.LeaseClock)
	if !found || !hides(tx, keyspace.LeaseClock) {
		return leaseclock.Clock{Ticked: tx.Now()}, false
	}
	c, err := leaseclock.Parse(value)
	must(err)
	return c, true
}

// leaseNow returns the time of the lease clock, in ms.
func leaseNow(tx Tx) int64 {
	c, _ := readLeaseClock(tx)
	return c.At(tx.Now())
}

// TickLeaseClock records that the cluster can take renewals now. The leader calls it once in each
// LeaseTick while a lease has a timer. spares says that the leader keeps some leases beyond their
// deadlines, because their renewals wait for a long command.
func TickLeaseClock(tx Tx, spares bool) (err error) { return TickSlowLeaseClock(tx, spares, 0) }

// TickSlowLeaseClock is TickLeaseClock for a cluster whose commits usually take the given time.
// If the leader reports a LeaseRest, no further tick is needed for that many ms.
func TickSlowLeaseClock(tx Tx, spares bool, commit time.Duration) (err error) {
	defer recoverReply(&err)
	t := leaseclock.Tick{Now: tx.Now(), Spares: spares, Commit: commit.Milliseconds()}
	if leases := tx.Env().Leases; leases != nil {
		t.Rest = leases.LeaseRest()
	}
	c, _ := readLeaseClock(tx)
	return tx.Put(keyspace.LeaseClock, c.Next(t), 0)
}

// startTimer starts the time of a lease, which is given in ms. It returns the deadline by the lease
// clock. The timer expires by the cluster's clock, so it may be early but is never late.
func startTimer(tx Tx, id []byte, ttl int64) (deadline int64) {
	// Without this tick, a delay of the first one would count, or a rest that is too long for this
	// lease. A long command must leave the clock alone, and no rest lasts beside one.
	c, ticks := readLeaseClock(tx)
	if !ticks || (c.RestLeft(tx.Now()) > leaseclock.RestFor(ttl) && tx.Timing() != Long) {
		must(TickLeaseClock(tx, false))
	}
	must(tx.Put(keyspace.Timer(id), nil, tx.Latest()+ttl))
	return leaseNow(tx) + tx.Latest() - tx.Now() + ttl
}

// renewApart is startTimer for a renewal, and keeps the deadline in a record of its own.
func renewApart(tx Tx, id []byte, ttl int64) {
	// On full disks the clock stands still, so one write serves for all renewals until there is room.
	if c, _ := readLeaseClock(tx); c.Outage(tx.Now()) && renewedUntil(tx, id) >= c.At(tx.Now())+tx.Latest()-tx.Now()+ttl {
		return
	}
	must(tx.Put(keyspace.Deadline(id), binary.AppendVarint(nil, startTimer(tx, id, ttl)), 0))
}

// renewedUntil returns the deadline that renewApart has set, or 0. It uses GetAll, so that a long
// command which only reports the time of a lease holds no renewal up.
func renewedUntil(tx Tx, id []byte) int64 {
	values, err := tx.GetAll([][]byte{keyspace.Deadline(id)}, maxReplyBytes)
	must(err)
	deadline, _ := binary.Varint(values[0])
	return deadline
}

// stopTimer removes what startTimer and renewApart have written.
func stopTimer(tx Tx, id []byte) error {
	return errors.Join(tx.Delete(keyspace.Timer(id)), tx.Delete(keyspace.Deadline(id)))
}

// timerDue reports whether a lease whose timer has expired must end: whether the lease clock is
// past the deadline by grace. If not, timerDue sets the timer again.
func timerDue(tx Tx, id []byte, deadline int64, grace time.Duration) bool {
	c, ticks := readLeaseClock(tx)
	deadline = max(deadline, renewedUntil(tx, id))
	if grace >= time.Second { // as after an election: the last leader may have spared this lease
		deadline = max(deadline, c.Spared)
	}
	if !c.Halved {
		grace = max(grace, time.Duration(2*c.Commit)*time.Millisecond)
	}
	left := deadline - c.At(tx.Now())
	switch {
	case left > 0:
	case !ticks && grace >= time.Second: // without ticks, the outage has counted, however long it was
		left = graceLookMillis
	default:
		left = min(left+grace.Milliseconds(), graceLookMillis)
	}
	if left > 0 {
		must(tx.Put(keyspace.Timer(id), nil, tx.Now()+left))
	}
	return left <= 0
}
