package engine

import (
	"cmp"
	"errors"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// The functions of Update run one at a time, and no other write is appended meanwhile. They see the
// entries that still wait for their sync. So they never conflict, and the next one need not wait for
// the sync of the last. What a function has seen is durable before its Update returns.

// updates gives the functions of Update their turns.
type updates struct {
	// turn is held from before a function runs until its entry is appended. Other writers take it
	// only to wait for that (lockForWrite), or to wait for room (write).
	turn sync.Mutex
	// functions is odd from the start of a function until its entry is appended. It becomes odd
	// with appender.mu held.
	functions atomic.Uint64
	// earlier is the last entry before the running function, or 0 if none runs.
	earlier atomic.Uint64
}

const (
	// stuckTime is how long a function may hold up the other writers before the log says so.
	stuckTime = 10 * time.Second
	// insideTime is how long a call from inside a function waits for the turn. It may well get the
	// turn, if that function belongs to another store.
	insideTime = time.Second
)

// Update calls fn with a transaction that reads and writes, and applies all of its writes or none.
// The package bitcask has the rules. A replicated store returns ErrReplicated.
func (s *Store) Update(fn func(tx *Tx) error) error {
	if s.opts.Replicated {
		return ErrReplicated
	}
	if err := s.updates.refuseInside(); err != nil {
		return err
	}
	ran, err := s.updateInTurn(fn)
	if !ran {
		return err
	}
	settled := s.settle() // also after an error, which may rest on a write that a crash could still undo
	if err != nil && settled != nil {
		return errors.Join(err, settled)
	}
	return cmp.Or(err, settled)
}

// updateInTurn runs the function, and appends its writes.
func (s *Store) updateInTurn(fn func(tx *Tx) error) (ran bool, err error) {
	u := &s.updates
	u.turn.Lock()
	defer u.turn.Unlock()
	if err := s.beginFunction(); err != nil {
		return false, err
	}
	defer u.functions.Add(1)
	defer u.earlier.Store(0)
	tx := &Tx{store: s, now: s.Now(), written: map[string]txWrite{}}
	if err := tx.run(fn); err != nil || tx.batch.Len() == 0 {
		return true, err
	}
	data := tx.batch.Bytes()
	if err = s.appendInTurn(data); s.mergeWouldHelp(err, data) {
		err = s.merges.mergeFor(func() error { return s.appendInTurn(data) })
	}
	return true, err
}

// beginFunction stops the other writers. The caller has the turn.
func (s *Store) beginFunction() error {
	s.appender.mu.Lock()
	defer s.appender.mu.Unlock()
	if s.health.closing.Load() {
		return ErrClosed
	}
	if err := s.health.writable(); err != nil {
		return err
	}
	if !s.committer.pendingIsFew() {
		if err := s.commitAll(); err != nil {
			return err
		}
	}
	s.updates.earlier.Store(s.log.lastLocked())
	s.updates.functions.Add(1)
	return nil
}

// run calls the function of an Update, and ends the transaction.
func (tx *Tx) run(fn func(tx *Tx) error) (err error) {
	stuck := time.AfterFunc(stuckTime, func() {
		tx.store.logger.Warn("all writes wait for the function of an Update; if that waits for a write of another goroutine, they wait for ever", "dir", tx.store.path, "for", stuckTime)
	})
	defer func() {
		stuck.Stop()
		err = tx.end(err)
	}()
	return callFunction(fn, tx)
}

// lockForWrite locks appender.mu at a moment when no function of an Update runs.
func (s *Store) lockForWrite() {
	s.appender.mu.Lock()
	if s.updates.functions.Load()&1 == 0 {
		return
	}
	s.appender.mu.Unlock()
	s.updates.turn.Lock()
	defer s.updates.turn.Unlock()
	s.appender.mu.Lock()
}

// appendInTurn appends a batch for a caller that has the turn. The caller must settle afterwards.
func (s *Store) appendInTurn(data []byte) error {
	s.appender.mu.Lock()
	defer s.appender.mu.Unlock()
	_, err := s.appendOwn(data)
	return err
}

// settle makes all appended entries visible. Unlike commitAll, it lets others append while it
// syncs.
func (s *Store) settle() error {
	s.appender.mu.Lock()
	if s.visible.liveSegments() == nil { // Close was quicker
		defer s.appender.mu.Unlock()
		if !s.appender.isSynced() {
			return cmp.Or(s.Poisoned(), ErrClosed)
		}
		return nil
	}
	last := s.log.lastLocked()
	if applied, _ := s.Applied(); applied == last || s.opts.Durability != Always {
		defer s.appender.mu.Unlock()
		return s.commitAll()
	}
	if err := s.appender.unlockAndSync(); err != nil {
		return err
	}
	return s.commitOwn(last)
}

// refuseInside returns ErrInsideUpdate to a caller that would wait for its own function. Go does not
// tell which goroutine holds a lock, but the caller's stack tells whether it is inside the function
// of some Update.
func (u *updates) refuseInside() error {
	running := u.functions.Load()
	if running&1 == 0 || !insideFunction() {
		return nil
	}
	for began, pause := time.Now(), time.Microsecond; u.functions.Load() == running; pause = min(2*pause, 10*time.Millisecond) {
		if time.Since(began) > insideTime {
			return ErrInsideUpdate
		}
		time.Sleep(pause)
	}
	return nil
}

//go:noinline
func callFunction(fn func(tx *Tx) error, tx *Tx) error { return fn(tx) }

// functionPC is the address to which the function of an Update returns.
var functionPC = sync.OnceValue(func() uintptr {
	var pc [1]uintptr
	_ = callFunction(func(*Tx) error { runtime.Callers(2, pc[:]); return nil }, nil)
	return pc[0]
})

func insideFunction() bool {
	var pcs [64]uintptr
	for skip := 2; ; skip += len(pcs) {
		n := runtime.Callers(skip, pcs[:])
		if found := slices.Contains(pcs[:n], functionPC()); found || n < len(pcs) {
			return found
		}
	}
}
