package engine

import (
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
)

// health says whether the store takes writes.
type health struct {
	*config

	poison atomic.Pointer[error] // the error of the failed sync
	full   atomic.Bool           // a write found no space, or used a reserve; reserves.resumeWrites resets it
	// closing is set when Close begins, and closed when it has done the overdue work
	// (merge_catchup.go).
	closing, closed atomic.Bool
}

// Poisoned returns the error of a failed sync, or of an Adopt that has lost the keydir, or nil. The
// sync may have been one in the background, so that no caller has got this error yet.
func (s *Store) Poisoned() error {
	if cause := s.health.poison.Load(); cause != nil {
		return *cause
	}
	return nil
}

// writable returns the reason why the store takes no writes now, or nil.
func (h *health) writable() error {
	if h.closed.Load() {
		return ErrClosed
	}
	if h.readOnly {
		return ErrReadOnly
	}
	if cause := h.poison.Load(); cause != nil {
		return *cause
	}
	return nil
}

// failWrite decides what a failed disk operation means for the store. After a failed sync it
// poisons the store: the kernel may have dropped the unwritten pages, and the next fsync would
// report success although their data is lost (PostgreSQL's fsyncgate; Rebello et al., ATC'20).
func (h *health) failWrite(err error) error {
	if _, ok := errors.AsType[*disk.SyncError](err); ok {
		poisoned := fmt.Errorf("%w: %w; restart the process to find out what is on disk", ErrPoisoned, err)
		first := h.poison.CompareAndSwap(nil, &poisoned)
		if first {
			h.logger.Error("a sync failed: no more writes until a restart; check the disk", "dir", h.path, "error", err)
		}
		return poisoned
	}
	if disk.IsNoSpace(err) {
		wasFull := h.full.Swap(true)
		if !wasFull {
			h.logger.Warn("disk full: refusing writes until there is room", "dir", h.path, "error", err)
		}
		return fmt.Errorf("%w: %w; nothing was applied", ErrNoSpace, err)
	}
	return err
}
