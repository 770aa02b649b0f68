package engine

import (
	"cmp"
	"context"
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
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// Store is an open Bitcask. Its methods are safe for concurrent use.
type Store struct {
	// Lock order: updates.turn, merges.makingRoom, merges.lock, appender.mu, committer.mu,
	// reserves.mu, files.mu, log.mu, visible. Never take an earlier lock while holding a later one.
	// No other lock is taken while writers.mu is held.

	config
	lock io.Closer

	// The write path. Store's own methods drive it.
	writers   writers   // calls of Put, Delete and Write (write_group.go)
	updates   updates   // calls of Update (tx_update.go)
	appender  appender  // the end of the log (log_append.go)
	committer committer // what is on disk and not visible yet (log_commit.go)

	// The state. Each part points only to parts above it, and to the commit point.
	health   health   // whether the store takes writes (health.go)
	syncer   syncer   // syncs of the log (log_sync.go)
	log      logIndex // where each entry is (log_index.go)
	visible  liveData // what readers see (visible.go)
	files    fileSet  // what the manifest names (files.go)
	space    space    // how much room the store takes, and how much there is (space.go)
	reserves reserves // disk space kept aside (space_reserve.go)

	// The maintenance. These parts use the whole store.
	merges     merges   // merges and hints (merge.go)
	scrubber   scrubber // the search for damage (scrub.go)
	sweeper    sweeper  // the deletion of expired keys (expiry.go)
	background          // their goroutines (background.go)
}

// config is what all parts of a store share. It never changes.
type config struct {
	path     string
	opts     Options
	fs       vfs.FS
	logger   *slog.Logger
	readOnly bool // the store is from OpenReadOnly
}

// Open opens the store in dir. It creates one if dir is empty or missing. If another Store has the
// directory open, Open returns ErrLocked. If Open finds damage that no crash can have caused, it
// returns ErrCorrupt and changes no segment of the store.
//
// Open reads the manifest, which names the files, and fills the keydir from the hints and the
// newest segment.
func Open(dir string, options *Options) (*Store, error) {
	return OpenContext(context.Background(), dir, options)
}

// OpenContext is Open, but stops loading the keys when ctx ends, after the segments that it has
// begun. The context has no effect on the open store.
func OpenContext(ctx context.Context, dir string, options *Options) (_ *Store, err error) {
	opts, err := options.withDefaults()
	if err != nil {
		return nil, err
	}
	s := newStore(options.anchor(dir), opts)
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
	if err := s.recover(ctx); err != nil {
		if disk.IsNoSpace(err) {
			return nil, fmt.Errorf("%w: open %s: %w", ErrNoSpace, dir, err)
		}
		return nil, fmt.Errorf("bitcask: open %s: %w", dir, err)
	}
	active := s.visible.segments[s.files.manifest.Active]
	abandoned := s.files.manifest.SyncedUpTo(active.ID) < active.Size.Load() // written after the last Close
	s.reserves.find()
	s.visible.publishLocked() // without the lock, because no other goroutine uses the store yet
	s.visible.beginOrdersLocked()
	active.MapBytes = opts.SegmentBytes
	if s.catchesUp() && abandoned {
		if err := s.merges.catchUp(false); err != nil { // hints would cost this call as much as they save the next
			return nil, fmt.Errorf("bitcask: open %s: %w", dir, err)
		}
	}
	s.appender.chooseSealSize()
	s.start()
	return s, nil
}

// Put sets key to value, without an expiry. When it returns, the write is as durable as
// Options.Durability says. Put copies both slices.
//
// The write goes to the end of the log, and then becomes visible.
func (s *Store) Put(key, value []byte) error { return s.put(key, value, 0) }

// Get returns a copy of the value of key, or ErrNotFound if the key has no value or has expired.
// For a collection in the store of a node, it returns ErrCollection.
//
// The keydir knows the segment and the offset of the value, so one read from disk is enough.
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

// Close syncs what was written and releases the directory. It waits for a running Update, for
// gets, for background work, and for calls that remove files or write the manifest. It returns
// ErrPoisoned if a failed sync, even an earlier one, may have lost writes that had succeeded.
//
// If more than half of the store is garbage, Close merges it first, so that a store that is open
// only for moments does not grow. It also makes missing hints. For both together, it reads at most
// about three times Options.SegmentBytes.
func (s *Store) Close() error {
	if err := s.updates.refuseInside(); err != nil {
		return err
	}
	again := s.health.closing.Swap(true)
	if again {
		return ErrClosed
	}
	s.updates.turn.Lock() // an Update that has begun may end
	s.health.closed.Store(!s.catchesUp())
	s.updates.turn.Unlock()
	s.stop()
	s.workers.Wait()
	s.foreground.Lock()
	defer s.foreground.Unlock()
	if s.readOnly {
		s.releaseAll()
		return nil
	}
	var err error
	if s.catchesUp() {
		err = s.merges.catchUp(true)
		s.health.closed.Store(true)
	}
	s.appender.mu.Lock()
	defer s.appender.mu.Unlock()
	err = cmp.Or(s.finishActive(), err)
	s.releaseAll()
	return errors.Join(err, s.lock.Close())
}

// newStore returns a store without contents, for Open and OpenReadOnly.
func newStore(dir string, opts Options) *Store {
	s := &Store{
		config:     config{path: dir, opts: opts, fs: opts.FS, logger: opts.Logger, readOnly: disk.IsReadOnly(opts.FS)},
		background: newBackground(),
	}
	cfg, point := &s.config, &s.committer.point
	s.health = health{config: cfg}
	s.syncer = syncer{health: &s.health}
	s.log = logIndex{config: cfg, point: point}
	s.visible = liveData{
		config: cfg, keys: keydir.New(opts.HashSeed), segments: map[uint32]*segment{},
		history: new(pinHistory), sortNow: wait.NewSignal(), cache: disk.NewPageCache(),
	}
	s.files = fileSet{
		config: cfg, point: point, health: &s.health, syncer: &s.syncer, log: &s.log, visible: &s.visible,
		noteNow: wait.NewSignal(),
	}
	s.space = space{config: cfg, log: &s.log, visible: &s.visible}
	s.space.segmentBytes.Store(opts.SegmentBytes)
	s.reserves = reserves{config: cfg, health: &s.health, visible: &s.visible, space: &s.space}
	s.appender = appender{
		config: cfg, point: point, health: &s.health, syncer: &s.syncer, space: &s.space, reserves: &s.reserves,
		syncNow: s.syncNow, sealAt: opts.SegmentBytes,
	}
	s.merges = merges{store: s, wake: wait.NewSignal()}
	s.scrubber = scrubber{store: s}
	s.sweeper = sweeper{store: s}
	return s
}

func (s *Store) takeLock() error {
	host, _ := os.Hostname() // only for the message
	lock, err := s.fs.Lock(filepath.Join(s.path, disk.LockName), fmt.Sprintf("process %d on host %q since %s", os.Getpid(), host, time.Now().UTC().Format(time.RFC3339Nano)))
	if locked, ok := errors.AsType[*vfs.LockedError](err); ok {
		return fmt.Errorf("%w: %s is held by %s; stop it first, because only one program at a time can open a store", ErrLocked, s.path, locked.Holder)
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
	if cause := s.Poisoned(); cause != nil {
		if s.opts.Durability != Always && !s.appender.isSynced() {
			return fmt.Errorf("bitcask: close: the last writes may be lost: %w", cause)
		}
		return nil // all writes that have succeeded are durable
	}
	if err := s.appender.finish(); err != nil {
		return fmt.Errorf("bitcask: close: %w", err)
	}
	err := s.files.edit(func(*disk.Manifest) {})
	oldManifestStays := disk.IsNoSpace(err) || vfs.IsOutOfDescriptors(err)
	if err != nil && !oldManifestStays {
		return fmt.Errorf("bitcask: close: %w", err)
	}
	return nil
}

// releaseAll releases the segments and the keydir.
func (s *Store) releaseAll() {
	s.appender.release()
	s.visible.Lock()
	live := s.visible.segments
	s.visible.segments = nil
	s.visible.orders.clear()
	s.visible.publishLocked()
	s.visible.Unlock()
	s.visible.readers.wait()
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

// Now returns the time against which expiry is checked, in ms since 1970. It is the local clock,
// but never earlier than the time in any committed entry.
func (s *Store) Now() int64 { return max(s.opts.Now().UnixMilli(), s.LoggedTime()) }

// LoggedTime returns the latest time in any committed entry, in ms since 1970. It is the same on
// all replicas that have applied the same entries.
func (s *Store) LoggedTime() int64 { return s.committer.point.time.Load() }
