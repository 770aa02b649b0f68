package locked

import (
	"context"
	"syscall"
	"time"

	"github.com/raftcask/raftcask/client/lock"
	"github.com/raftcask/raftcask/internal/sys/native"
)

const (
	// maxGrace limits the time between SIGTERM and SIGKILL, which is otherwise a tenth of the lock's
	// time to live. More would leave the renewals too little time for a failover.
	maxGrace = time.Second
	// Processes that outlive the command are looked for at intervals that grow between these limits.
	minPollInterval = 5 * time.Millisecond
	maxPollInterval = time.Second
	// permitInterval is the most time between two permits. After a command has failed, the guard may
	// wait for permits, and the next renewal can be hours away.
	permitInterval = 500 * time.Millisecond
)

// permit tells the guard how long the work may run. Each permit replaces the one before. Its times
// are readings of native.Monotonic, so a permit that arrives late does not last longer.
type permit struct {
	// The work gets SIGTERM at TermAt and SIGKILL at KillAt, unless a new permit arrives by TermAt.
	TermAt, KillAt time.Duration
	// Stop asks the work to end. It may take as long as permits arrive.
	Stop bool
}

// outcome is how the work has ended.
type outcome struct {
	Code int
	// Expired is true if the work was ended because its permit ran out.
	Expired bool
	// Failure says why there is no exit code.
	Failure string
}

// stopTimes returns the time from SIGTERM to SIGKILL, and from SIGKILL to the end of the lock.
func stopTimes(ttl time.Duration) (grace, timeToDie time.Duration) {
	grace = min(ttl/10, maxGrace)
	return grace, grace / 4
}

// issuePermits sends a permit after each change of the lock or of stop, and after each
// permitInterval without one, until ctx ends.
func issuePermits(ctx, stop context.Context, l *lock.Lock, ttl time.Duration, permits chan<- permit) {
	defer close(permits)
	grace, timeToDie := stopTimes(ttl)
	stopped := stop.Done()
	lost := l.Context().Done()
	for {
		deadline, renewed := l.Deadline()
		now := native.Monotonic() // read first, so that a pause of this process shortens the permit
		left := time.Until(deadline) - timeToDie
		if lost == nil {
			left = min(left, grace)
		}
		select {
		case permits <- permit{TermAt: now + left - grace, KillAt: now + left, Stop: stop.Err() != nil || lost == nil}:
		case <-ctx.Done():
			return
		}
		select {
		case <-renewed:
		case <-time.After(permitInterval):
		case <-stopped:
			stopped = nil
		case <-lost:
			lost = nil
		case <-ctx.Done():
			return
		}
	}
}

// supervise starts the work, and returns when all of it has ended. If permits is closed, the holder
// has died, and the work is killed at once.
func supervise(start func() (*native.Family, error), permits <-chan permit) outcome {
	for p := range permits {
		if p.Stop {
			break
		}
		if native.Monotonic() >= p.TermAt { // the lock was slow to arrive, and needs a renewal first
			continue
		}
		work, err := start()
		if err != nil {
			return outcome{Failure: err.Error()}
		}
		s := supervisor{work: work, permits: permits, permit: p}
		return s.run()
	}
	return outcome{Failure: "interrupted, so the command did not run"}
}

// supervisor holds running work to its permit.
type supervisor struct {
	work    *native.Family
	permits <-chan permit
	permit  permit
	// signaled is true once the work has been told to end.
	signaled bool
	// expired is true once a permit has run out. Later ones then change nothing.
	expired bool
}

func (s *supervisor) run() outcome {
	defer s.work.Release()
	interval := minPollInterval
	permitsSinceEnd := 0
	for {
		timeout := s.enforce()
		code, ended := s.work.Poll()
		// A command that ends by itself may have been run in order to start a daemon. One that fails
		// may have got a signal together with the holder. The next permit may be older than that
		// signal, but the one after it will show the signal.
		endedByItself := !s.signaled && (code == 0 || permitsSinceEnd >= 2)
		if ended && !s.work.Remains(!endedByItself) {
			return outcome{Code: code, Expired: s.expired}
		}
		if ended {
			timeout = min(timeout, interval)
			interval = min(2*interval, maxPollInterval)
		}
		gotPermit := s.wait(timeout)
		if ended && gotPermit {
			permitsSinceEnd++
		}
	}
}

// enforce sends the signal that is due, and returns the time until the next one.
func (s *supervisor) enforce() time.Duration {
	now := native.Monotonic()
	s.expired = now >= s.permit.TermAt
	if now >= s.permit.KillAt {
		s.signaled = true
		s.work.Signal(syscall.SIGKILL)
		return min(minPollInterval+now-s.permit.KillAt, maxPollInterval)
	}
	mustEnd := s.expired || s.permit.Stop
	if mustEnd && !s.signaled {
		s.signaled = true
		s.work.Signal(syscall.SIGTERM)
	}
	if s.expired {
		return s.permit.KillAt - native.Monotonic()
	}
	return s.permit.TermAt - native.Monotonic()
}

func (s *supervisor) wait(timeout time.Duration) (gotPermit bool) {
	select {
	case p, holderLives := <-s.permits:
		if !holderLives {
			s.permits = nil
			s.permit = permit{KillAt: native.Monotonic()}
		} else if !s.expired {
			s.permit = p
		}
		return holderLives
	case <-s.work.Changed:
	case <-time.After(timeout):
	}
	return false
}
