// Package leaseclock has the clock by which leases end.
//
// A lease measures the silence of its holder, not that of the cluster. So deadlines are times of
// the lease clock, which runs only while the cluster could take a renewal.
//
// The leader proves that it could by a write of its own, a tick, which waits wherever a renewal
// would wait. The lease clock follows the cluster's clock for a short time after each tick, and
// then stands still until the next one. An election, a lost majority, a shutdown of all nodes, a
// stalled proposer and a full disk all look the same: no tick. The clock is one hidden record, so
// each node reads the same time, and a new leader goes on where the last one stopped.
//
// The lease clock never gains on the cluster's clock. So a holder that counts from the moment at
// which it sent its last renewal gives up before its lease ends.
//
// Where commits are slow, ticks are far apart. The record then has the time of a commit, and the
// lease clock follows for two commits longer. A renewal is slow too, so each lease gets two commits
// of grace. In a record of release 0.6, such a clock runs at half speed instead.
//
// While all leases are far from their ends, the ticks rest: a tick says for how much longer the
// lease clock follows, and the leader writes nothing meanwhile. An outage counts until the rest
// ends, so no dead holder gains by it. A living one loses little, because a rest is a small part of
// the time that the nearest lease has left, and a shorter lease ends it.
//
// Before the first tick there is no record, and the lease clock is the cluster's clock.
//
// All times are in ms. The record has the fields of Clock as varints, in their order. Commit and
// Rest are left out if both are 0, and a record of release 0.6 has no Rest.
package leaseclock

import (
	"encoding/binary"
	"errors"
)

const (
	// maxTickMillis is the most that the lease clock advances from one tick to the next. It leaves
	// room for a tick that is a little late.
	maxTickMillis = 400
	// outageMillis: if two ticks are further apart, writes have failed meanwhile. Nobody knows when
	// that began, so none of the time counts.
	outageMillis = 2000
	// slowCommitMillis is the longest commit for which maxTickMillis has room.
	slowCommitMillis = 50
	// A rest is one part in restShare of the time that the nearest lease has left. One below
	// leastRestMillis would save little, so the last 25 s of a lease have all their ticks.
	restShare       = 50
	leastRestMillis = 500
	mostRestMillis  = 10_000
)

// Clock is the record of the lease clock.
type Clock struct {
	Ticked int64 // the last tick, by the cluster's clock
	Behind int64 // how far the lease clock was behind the cluster's clock then
	Spared int64 // the last tick at which the leader spared leases, by the lease clock
	Commit int64 // how long commits usually took then, if they were slow; otherwise 0
	Rest   int64 // how much later than usual the next tick is due
	Halved bool  // the record has a Commit, and is of release 0.6
}

var errMalformed = errors.New("the record of the lease clock is malformed")

// Parse reads the record.
func Parse(record []byte) (c Clock, err error) {
	for i, field := range []*int64{&c.Ticked, &c.Behind, &c.Spared, &c.Commit, &c.Rest} {
		if i >= 3 && len(record) == 0 {
			c.Halved = i == 4
			break
		}
		var n int
		if *field, n = binary.Varint(record); n <= 0 {
			return Clock{}, errMalformed
		}
		record = record[n:]
	}
	return c, nil
}

// At returns what the lease clock shows at a time of the cluster's clock.
func (c Clock) At(now int64) int64 {
	rested := min(max(now-c.Ticked, 0), c.Rest)
	passed := now - c.Ticked - rested
	if passed < 0 || c.Outage(now) {
		passed = 0
	}
	// The later a tick is, the more it looks like a stall, of which only maxTickMillis count.
	onTime := maxTickMillis + 2*c.Commit
	counted := min(passed, max(2*onTime-passed, maxTickMillis))
	if c.Halved {
		counted = max(min(passed, maxTickMillis), min(passed/2, 2*c.Commit))
	}
	return c.Ticked + rested - c.Behind + counted
}

// Outage reports whether a tick is overdue. A tick may wait for two commits, and so may the ends of
// leases before it.
func (c Clock) Outage(now int64) bool { return now-c.Ticked-c.Rest > outageMillis+4*c.Commit }

// RestLeft returns for how long the ticks still rest.
func (c Clock) RestLeft(now int64) int64 { return max(c.Ticked+c.Rest-now, 0) }

// RestFor returns the longest rest beside a lease that has some time left.
func RestFor(left int64) int64 {
	if left < leastRestMillis*restShare {
		return 0
	}
	return min(left/restShare, mostRestMillis)
}

// Tick is what the leader knows when it ticks.
type Tick struct {
	Now    int64 // by the cluster's clock
	Spares bool  // it keeps some leases beyond their deadlines, because renewals wait for a long command
	Commit int64 // how long commits usually take
	Rest   int64 // see RestFor
}

// Next returns the record after a tick.
func (c Clock) Next(t Tick) []byte {
	now := max(t.Now, c.Ticked)
	if t.Spares {
		c.Spared = c.At(now)
	}
	record := binary.AppendVarint(binary.AppendVarint(nil, now), now-c.At(now))
	record = binary.AppendVarint(record, c.Spared)
	// The time of a commit falls slowly, so that the grace outlasts the last slow renewals.
	slow := max(t.Commit, c.Commit-(now-c.Ticked)/4)
	if slow <= slowCommitMillis {
		slow = 0
	}
	if t.Spares {
		t.Rest = 0
	}
	if slow > 0 || t.Rest > 0 {
		record = binary.AppendVarint(binary.AppendVarint(record, slow), t.Rest)
	}
	return record
}
