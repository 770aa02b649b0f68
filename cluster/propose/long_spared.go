package propose

// The lease clock runs on beside a long command, so the leases of dead holders end on time. But a
// renewal may be a part of that command, or have to wait for it: the command may renew or end the
// same lease. Such a lease is spared: it counts as renewed at the command's end.
//
// Only this leader knows these leases. Its ticks record that there are some, so the next leader
// gives all holders time to come again (command.TickLeaseClock).
//
// Sparing does not help a holder whose library waits for the answer, so most renewals pass the
// command instead (long_frozen.go). A renewal writes its deadline into a record of its own, which a
// command that only uses the lease does not write.

import (
	"maps"
	"sync"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

const (
	// leastSpared is enough for a renewal to come again from a follower.
	leastSpared = 2 * command.LeaseTick
	// mostSpared limits how long the leader remembers a lease, which may have been revoked.
	mostSpared = time.Minute
	// etcdTimers stands for all of etcd's leases. A client renews these on one stream, so further
	// renewals wait behind one that is held, where the leader does not see them.
	etcdTimers = ""
)

// renewal is a timer that an operation has started.
type renewal struct {
	timer []byte
	ttl   time.Duration
}

// sparedLeases knows leases by their timers.
type sparedLeases struct {
	mu sync.Mutex
	// ended is the id of the last long command that has ended.
	ended uint64
	// waiting has the leases that are spared for the running command, with their times to live.
	waiting map[string]time.Duration
	// until says when the leases of earlier commands stop being spared.
	until map[string]time.Time
}

// add spares leases until the long command with an id has ended, and for their time after that.
func (s *sparedLeases) add(id uint64, renewals []renewal) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range renewals {
		if s.waiting == nil {
			s.waiting = map[string]time.Duration{}
		}
		s.waiting[string(r.timer)] = max(r.ttl, leastSpared)
		if isEtcdTimer(r.timer) {
			s.waiting[etcdTimers] = leastSpared
		}
	}
	if id <= s.ended { // an operation may be held by a command that has just ended
		s.releaseLocked()
	}
}

// release is called when the long command with an id has ended.
func (s *sparedLeases) release(id uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ended = id
	s.releaseLocked()
}

func (s *sparedLeases) releaseLocked() {
	for timer, ttl := range s.waiting {
		if s.until == nil {
			s.until = map[string]time.Time{}
		}
		s.until[timer] = time.Now().Add(ttl)
	}
	s.waiting = nil
}

// has reports whether a lease is spared, or was so less than grace ago.
func (s *sparedLeases) has(timer []byte, grace time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	has := func(timer string) bool {
		until, known := s.until[timer]
		stillSpared := known && time.Since(until) < grace
		return s.waiting[timer] > 0 || stillSpared
	}
	if has(string(timer)) {
		return true
	}
	return isEtcdTimer(timer) && has(etcdTimers)
}

// prune forgets the leases that no grace covers any more, and reports whether any are left.
func (s *sparedLeases) prune() (left bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	maps.DeleteFunc(s.until, func(_ string, until time.Time) bool { return now.Sub(until) > leaseGrace })
	return len(s.waiting)+len(s.until) > 0
}

// isEtcdTimer tells the timers that belong to no database from those of LEASE GRANT.
func isEtcdTimer(timer []byte) bool {
	_, scoped := keyspace.ScopeOf(timer)
	return !scoped
}
