package bitcask

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// background holds what starts, wakes and ends the goroutines of a store.
type background struct {
	ctx     context.Context // ends at Close
	stop    context.CancelFunc
	workers sync.WaitGroup
	syncNow wait.Signal // for writeBehind
	// foreground is read-locked during the calls that Close must wait for: Merge, TruncateAfter,
	// Checkpoint.Save and Adopt. Lock it before merges.lock.
	foreground sync.RWMutex
}

func newBackground() background {
	ctx, stop := context.WithCancel(context.Background())
	return background{ctx: ctx, stop: stop, syncNow: wait.NewSignal()}
}

// start runs the background goroutines; Close waits for them.
func (s *Store) start() {
	if !s.opts.Merge.Disabled {
		s.workers.Go(s.merges.maintain)
		if !s.opts.Replicated {
			s.workers.Go(s.sweeper.run)
		}
	}
	if s.opts.Durability != Always {
		s.workers.Go(s.writeBehind)
	}
	if s.opts.Replicated && !s.opts.noCommitNotes {
		s.workers.Go(func() { s.files.noteCommits(s.ctx) })
	}
	if s.opts.Ordered {
		s.workers.Go(func() { s.visible.sortKeys(s.ctx) })
	}
	if !s.opts.Scrub.Disabled {
		s.workers.Go(s.scrubber.run)
	}
}

// writeBehind syncs for writers that do not wait for a sync. It syncs at each interval, and when
// many bytes are unsynced.
func (s *Store) writeBehind() {
	var interval <-chan time.Time
	if s.opts.Durability == Interval {
		ticker := time.NewTicker(s.opts.SyncInterval)
		defer ticker.Stop()
		interval = ticker.C
	}
	for {
		select {
		case <-s.ctx.Done():
			return
		case <-interval:
		case <-s.syncNow:
		}
		if err := s.Sync(); err != nil && !errors.Is(err, ErrClosed) {
			s.logger.Error("background sync failed", "dir", s.path, "error", err)
		}
	}
}

// inForeground runs maintenance for a caller. Close cancels the context and waits for the work to
// end.
func (s *Store) inForeground(ctx context.Context, work func(context.Context) error) error {
	s.foreground.RLock()
	defer s.foreground.RUnlock()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stop := context.AfterFunc(s.ctx, cancel)
	defer stop()
	err := work(ctx)
	if err != nil && s.health.closing.Load() {
		return ErrClosed
	}
	return err
}

// Each frame records how far the log was committed when the frame was written. So no frame says
// that the newest entries are committed, and a backup, digest or dump of a store's files would miss
// the last acknowledged writes. Therefore a replicated store that has been idle for a moment
// records in the manifest how far the log is committed.

const (
	// restsAfter is how long a store must be idle before it writes the manifest.
	restsAfter = 200 * time.Millisecond
	// noteRetry is the pause after a failed attempt to write the manifest.
	noteRetry = 5 * time.Second
)

// noteCommits calls noteCommit when the store has been idle for restsAfter. It runs until Close,
// which writes the manifest itself.
func (f *fileSet) noteCommits(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-f.noteNow:
		}
		for before := uint64(0); ; {
			index := f.point.Load().index
			if index == before {
				break
			}
			before = index
			if !wait.For(ctx, restsAfter) {
				return
			}
		}
		if err := f.noteCommit(); err != nil {
			f.logger.Warn("cannot record in the manifest how far the log is committed: a backup of the files may lack the last write", "dir", f.path, "error", err)
			if !wait.For(ctx, noteRetry) {
				return
			}
			f.noteNow.Notify()
		}
	}
}

// noteCommit records in the manifest how far the log is committed.
func (f *fileSet) noteCommit() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.point.Load().index == f.manifest.AppliedIndex || f.health.poison.Load() != nil {
		return nil
	}
	err := f.writeEdit(func(*disk.Manifest) {})
	if disk.IsNoSpace(err) {
		return err // without failWrite: no write was refused, so the store need not make room
	}
	if err != nil {
		return f.health.failWrite(err)
	}
	return nil
}

const (
	// sweepPause is the time between two searches for expired keys. There is no hurry, because
	// reads don't return expired values.
	sweepPause = time.Second
	// sweepKeys is how many keys are checked in one step, which takes about 0.1 ms. If few of them
	// have expired, the background search pauses for sweepRest, so that it uses only a hundredth of
	// a processor.
	sweepKeys = 1000
	sweepRest = 10 * time.Millisecond
)

// sweeper deletes the expired keys of an embedded store.
type sweeper struct {
	store *Store
	swept atomic.Bool // run has looked at all keys at least once
}

// run deletes expired keys until Close. It does not run in a replicated store, where the leader
// deletes expired keys through the log.
func (sw *sweeper) run() {
	s := sw.store
	for wait.For(s.ctx, sweepPause) {
		err := sw.deleteExpired(s.ctx, sweepRest)
		sw.swept.Store(sw.swept.Load() || err == nil)
		if err != nil && s.ctx.Err() == nil {
			s.logger.Warn("expired keys stay for now", "dir", s.path, "error", err)
		}
	}
}

// deleteExpired deletes all expired keys, so that merges can free their space.
func (sw *sweeper) deleteExpired(ctx context.Context, rest time.Duration) error {
	s := sw.store
	if s.opts.Replicated || s.Stats().Expiring == 0 {
		return nil
	}
	for cursor := uint64(0); ctx.Err() == nil; {
		var found [][]byte
		now := s.Now()
		cursor = s.ScanKeys(cursor, sweepKeys, func(key []byte, it Item) {
			if it.Expired(now) {
				found = append(found, bytes.Clone(key))
			}
		})
		if err := sw.deleteIfExpired(found); err != nil || cursor == 0 {
			return err
		}
		if len(found) < sweepKeys/10 {
			time.Sleep(rest)
		}
	}
	return context.Cause(ctx)
}

// deleteIfExpired deletes those of the keys that have expired. It blocks writers meanwhile, so that
// it cannot delete a value that was put after the check.
func (sw *sweeper) deleteIfExpired(keys [][]byte) error {
	s := sw.store
	if len(keys) == 0 {
		return nil
	}
	s.appender.mu.Lock()
	defer s.appender.mu.Unlock()
	if err := s.commitAll(); err != nil { // a newer value may be in the log but not visible yet
		return err
	}
	var b Batch
	for _, key := range keys {
		it, ok := s.visible.keys.Get(key)
		if !ok || !(Item{ExpireAt: it.ExpireAt}).Expired(s.Now()) {
			continue
		}
		if err := b.Delete(key); err != nil {
			return err
		}
	}
	if b.Len() == 0 {
		return nil
	}
	index, err := s.appendOwn(b.Bytes())
	if err != nil {
		return err
	}
	if s.merges.unpaced.Load() { // Open or Close is waiting, and a delete that gets lost is only done again
		return s.commitOwn(index)
	}
	return s.commitAll()
}

// commitAll makes all appended entries visible. With Durability Always, it syncs them first. The
// caller holds appender.mu.
func (s *Store) commitAll() error {
	if applied, _ := s.Applied(); applied == s.log.lastLocked() {
		return nil
	}
	if s.opts.Durability == Always {
		if err := s.syncActiveLocked(); err != nil {
			return err
		}
	}
	return s.commitOwn(s.log.lastLocked())
}
