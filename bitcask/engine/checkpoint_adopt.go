package engine

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/bitcask/internal/keydir"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// Adopt replaces the whole contents of the store, including the log, with a received checkpoint.
// The new contents become the saved checkpoint, with the name and info from the given
// CheckpointInfo. Adopt is all or nothing, even if the process crashes.
//
// Afterwards the log is empty. It continues after the index of the staging, or after
// CheckpointInfo.Index if that is higher.
//
// The old keydir is freed before the new one is loaded, so that memory need not hold both. Reads of
// keys wait meanwhile (see Adopting). If the files that it has just read cannot be read then, the
// store is poisoned with ErrCorrupt, and reads fail as in a closed store.
func (s *Store) Adopt(st *Staging, as CheckpointInfo) error {
	if st.segments == nil {
		return errors.New("bitcask: adopt: the received checkpoint was deleted")
	}
	s.visible.replacing.Store(true) // long before reads have to wait, so that those under way can end
	defer s.visible.replacing.Store(false)
	if err := st.checkReadable(); err != nil {
		return fmt.Errorf("bitcask: adopt: %w", err)
	}
	s.foreground.RLock() // Close waits until the old contents are gone
	defer s.foreground.RUnlock()
	job := adoption{store: s, staging: st}
	unused, err := job.replaceContents(as)
	s.visible.readers.wait() // gets may still be reading the old contents
	s.files.releaseEach(unused)
	if err != nil {
		return fmt.Errorf("bitcask: adopt: %w", err)
	}
	st.closeHints()
	st.segments = nil
	_ = disk.RemoveStaging(s.fs, st.dir) // it is empty by now; if this fails, the next Open removes it
	s.merges.wake.Notify()
	return nil
}

// checkReadable reads what the loader will need, while a failure still leaves the store as it is.
// That also brings the hints into the page cache before readers have to wait for them.
func (st *Staging) checkReadable() error {
	for _, seg := range disk.ByID(st.segments) {
		if st.hints[seg.ID].Each(nil, nil) == nil {
			continue
		}
		if err := seg.Scan(nil); err != nil {
			return err
		}
	}
	return nil
}

// adoption is one call of Adopt, which replaces the contents of a store with those of a staging.
type adoption struct {
	store   *Store
	staging *Staging
}

// replaceContents returns the segments that the caller must release, also after an error.
func (a adoption) replaceContents(as CheckpointInfo) (unused []*segment, err error) {
	s, st := a.store, a.staging
	s.merges.lock.preempt()
	defer s.merges.lock.Unlock()
	s.appender.mu.Lock()
	defer s.appender.mu.Unlock()
	s.committer.mu.Lock()
	defer s.committer.mu.Unlock()
	meta := st.checkpoint
	meta.Name, meta.Info = as.Name, slices.Clone(as.Info)
	if as.Index > meta.AppliedIndex {
		meta.AppliedIndex, meta.AppliedTerm = as.Index, as.Term
	}
	if err := s.health.writable(); err != nil {
		return nil, err
	}
	if applied, _ := s.Applied(); meta.AppliedIndex < applied {
		return nil, fmt.Errorf("the checkpoint ends at index %d, the store is at %d already", meta.AppliedIndex, applied)
	}
	if err := st.moveFiles(); err != nil {
		return nil, s.health.failWrite(err)
	}
	active, err := s.files.beginSegment(disk.LogSegment)
	if err != nil {
		return nil, s.health.failWrite(err)
	}
	point := commitPoint{index: meta.AppliedIndex, term: meta.AppliedTerm, cleared: meta.Cleared, time: meta.Time}
	s.files.mu.Lock()
	defer s.files.mu.Unlock()
	s.files.beforeAdopt.Store(new(s.files.manifest.Checkpoints))
	defer s.files.beforeAdopt.Store(nil)
	err = s.files.editLocked(func(m *disk.Manifest) {
		m.AppliedIndex, m.AppliedTerm, m.Cleared, m.Time = point.index, point.term, point.cleared, point.time
		m.Forgotten = point.index
		m.Segments = append(slices.Clone(meta.Segments), disk.SegmentMeta{ID: active.ID, UID: active.UID, Kind: disk.LogSegment, Synced: disk.SegmentHeaderBytes})
		m.Active = active.ID
		m.Checkpoints = []disk.Checkpoint{meta}
	})
	if err != nil {
		active.retired.Store(s.health.poison.Load() == nil)
		active.release(s.fs, s.path)
		return nil, err
	}
	return a.switchTo(active, point)
}

// moveFiles gives the files their final names. Until the manifest names them, a restart removes
// them.
func (st *Staging) moveFiles() error {
	s := st.store
	for _, seg := range disk.ByID(st.segments) {
		for _, from := range []string{disk.HintName(st.dir, seg.ID), disk.SegmentName(st.dir, seg.ID)} {
			if err := s.fs.Rename(from, filepath.Join(s.path, filepath.Base(from))); err != nil {
				return fmt.Errorf("move %s into place: %w", from, err)
			}
		}
		seg.Name = disk.SegmentName(s.path, seg.ID)
	}
	return disk.SyncDir(s.fs, s.path)
}

// switchTo makes the adopted contents visible and returns the old ones. The manifest already names
// the new ones.
func (a adoption) switchTo(active *segment, point commitPoint) (unused []*segment, err error) {
	s, st := a.store, a.staging
	a.beginInterim()
	err = a.loadKeys()

	s.files.beforeAdopt.Store(nil) // from here on, Checkpoints waits until all is replaced
	s.log.restartAfter(point.index)
	s.committer.queue.Lock()
	s.committer.pending = nil
	s.committer.queue.Unlock()

	s.visible.Lock()
	s.visible.replacing.Store(false) // before anybody can see the new applied index
	for _, seg := range s.visible.segments {
		seg.retired.Store(true)
		unused = append(unused, seg)
	}
	if err == nil {
		s.visible.beginOrdersLocked()
		s.visible.segments = maps.Clone(st.segments)
		s.visible.segments[active.ID] = active
		s.visible.publishLocked()
		s.committer.point.Store(point) // last, because a reader that sees the new applied index must also find the new contents
	} else {
		s.health.poison.Store(&err)
		s.visible.segments = nil
		s.visible.publishLocked()
	}
	close(s.visible.interim.over)
	s.visible.interim = nil
	s.visible.batches.Add(1)
	s.visible.Unlock()
	if err != nil {
		return append(unused, active), err
	}
	s.appender.begin(active)
	active.MapBytes = s.opts.SegmentBytes
	pins := make(map[uint32]*segment, len(st.segments))
	for id, seg := range st.segments {
		seg.acquire()
		pins[id] = seg
	}
	return append(unused, s.files.replacePinsLocked(pins)...), nil
}

// viewsTimeout limits how long Adopt waits for the readers of the old keydir.
const viewsTimeout = 10 * time.Second

// beginInterim replaces the keydir and the orders with empty ones, and frees the old ones.
func (a adoption) beginInterim() {
	s := a.store
	s.visible.Lock()
	s.visible.batches.Add(1) // gets take the lock, and so find the interim
	s.visible.detachPinsLocked()
	keys, orders := s.visible.keys, s.visible.orders
	s.visible.interim = s.visible.newInterimLocked()
	s.visible.keys, s.visible.orders = keydir.New(s.opts.HashSeed), orders.successor()
	s.visible.Unlock()
	keys.Close()
	orders.clear()
	// Open pins and scans still hold the old keydir. If another such keydir would not fit, give them
	// time to end. The wait has a limit, because their readers may be waiting for the new keys.
	ctx, cancel := context.WithTimeout(s.ctx, viewsTimeout)
	defer cancel()
	for ctx.Err() == nil && keys.Bytes() > leastRoomBytes && keys.Bytes() > s.freeMemory()/2 {
		wait.For(ctx, 10*time.Millisecond)
	}
}

// loadKeys fills the keydir with the staging's keys, during an interim.
func (a adoption) loadKeys() error {
	s, st := a.store, a.staging
	keys, c := s.visible.keys, &st.checkpoint
	l := &loader{store: s, keys: keys, segments: st.segments, hints: st.hints, point: commitPoint{index: c.AppliedIndex, cleared: c.Cleared}}
	err := l.loadKeys(context.Background())
	if err == nil {
		return nil
	}
	keys.Close()
	if !errors.Is(err, ErrCorrupt) {
		err = fmt.Errorf("%w: %w", ErrPoisoned, err)
	}
	return err
}
