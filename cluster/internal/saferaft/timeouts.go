package saferaft

import (
	"sync"
	"time"
)

// Timeouts says how long this node waits for a sign of life: a follower for its leader, a leader
// for a majority, a candidate for votes. Normally that is Timing.Heartbeat. But on a busy machine,
// or beside processes that keep the disk busy, half a second of silence means little, and an
// election only adds to the load. So if signs of life were late recently, this node waits
// delayFactor times as long as the longest delay, whatever caused it.
//
// After a burst of traffic, a node also waits longer, until it knows the new delays.
//
// The price: on a busy machine, or just after a burst, it takes longer to replace a silent leader.
//
// A follower that is asked for its vote returns to the usual time, because then another node has
// lost the leader too. A leader that steps down without a successor shortens the followers' wait in
// the same way, and sends nothing more in its term.
type Timeouts struct {
	mu      sync.Mutex
	usual   time.Duration
	longest [2]time.Duration // the longest delay of the current period, and of the previous one
	began   time.Time        // start of the current period
	due     time.Time        // when the next tick should come
	woke    time.Time        // when a tick last came late
	sync    time.Duration    // see SetPace
	trip    time.Duration
	traffic traffic
	burst   time.Time // when the traffic last was a burst
}

const (
	delayPeriod      = 20 * time.Second
	delayFactor      = 4 // a node waits this many times as long as the longest recent delay
	maxTimeoutFactor = 4 // the longest timeout, as a multiple of the usual one
	burstFactor      = 2 // a follower's timeout after a burst, likewise
	// asleep: if a timer is later than this, the process was paused or got no CPU.
	asleep = 100 * time.Millisecond
)

// NewTimeouts returns the timeouts of one node. The argument is how long a node waits if no sign of
// life was late recently.
func NewTimeouts(usual time.Duration) *Timeouts { return &Timeouts{usual: usual} }

// Note records how long a sign of life took. A delay that is longer than any node would wait is
// ignored: the other node was paused or cut off, which says nothing about later delays.
func (p *Timeouts) Note(delay time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if delay > maxTimeoutFactor*p.usual {
		return
	}
	p.turnLocked()
	p.longest[0] = max(p.longest[0], delay)
}

// noteHeartbeat records how long the answer to a heartbeat took. Whatever has delayed it may have
// begun in the pause before the heartbeat. So the time beyond the round trip counts twice, up to the
// length of that pause.
func (p *Timeouts) noteHeartbeat(took time.Duration) {
	waited, longestPause := max(took-p.roundTrip(), 0), p.usual/5
	p.Note(took) // the sum may be too long to count
	p.Note(took + min(waited, longestPause))
}

// noteTraffic takes the number of all bytes that this node has exchanged with the others so far.
func (p *Timeouts) noteTraffic(totalBytes uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.turnLocked()
	if p.traffic.isBurst(totalBytes, p.usual) {
		p.burst = time.Now()
	}
}

// Now returns how long to wait for a sign of life.
func (p *Timeouts) Now() time.Duration { return p.timeout(burstFactor) }

// timeout is Now, with the least multiple of the usual timeout that holds after a burst.
func (p *Timeouts) timeout(afterBurst int) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.turnLocked()
	least, most := p.usual, maxTimeoutFactor*p.usual
	if time.Since(p.burst) < most {
		least *= time.Duration(afterBurst)
	}
	return min(max(delayFactor*max(p.longest[0], p.longest[1]), least), most)
}

// SetPace tells how long a sync and a round trip usually take among the nodes that an election
// needs.
func (p *Timeouts) SetPace(sync, trip time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.sync, p.trip = sync, trip
}

// election returns how much longer than usual an election may take. The candidate stores its term
// and its vote, with two syncs each, and then a voter does the same. A new connection, the pre-vote
// and the vote need five round trips. A candidate that gave up earlier could never win.
func (p *Timeouts) election() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return max(9*p.sync+5*p.trip-p.usual/2, 0).Truncate(p.usual / 5) // each change restarts raft's timers
}

// roundTrip returns the round trip of SetPace.
func (p *Timeouts) roundTrip() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.trip
}

// Tick records how late this call is. The next call should come after the time next.
func (p *Timeouts) Tick(next time.Duration) {
	p.mu.Lock()
	now := time.Now()
	late := now.Sub(p.due)
	if !p.due.IsZero() && late > asleep {
		p.woke = now
	}
	p.due = now.Add(next)
	p.mu.Unlock()
	p.Note(late)
}

// justWoke reports whether this process was paused until a moment ago.
func (p *Timeouts) justWoke() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return !p.due.IsZero() && (time.Since(p.due) > asleep || time.Since(p.woke) < asleep)
}

// extra is how much longer than usual a leader waits. After a burst, it waits longer than a
// follower: its heartbeat can meet a queue in each direction, and its waiting delays no failover.
func (p *Timeouts) extra() time.Duration { return p.timeout(maxTimeoutFactor) - p.usual }

func (p *Timeouts) turnLocked() {
	switch age := time.Since(p.began); {
	case age > 2*delayPeriod:
		p.longest, p.began = [2]time.Duration{}, time.Now()
		p.traffic.heaviest = [2]uint64{}
	case age > delayPeriod:
		p.longest, p.began = [2]time.Duration{0, p.longest[0]}, time.Now()
		p.traffic.heaviest = [2]uint64{0, p.traffic.heaviest[0]}
	}
}
