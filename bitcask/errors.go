package bitcask

import (
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
)

// Sentinel errors; compare with errors.Is.
var (
	// ErrNotFound: the key has no value, or it has expired.
	ErrNotFound = errors.New("bitcask: not found")
	// ErrCorrupt: the disk holds bytes that no crash could have left there, or has failed to read
	// them for a second. Nothing was deleted. The error names the file and the offset (see
	// CorruptError).
	ErrCorrupt = disk.ErrCorrupt
	// ErrPoisoned: an fsync failed, so nobody knows what is on disk. The store takes no more writes
	// until it is opened again.
	ErrPoisoned = errors.New("bitcask: poisoned by a failed sync")
	// ErrNoSpace: the disk is full. The write was not applied. Reads still work, and so do
	// deletes if the store has filled the disk itself. Writes work again as soon as there is room.
	ErrNoSpace = errors.New("bitcask: no space left on the device")
	// ErrIncomplete: Append failed, but some of its entries are in the log already.
	ErrIncomplete = errors.New("bitcask: appended in part")
	// ErrLocked: another process, or another Store in this process, has the directory open.
	ErrLocked = disk.ErrLocked
	// ErrTooLarge: a key or a value exceeds the limit. Nothing was written or read.
	ErrTooLarge = errors.New("bitcask: too large")
	// ErrEmptyKey: keys have at least one byte. Nothing was written.
	ErrEmptyKey = errors.New("bitcask: empty key")
	// ErrCollection: the key holds a list or another collection of a node, or a part of one.
	ErrCollection = errors.New("bitcask: the key holds a collection, not a string")
	// ErrClosed: the store was closed.
	ErrClosed = errors.New("bitcask: closed")
	// ErrReplicated: a direct write to a store whose writes must come through Append.
	ErrReplicated = errors.New("bitcask: a replicated store takes no direct writes")
	// ErrNoEntry: the log holds no entry with that index.
	ErrNoEntry = errors.New("bitcask: no such log entry")
	// ErrReadOnly: a write to a store from OpenReadOnly. Nothing was written.
	ErrReadOnly = disk.ErrReadOnly
	// ErrNoStore: the directory holds no store.
	ErrNoStore = disk.ErrNoStore
	// ErrNoBackup: the directory holds no complete backup. Nothing was changed.
	ErrNoBackup = disk.ErrNoBackup
	// ErrNotEmpty: the target directory is not empty. Nothing was changed.
	ErrNotEmpty = disk.ErrNotEmpty
)

// CorruptError says where damage was found. It matches ErrCorrupt.
type CorruptError = disk.CorruptError

// Damage is a place in a file whose bytes are wrong or cannot be read.
type Damage = disk.Damage

// health says whether the store takes writes.
type health struct {
	*config

	poison atomic.Pointer[error] // the error of the failed sync
	full   atomic.Bool           // a write found no space, or used a reserve; reserves.resumeWrites resets it
	// closing is set when Close begins, and closed when it has done the overdue work (catchup.go).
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
		if h.poison.CompareAndSwap(nil, &poisoned) {
			h.logger.Error("a sync failed: no more writes", "dir", h.path, "error", err)
		}
		return poisoned
	}
	if disk.IsNoSpace(err) {
		if !h.full.Swap(true) {
			h.logger.Warn("disk full: refusing writes until there is room", "dir", h.path, "error", err)
		}
		return fmt.Errorf("%w: %w; nothing was applied", ErrNoSpace, err)
	}
	return err
}

// resumeWrites lets writes resume after the disk was full, if there is room for the reserves too.
func (r *reserves) resumeWrites() {
	if !r.health.full.Load() {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.lent.Load() && !disk.IsNoSpace(r.refillLogLocked()) && r.health.full.Swap(false) {
		r.logger.Info("there is room again: writes resume", "dir", r.path)
	}
}
