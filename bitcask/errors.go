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
	poison atomic.Pointer[error] // the error of the failed sync
	full   atomic.Bool           // a write found no space, or used a reserve; succeedWrite resets it
	// closing is set when Close begins, and closed when it has done the overdue work (catchup.go).
	closing, closed atomic.Bool
}

// Poisoned returns the error of a failed sync, or of an Adopt that has lost the keydir, or nil. The
// sync may have been one in the background, so that no caller has got this error yet.
func (s *Store) Poisoned() error {
	if cause := s.poison.Load(); cause != nil {
		return *cause
	}
	return nil
}

// writable returns the reason why the store takes no writes now, or nil.
func (s *Store) writable() error {
	if s.closed.Load() {
		return ErrClosed
	}
	if s.readOnly() {
		return ErrReadOnly
	}
	return s.Poisoned()
}

// failWrite decides what a failed disk operation means for the store. After a failed sync it
// poisons the store: the kernel may have dropped the unwritten pages, and the next fsync would
// report success although their data is lost (PostgreSQL's fsyncgate; Rebello et al., ATC'20).
func (s *Store) failWrite(err error) error {
	if _, ok := errors.AsType[*disk.SyncError](err); ok {
		poisoned := fmt.Errorf("%w: %w; restart the process to find out what is on disk", ErrPoisoned, err)
		if s.poison.CompareAndSwap(nil, &poisoned) {
			s.logger.Error("a sync failed: no more writes", "dir", s.path, "error", err)
		}
		return poisoned
	}
	if disk.IsNoSpace(err) {
		if !s.full.Swap(true) {
			s.logger.Warn("disk full: refusing writes until there is room", "dir", s.path, "error", err)
		}
		return fmt.Errorf("%w: %w; nothing was applied", ErrNoSpace, err)
	}
	return err
}

// succeedWrite lets writes resume after the disk was full, if there is room for the reserves too.
func (s *Store) succeedWrite() {
	if !s.full.Load() {
		return
	}
	s.spare.mu.Lock()
	defer s.spare.mu.Unlock()
	if !s.spare.lent.Load() && !disk.IsNoSpace(s.refillLogReserve()) && s.full.Swap(false) {
		s.logger.Info("there is room again: writes resume", "dir", s.path)
	}
}
