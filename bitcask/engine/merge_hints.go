package engine

import (
	"context"
	"errors"
	"fmt"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
)

// buildHints makes the missing hints of segments that are sealed and committed. It leaves out
// segments that cannot be read, and reports them at the end. Hints that lack inodes wait.
func (m *merges) buildHints(ctx context.Context) error {
	r := &m.store.reserves
	if r.inodesStayScarce() {
		return nil
	}
	var leftOut error
	for _, seg := range disk.ByID(m.store.visible.liveSegments()) {
		_, err := m.hintFor(ctx, seg)
		if errors.Is(err, ErrNoSpace) && !r.lent.Load() && !r.haveInodes() {
			m.freeInodes()
			break
		}
		if isLeftOut(err) {
			leftOut = errors.Join(leftOut, err)
		} else if err != nil {
			return errors.Join(leftOut, err)
		}
	}
	return leftOut
}

// hintNext makes one missing hint, beginning with the oldest segment.
func (m *merges) hintNext() (made bool, err error) {
	if m.store.reserves.inodesStayScarce() {
		return false, nil
	}
	for _, seg := range disk.ByID(m.store.visible.liveSegments()) {
		if made, err := m.hintFor(m.store.ctx, seg); made || err != nil {
			return made, err
		}
	}
	return false, nil
}

// hintFor makes the hint of a segment if it needs one. If the segment cannot be read, hintFor
// returns a leftOutError.
func (m *merges) hintFor(ctx context.Context, seg *segment) (made bool, err error) {
	s := m.store
	if seg.hinted.Load() || seg.leftOut() || !s.log.committed(seg) {
		return false, nil
	}
	ctx, release := m.lock.hold(ctx) // so nobody else writes a hint, and neither a merge nor Adopt removes the segment
	defer release()
	if seg.hinted.Load() || s.visible.liveSegments()[seg.ID] != seg {
		return false, nil
	}
	if err := s.health.writable(); err != nil {
		return false, err
	}
	budget := newPace(m.hintRate)
	err = seg.leaveOut(m.buildHint(seg, func(f *disk.Frame) error { return budget.spend(ctx, f.Size()) }))
	switch {
	case errors.Is(err, errAdopting):
		return true, nil
	case isLeftOut(err):
		return true, err
	case err != nil:
		return false, s.health.failWrite(fmt.Errorf("write a hint: %w", err))
	}
	return true, nil
}

// buildHint scans a sealed and fully committed segment, and writes its hint.
func (m *merges) buildHint(seg *segment, onRead func(f *disk.Frame) error) error {
	s := m.store
	if err := disk.WriteHint(s.fs, s.path, seg.Segment, onRead); err != nil {
		return err
	}
	if err := disk.SyncDir(s.fs, s.path); err != nil {
		return fmt.Errorf("finish hint %d: %w", seg.ID, err)
	}
	seg.hinted.Store(true)
	return nil
}

// dropHints removes all hints. They are made again when there is room.
func (m *merges) dropHints() (dropped bool) {
	for _, seg := range m.store.visible.liveSegments() {
		hinted := m.dropHint(seg)
		dropped = dropped || hinted
	}
	return dropped
}

// dropHint removes the hint of a live segment, and reports whether it had one.
func (m *merges) dropHint(seg *segment) bool {
	s := m.store
	m.lock.Lock()
	defer m.lock.Unlock()
	if s.visible.liveSegments()[seg.ID] != seg {
		return false
	}
	hinted := seg.hinted.Swap(false)
	if hinted {
		_ = s.fs.Remove(disk.HintName(s.path, seg.ID)) // if this fails, the hint is still valid
	}
	return hinted
}
