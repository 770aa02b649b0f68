package engine

import (
	"errors"
	"sync"
)

// Group commit. With the Durability Always, the writers that wait at the same time form a group.
// One of them leads: it appends an entry for each, with one write and one sync, commits the
// entries, and wakes the others.
//
// The next group begins only when all members of the last one have woken. Writers that write again
// at once have joined by then. Without this rule, 64 writers would split into two groups that take
// turns, and would need twice as many syncs. No timer is involved, so a lone writer never waits.

// writers has the calls that write to a store that is not replicated.
type writers struct {
	mu      sync.Mutex
	idle    []*writer // for later calls
	waiting []*writer // the next group
	inside  int       // members of the present group that have not left yet

	// Only the leader uses these. They are kept to save allocations.
	members []*writer
	entries []Entry
}

// writer is the state of one call of Put, Delete or Write.
type writer struct {
	own Batch // the record of a Put or Delete

	data []byte // the encoded batch, while the writer is in a group
	err  error  // the result; valid once done is true
	done bool   // guarded by writers.mu
	// wake is no channel, because a channel would belong for ever to the synctest bubble of the
	// call that made it.
	wake sync.Cond
}

const (
	// maxIdle limits how many writers, and how many entries, a store keeps for later writes.
	maxIdle = 256
	// maxIdleBytes limits the buffer that an idle writer keeps.
	maxIdleBytes = 32 << 10
)

// take returns a writer with an empty batch.
func (g *writers) take() (w *writer) {
	g.mu.Lock()
	if last := len(g.idle) - 1; last >= 0 {
		w, g.idle = g.idle[last], g.idle[:last]
	}
	g.mu.Unlock()
	if w == nil {
		w = &writer{wake: sync.Cond{L: &g.mu}}
	}
	w.own.Reset(0, 0)
	return w
}

// release keeps w for a later call, and returns err, the result of this call. After an error it
// drops w, because an entry that was not committed may still point into its batch.
func (g *writers) release(w *writer, err error) error {
	if err != nil {
		return err
	}
	w.data = nil
	if cap(w.own.buf) > maxIdleBytes {
		w.own = Batch{}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.idle) < maxIdle {
		g.idle = append(g.idle, w)
	}
	return nil
}

// writeInGroup returns when the batch is durable and visible, or has failed.
func (s *Store) writeInGroup(w *writer, data []byte) error {
	g := &s.writers
	w.data, w.err = data, nil
	g.mu.Lock()
	defer g.mu.Unlock()
	w.done, g.waiting = false, append(g.waiting, w)
	for !w.done && g.inside > 0 {
		w.wake.Wait()
	}
	if !w.done {
		g.members, g.waiting, g.inside = g.waiting, g.members[:0], len(g.waiting)
		g.mu.Unlock()
		s.lead(g.members)
		g.mu.Lock()
		for _, member := range g.members {
			member.done = true
			member.wake.Signal()
		}
		clear(g.members)
	}
	g.inside--
	if g.inside == 0 && len(g.waiting) > 0 {
		g.waiting[0].wake.Signal() // it leads, unless a writer that arrives now is quicker
	}
	return w.err
}

// lead writes the batches of a group, and gives each member its result.
func (s *Store) lead(members []*writer) {
	s.lockForWrite()
	before := s.log.lastLocked()
	s.appendGroup(members)
	last := s.log.lastLocked()
	if last == before {
		s.appender.mu.Unlock()
		return
	}
	err := s.appender.unlockAndSync()
	if err == nil {
		err = s.commitOwn(last)
	}
	for _, w := range members {
		if w.err == nil {
			w.err = err
		}
	}
}

// appendGroup appends an entry for each member, or sets the member's error. The caller holds
// appender.mu.
func (s *Store) appendGroup(members []*writer) {
	g, before := &s.writers, s.log.lastLocked()
	g.entries = g.entries[:0]
	for i, w := range members {
		g.entries = append(g.entries, Entry{Index: before + 1 + uint64(i), Kind: KindData, Data: w.data})
	}
	err := s.appendOwnEntries(g.entries)
	clear(g.entries)
	// A batch that is too large for the disk must not fail the small ones beside it.
	alone := errors.Is(err, ErrNoSpace) && len(members) > 1
	for _, w := range members[s.log.lastLocked()-before:] {
		w.err = err
		if alone {
			_, w.err = s.appendOwn(w.data)
		}
	}
}
