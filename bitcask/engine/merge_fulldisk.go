package engine

import (
	"context"
	"errors"
	"slices"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
)

// worthOnFullDisk is the percentage of a segment that must be dead for a merge on a full disk. With
// less, the merge would free too little for the room that it needs.
const worthOnFullDisk = 10

// worthNow is worthOnFullDisk, or 0 if a replica has no room left for deletes. Then no segment can
// get more dead bytes, so the disk would stay full for ever.
func (m *merges) worthNow() int64 {
	if m.store.opts.Replicated && !m.store.reserves.haveRoomForDeletes() {
		return 0
	}
	return worthOnFullDisk
}

// makeRoomAfter wakes the background merges if err says that the disk is full.
func (m *merges) makeRoomAfter(err error) {
	if errors.Is(err, ErrNoSpace) {
		m.wake.Notify()
	}
}

// makeRoom frees room on a full disk. If the saved checkpoint keeps old files, makeRoom deletes
// them. Otherwise it merges one segment: of those that are at least minDeadPercent dead, the one
// with the fewest live bytes. It returns false if it could do neither. It does only one of these,
// so that writes continue as soon as there is room.
func (m *merges) makeRoom(ctx context.Context, minDeadPercent int64) (made bool, err error) {
	m.makingRoom.Lock()
	defer m.makingRoom.Unlock()
	return m.makeRoomLocked(ctx, minDeadPercent)
}

// makeRoomLocked is makeRoom for a caller that holds makingRoom.
func (m *merges) makeRoomLocked(ctx context.Context, minDeadPercent int64) (made bool, err error) {
	s := m.store
	seg, held := m.emptiest(minDeadPercent), m.heldByLog()
	switch {
	case s.files.checkpointKeeps(seg):
		err = s.reserves.borrowFor(s.files.emptyCheckpoint)
	case seg != nil:
		err = s.reserves.borrowFor(func() error { return m.mergeAlone(ctx, seg) })
	case len(held) == 1 && held[0].active.Load(): // the log can leave only a sealed segment behind
		err = s.reserves.borrowFor(func() error { return s.seal(map[uint32]*segment{held[0].ID: held[0]}) })
	default:
		s.reserves.shrinkToFit()
		m.freeInodes()
		return false, nil
	}
	if errors.Is(err, ErrNoSpace) {
		dropped := m.dropHints()
		if dropped {
			return true, nil
		}
	}
	if err == nil {
		s.reserves.resumeWrites() // if this is not enough, the next write will fail again
	}
	return true, err
}

// emptiest returns the segment with the fewest live bytes among those that are at least
// minDeadPercent dead, or nil if there are none. One of them can be the active segment, which
// mergeAlone seals. Segments that free next to nothing come last: each delete makes a new one, and
// its merge may take more room than it frees.
func (m *merges) emptiest(minDeadPercent int64) (found *segment) {
	s := m.store
	limits := m.tombstoneLimits()
	s.log.mu.RLock()
	segments := slices.DeleteFunc(disk.ByID(s.visible.liveSegments()), func(seg *segment) bool { return !s.log.mergeableLocked(seg) })
	s.log.mu.RUnlock()
	gains, most := make([]int64, len(segments)), int64(0)
	for i, seg := range segments {
		if dead := seg.deadBytes() + limits.droppable(seg); dead*100 >= minDeadPercent*(seg.Size.Load()-disk.SegmentHeaderBytes) {
			gains[i], most = dead, max(most, dead)
		}
	}
	for i, seg := range segments {
		if gains[i] == 0 || gains[i] < min(most/4, reserveSlack) {
			continue
		}
		if found == nil || seg.liveBytes.Load() < found.liveBytes.Load() {
			found = seg
		}
	}
	return found
}

// LogHoldsRoom reports whether a merge could make room on a full disk, if a replica's log did not
// need the segment any more. See ForgetBefore.
func (s *Store) LogHoldsRoom() bool { return !s.opts.Merge.Disabled && len(s.merges.heldByLog()) > 0 }

// heldByLog returns the segments of a replica's log that are worth a merge on a full disk.
func (m *merges) heldByLog() (held []*segment) {
	s := m.store
	if !s.opts.Replicated {
		return nil
	}
	s.log.mu.RLock()
	defer s.log.mu.RUnlock()
	for _, seg := range s.visible.liveSegments() {
		worth := seg.deadBytes() >= max(seg.Size.Load()*worthOnFullDisk/100, mib)
		if worth && !seg.leftOut() && !s.log.mergeableLocked(seg) {
			held = append(held, seg)
		}
	}
	return held
}

// mergeAlone merges one segment, which may be the active one.
func (m *merges) mergeAlone(ctx context.Context, seg *segment) error {
	if err := m.store.seal(map[uint32]*segment{seg.ID: seg}); err != nil {
		return err
	}
	if !slices.Contains(m.mergeables(), seg) {
		return nil // it was active, and got an entry that is uncommitted or still needed as log
	}
	return m.mergeSegments(ctx, []*segment{seg})
}

// mergeFor repeats a write of deletes that has used up their reserve. Before each further try it
// merges a segment, in which the earlier deletes have left garbage.
func (m *merges) mergeFor(write func() error) error {
	return m.store.inForeground(context.Background(), func(ctx context.Context) error {
		m.makingRoom.Lock() // otherwise background merges could have the room at each try
		defer m.makingRoom.Unlock()
		err := write()
		// Each segment may need one merge to drop its dead records, and one to drop its tombstones.
		tries := 2*len(m.store.visible.liveSegments()) + 2
		for more := true; more && tries > 0 && errors.Is(err, ErrNoSpace); tries-- {
			more, err = m.makeRoomLocked(ctx, 0)
			if err == nil || isLeftOut(err) || errors.Is(err, ErrNoSpace) {
				err = write()
			}
		}
		return err
	})
}
