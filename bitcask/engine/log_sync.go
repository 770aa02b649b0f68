package engine

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
)

// syncer makes the segments of the log durable, and measures how long that takes.
type syncer struct {
	health *health

	// mu allows only one sync of the active file at a time. If two ran at the same time and failed,
	// the kernel would report the failure to only one of them.
	mu    sync.Mutex
	times syncStats
	// began is the Unix time of the running sync's start in ns, or 0. A jump of the clock can only
	// move one rotation.
	began atomic.Int64
}

// syncSegment makes a segment durable up to the offset end, or further if more was written.
// Concurrent callers share a sync.
func (y *syncer) syncSegment(seg *segment, end int64) error {
	y.mu.Lock()
	defer y.mu.Unlock()
	if seg.synced.Load() >= end {
		return nil
	}
	if cause := y.health.poison.Load(); cause != nil {
		return *cause
	}
	if err := rewrite(seg, seg.synced.Load(), seg.inherited.Load()); err != nil {
		return y.health.failWrite(err) // a copy-on-write file system needs room even for overwriting
	}
	seg.inherited.Store(0)
	size := seg.Size.Load()
	began := time.Now()
	y.began.Store(began.UnixNano())
	defer y.began.Store(0)
	if err := seg.File.Sync(); err != nil {
		return y.health.failWrite(&disk.SyncError{Err: fmt.Errorf("sync segment %d: %w", seg.ID, err)})
	}
	y.times.observe(time.Since(began))
	seg.synced.Store(size)
	return nil
}

// syncTime returns how long the last sync took, or the age of the running one if that is more.
func (y *syncer) syncTime() time.Duration {
	var running time.Duration
	if began := y.began.Load(); began != 0 {
		running = time.Since(time.Unix(0, began))
	}
	return max(running, time.Duration(y.times.last.Load()))
}

// rewrite overwrites a part of a segment with the same bytes. If a sync failed before the restart,
// some pages may read correctly without being on disk. The kernel considers these pages clean, so
// the next sync would skip them (fsyncgate).
func rewrite(seg *segment, from, to int64) error {
	buf := make([]byte, min(mib, max(0, to-from)))
	for at := from; at < to; at += int64(len(buf)) {
		b := buf[:min(int64(len(buf)), to-at)]
		if _, err := seg.ReadAt(b, at); err != nil {
			return err
		}
		if _, err := seg.File.WriteAt(b, at); err != nil {
			return fmt.Errorf("write %s at offset %d: %w", seg.Name, at, err)
		}
	}
	return nil
}

// Sync makes everything durable that was written before the call, whatever Options.Durability says.
// It does not block writers.
func (s *Store) Sync() error {
	s.appender.mu.Lock()
	if err := s.health.writable(); err != nil {
		s.appender.mu.Unlock()
		return err
	}
	return s.appender.unlockAndSync()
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
			s.logger.Error("background sync failed: the latest writes may not be on disk", "dir", s.path, "error", err)
		}
	}
}
