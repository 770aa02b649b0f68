package engine

import (
	"context"
	"errors"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
)

// Background work needs time, and Close cancels it. A store that a program opens only for moments
// would never be merged, get hints or lose its expired keys. So Close does the work that is
// overdue. If the last program has written and ended without Close, Open does it.
//
// A node is left out: it runs for long, and must start and stop quickly.

const (
	// catchUpSegments limits how long Close and Open take. They begin no further segment when they
	// have read this many times SegmentBytes. The next call goes on.
	catchUpSegments = 2
	// Garbage of less than 1/overdueShare of SegmentBytes is not worth the syncs of a merge.
	overdueShare = 64
	// overduePercent: if half of a store is garbage, so is half of at least one segment.
	overduePercent = 50
)

func (s *Store) catchesUp() bool {
	return !s.opts.Replicated && !s.opts.Merge.Disabled && !s.readOnly
}

// catchUp does overdue work at full speed, while no background work runs. It returns only the error
// of a failed sync, because all other errors leave the store as it was.
func (m *merges) catchUp(hints bool) error {
	s := m.store
	if s.Poisoned() != nil {
		return nil
	}
	m.unpaced.Store(true)
	defer m.unpaced.Store(false)
	ctx, left := context.Background(), catchUpSegments*s.opts.SegmentBytes
	var err error
	if !s.sweeper.swept.Load() {
		err = s.sweeper.deleteExpired(ctx, 0)
	}
	if err == nil {
		left, err = m.mergeOverdue(ctx, left)
	}
	if s.health.full.Load() && s.Poisoned() == nil {
		_, err = m.makeRoom(ctx, worthOnFullDisk)
	} else if err == nil && hints {
		err = m.hintOverdue(ctx, left)
	}
	if err == nil {
		err = s.reserves.keep()
	}
	if err != nil {
		s.logger.Warn("overdue maintenance failed: cannot merge, write hint files or delete expired keys while the store opens or closes", "dir", s.path, "error", err)
	}
	return s.Poisoned()
}

// overdue reports whether the store has more garbage than live records. A merge then writes less
// than it frees. The frames of live records do not count as garbage.
func (m *merges) overdue() bool {
	o := m.store.space.occupancy()
	return o.dead+o.tombstones >= o.live && o.size-o.live >= max(m.store.opts.SegmentBytes/overdueShare, smallestBytes)
}

// mergeOverdue merges until nothing is overdue, or it has read the bytes that are left. It returns
// how many are left then.
func (m *merges) mergeOverdue(ctx context.Context, left int64) (int64, error) {
	for left > 0 && m.overdue() && m.store.opts.Merge.Window.contains(m.store.opts.Now()) {
		if err := m.sealIfMostlyDead(); err != nil {
			return left, err
		}
		inputs, n := m.pickOf(true), 0
		for ; n < len(inputs) && left > 0; n++ {
			left -= inputs[n].Size.Load()
		}
		if n == 0 {
			break
		}
		if err := m.mergeSegments(ctx, inputs[:n]); err != nil && !isLeftOut(err) {
			return left, err
		}
	}
	return left, nil
}

func (m *merges) sealIfMostlyDead() error {
	for _, seg := range m.store.visible.liveSegments() {
		if seg.active.Load() && seg.deadBytes()+seg.tombstoneBytes.Load() > seg.liveBytes.Load() {
			return m.store.seal(map[uint32]*segment{seg.ID: seg})
		}
	}
	return nil
}

// hintOverdue makes missing hints until it has read the bytes that are left.
func (m *merges) hintOverdue(ctx context.Context, left int64) (leftOut error) {
	for _, seg := range disk.ByID(m.store.visible.liveSegments()) {
		if left <= 0 {
			break
		}
		made, err := m.hintFor(ctx, seg)
		leftOut = errors.Join(leftOut, err)
		if err != nil && !isLeftOut(err) {
			break
		}
		if made {
			left -= seg.Size.Load()
		}
	}
	return leftOut
}
