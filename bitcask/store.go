package bitcask

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/bitcask/internal/keydir"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// Store is an open Bitcask. Its methods are safe for concurrent use.
//
// An application uses Put, PutWithTTL, Delete, Write, Get, GetInto, Scan, Range, Sync, Merge,
// Backup and Close, and perhaps Len and Stats. The methods on entries, indexes, checkpoints and
// moments are for replicated stores.
type Store struct {
	// Lock order: spare.making, merging, appender.mu, committer.mu, spare.mu, files.mu, log.mu,
	// visible. Never take an earlier lock while holding a later one. No other lock is taken while
	// writers.mu is held.

	path   string
	opts   Options
	fs     vfs.FS
	lock   io.Closer
	logger *slog.Logger

	writers    writers   // calls of Put, Delete and Write (group.go)
	appender   appender  // the end of the log (log.go)
	committer  committer // what is on disk and not visible yet (commit.go)
	log        logIndex  // where each entry is (log.go)
	files      fileState // what the manifest names (segment.go)
	spare      spareRoom // disk space kept aside (reserve.go)
	volume     volume    // how much room there is (volume.go)
	liveData             // what readers see (read.go)
	merges               // work on whole segments, one job at a time (merge.go)
	health               // whether the store takes writes (errors.go)
	background           // goroutines (background.go)

	syncs syncStats
}

// Open opens the store in dir. It creates one if dir is empty or missing. If another Store has the
// directory open, Open returns ErrLocked. If Open finds damage that no crash can have caused, it
// returns ErrCorrupt and changes no segment of the store.
//
// Open reads the manifest, which names the files (recovery.go), and fills the keydir from the hints
// and the newest segment (loader.go).
func Open(dir string, options *Options) (_ *Store, err error) {
	opts, err := options.withDefaults()
	if err != nil {
		return nil, err
	}
	s := newStore(dir, opts)
	defer func() {
		if err != nil {
			s.stop()
			s.releaseAll()
			if s.lock != nil {
				_ = s.lock.Close()
			}
		}
	}()
	if err := vfs.MakeDir(s.fs, dir); err != nil {
		return nil, fmt.Errorf("bitcask: open %s: %w", dir, err)
	}
	if err := s.takeLock(); err != nil {
		return nil, err
	}
	if err := s.recover(); err != nil {
		if disk.IsNoSpace(err) {
			return nil, fmt.Errorf("%w: open %s: %w", ErrNoSpace, dir, err)
		}
		return nil, fmt.Errorf("bitcask: open %s: %w", dir, err)
	}
	s.findReserve()
	s.publishLocked() // without the lock, because no other goroutine uses the store yet
	s.beginOrdersLocked()
	s.appender.active.MapBytes = opts.SegmentBytes
	if s.catchesUp() && s.appender.abandoned {
		if err := s.catchUp(false); err != nil { // hints would cost this call as much as they save the next
			return nil, fmt.Errorf("bitcask: open %s: %w", dir, err)
		}
	}
	s.chooseSealSize()
	s.start()
	return s, nil
}

// Put sets key to value, without an expiry. When it returns, the write is as durable as
// Options.Durability says. Put copies both slices.
//
// The write goes to the end of the log (write.go, log.go), and then becomes visible (commit.go).
func (s *Store) Put(key, value []byte) error { return s.put(key, value, 0) }

// Get returns a copy of the value of key, or ErrNotFound if the key has no value or has expired.
// For a collection in the store of a node, it returns ErrCollection.
//
// The keydir knows the segment and the offset of the value, so one read from disk is enough
// (read.go).
func (s *Store) Get(key []byte) ([]byte, error) {
	value, err := s.GetInto(key, nil)
	if err != nil {
		return nil, err
	}
	return value, nil
}

// Delete removes key. A missing key is no error. It works on a volume that the store has filled,
// where it may have to wait for a merge.
func (s *Store) Delete(key []byte) error {
	w := s.writers.take()
	if err := w.own.Delete(key); err != nil {
		return err
	}
	return s.writers.release(w, s.write(w, &w.own))
}

// Close syncs what was written and releases the directory. It waits for readers, for background
// work, and for calls that remove files or write the manifest. It returns ErrPoisoned if a failed
// sync, even an earlier one, may have lost writes that had succeeded.
//
// If more than half of the store is garbage, Close merges it first, so that a store that is open
// only for moments does not grow. It also makes missing hints. For both together, it reads at most
// about three times Options.SegmentBytes.
func (s *Store) Close() error {
	if s.closing.Swap(true) {
		return ErrClosed
	}
	s.closed.Store(!s.catchesUp())
	s.stop()
	s.workers.Wait()
	s.foreground.Lock()
	defer s.foreground.Unlock()
	if s.readOnly() {
		s.releaseAll()
		return nil
	}
	var err error
	if s.catchesUp() {
		err = s.catchUp(true)
		s.closed.Store(true)
	}
	s.appender.mu.Lock()
	defer s.appender.mu.Unlock()
	err = cmp.Or(s.finishActive(), err)
	s.releaseAll()
	return errors.Join(err, s.lock.Close())
}

// newStore returns a store without contents, for Open and OpenReadOnly.
func newStore(dir string, opts Options) *Store {
	s := &Store{path: dir, opts: opts, fs: opts.FS, logger: opts.Logger, background: newBackground()}
	s.appender.sealAt = opts.SegmentBytes
	s.volume.segmentBytes.Store(opts.SegmentBytes)
	s.visible.keys = keydir.New(opts.HashSeed)
	s.visible.segments = map[uint32]*segment{}
	return s
}

func (s *Store) takeLock() error {
	host, _ := os.Hostname() // only for the message
	lock, err := s.fs.Lock(filepath.Join(s.path, disk.LockName), fmt.Sprintf("process %d on host %q since %s", os.Getpid(), host, time.Now().UTC().Format(time.RFC3339Nano)))
	if locked, ok := errors.AsType[*vfs.LockedError](err); ok {
		return fmt.Errorf("%w: %s is held by %s; stop it, or use another directory", ErrLocked, s.path, locked.Holder)
	}
	if err != nil {
		return fmt.Errorf("bitcask: lock %s: %w", s.path, err)
	}
	s.lock = lock
	return nil
}

// finishActive cuts off the preallocated rest of the active segment, and syncs the segment. It
// records the synced length in the manifest, so that the next Open takes a bad frame for damage,
// not for a torn write.
func (s *Store) finishActive() error {
	active := s.appender.active
	if cause := s.Poisoned(); cause != nil {
		if s.opts.Durability != Always && active.synced.Load() < active.Size.Load() {
			return fmt.Errorf("bitcask: close: the last writes may be lost: %w", cause)
		}
		return nil // all writes that have succeeded are durable
	}
	if err := s.appender.cut(active.Size.Load()); err != nil {
		return fmt.Errorf("bitcask: close: cut segment %d: %w", active.ID, err)
	}
	if err := s.syncActiveLocked(); err != nil {
		return fmt.Errorf("bitcask: close: %w", err)
	}
	if err := s.edit(func(*disk.Manifest) {}); err != nil && !disk.IsNoSpace(err) {
		return fmt.Errorf("bitcask: close: %w", err)
	}
	return nil
}

// releaseAll releases the segments and the keydir.
func (s *Store) releaseAll() {
	s.appender.window.close()
	s.visible.Lock()
	live := s.visible.segments
	s.visible.segments = nil
	s.visible.orders.clear()
	s.publishLocked()
	s.visible.Unlock()
	s.readers.wait()
	s.files.mu.Lock()
	pinned := s.files.pinned
	s.files.setPinnedLocked(nil)
	s.files.mu.Unlock()
	for _, set := range []map[uint32]*segment{live, pinned} {
		for _, seg := range set {
			seg.release(s.fs, s.path)
		}
	}
	s.visible.keys.Close()
}

// Now returns the time by which expiry is judged, in ms since 1970. It is the local clock, but
// never earlier than the time in any committed entry.
func (s *Store) Now() int64 { return max(s.opts.Now().UnixMilli(), s.LoggedTime()) }

// LoggedTime returns the latest time in any committed entry, in ms since 1970. It is the same on
// all replicas that have applied the same entries.
func (s *Store) LoggedTime() int64 { return s.committer.point.time.Load() }
