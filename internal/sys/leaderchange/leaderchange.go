// Package leaderchange wakes the goroutines that wait for a change of the leader.
//
//	replaced := group.LeaderChanges.Await(ctx, func() bool {
//		id, _, _, _ := group.Leader()
//		return id != old
//	})
//
// A signal carries no value, so each waiter reads the state itself. No wake-up is missed, because
// the group changes its state before it calls Announce, and a waiter calls Next before it reads.
// Several changes may arrive as one, and a waiter may wake although nothing has changed.
//
// A group announces each change of its leader's id and of raft's role, also when raft starts or
// stops. It does not announce that a leader is ready or stalled, or that its address is known.
package leaderchange

import (
	"context"
	"sync"
	"time"
)

// pollInterval is how often a nil Signal wakes its waiters.
const pollInterval = 10 * time.Millisecond

// Signal announces changes to any number of waiters. The zero value is ready for use. A nil Signal
// stands for a group that announces nothing, such as one in a test, and lets waiters poll.
type Signal struct {
	mu   sync.Mutex
	next chan struct{} // next is nil until somebody asks for it.
}

// Announce wakes all waiters. It does not wait for them, so raft's main goroutine may call it.
func (s *Signal) Announce() {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.next != nil {
		close(s.next)
		s.next = nil
	}
}

// Next returns a channel that the next announcement closes. Call it before reading the state.
func (s *Signal) Next() <-chan struct{} {
	if s == nil {
		due := make(chan struct{})
		time.AfterFunc(pollInterval, func() { close(due) })
		return due
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.next == nil {
		s.next = make(chan struct{})
	}
	return s.next
}

// Await calls check now and after each announcement. It returns true as soon as check does, and
// false if ctx ends first.
func (s *Signal) Await(ctx context.Context, check func() bool) bool {
	for ctx.Err() == nil {
		changed := s.Next()
		done := check()
		if done {
			return true
		}
		select { // if both are ready, the choice makes no difference
		case <-changed:
		case <-ctx.Done():
		}
	}
	return false
}
