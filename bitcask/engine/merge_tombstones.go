package engine

import (
	"math"
	"slices"
)

// A tombstone is needed as long as another segment holds an older record of its key. Merges can
// tell without looking at the keys which tombstones are no longer needed. A merge drops all dead
// records of its inputs, so tombstones that are older than the merge hide nothing in its output
// (segment.cleanUpTo).
//
// A segment with only a few dead records may not be merged for a long time. Until then, tombstones
// in other segments must stay. If there are too many of these, the segment is merged (blockerDue).

// tombstoneLimits tells which tombstones are still needed: those with an index above the lowest
// cleanUpTo of all other sealed segments.
type tombstoneLimits struct {
	store          *Store
	lowest, second uint64
	blocker        *segment // the segment with the lowest cleanUpTo
}

func (m *merges) tombstoneLimits() *tombstoneLimits {
	s := m.store
	l := &tombstoneLimits{store: s, lowest: math.MaxUint64, second: math.MaxUint64}
	now, _ := s.Applied()
	s.log.mu.RLock()
	defer s.log.mu.RUnlock()
	for _, seg := range s.visible.liveSegments() {
		if seg.active.Load() {
			continue // its records are newer than the tombstones in sealed segments
		}
		if from := seg.cleanUpTo(now); from < l.lowest {
			l.lowest, l.second, l.blocker = from, l.lowest, seg
		} else {
			l.second = min(l.second, from)
		}
	}
	return l
}

// droppable returns the size of a segment's tombstones, or 0 if they may hide records in other
// segments.
func (l *tombstoneLimits) droppable(seg *segment) int64 {
	limit := l.lowest
	if seg == l.blocker {
		limit = l.second
	}
	if l.lastOf(seg) > limit {
		return 0
	}
	return seg.tombstoneBytes.Load()
}

func (l *tombstoneLimits) lastOf(seg *segment) uint64 {
	l.store.log.mu.RLock()
	defer l.store.log.mu.RUnlock()
	return seg.last
}

const (
	// The blocker is merged only if the tombstones that it keeps alive exceed 1/tombstonesOfLive of
	// the live bytes. This limits how much such merges write.
	tombstonesOfLive = 64
	// This many bytes of tombstones per key are always allowed. Open needs memory for them, but
	// little compared with the keys.
	tombstoneBytesPerKey = 10
	// Tombstones of up to 1/tombstonesOfSegment of SegmentBytes are always allowed, too.
	tombstonesOfSegment = 256
)

// blockerDue returns the blocker if it keeps too many tombstones in other segments alive, and can
// be merged. Otherwise it returns nil.
func (l *tombstoneLimits) blockerDue(mergeables []*segment, o occupancy) *segment {
	if !slices.Contains(mergeables, l.blocker) {
		return nil
	}
	var kept int64
	for _, seg := range mergeables {
		if seg != l.blocker && l.droppable(seg) == 0 {
			kept += seg.tombstoneBytes.Load()
		}
	}
	s := l.store
	if kept < max(o.live/tombstonesOfLive, s.space.segmentBytes.Load()/tombstonesOfSegment) || kept < int64(s.visible.len())*tombstoneBytesPerKey {
		return nil
	}
	return l.blocker
}
