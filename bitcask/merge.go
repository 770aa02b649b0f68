package bitcask

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// merges does the work on whole segments, one job at a time: it merges them, makes their hints, and
// frees room on a full disk.
type merges struct {
	store *Store
	wake  wait.Signal // for maintain, which finds out by itself what to do

	makingRoom wait.Mutex // held during makeRoom, so that one merge has all of the reserve
	lock       mergeLock
	unpaced    atomic.Bool // catchUp is running, so merges and hints have no speed limit

	// For Stats.
	count        atomic.Uint64
	writtenBytes atomic.Int64
}

// maintain makes hints and runs merges, one job at a time.
func (m *merges) maintain() {
	s := m.store
	retry := time.NewTimer(0)
	defer retry.Stop()
	for {
		select {
		case <-s.ctx.Done():
			return
		case <-m.wake:
		case <-retry.C:
			s.ReadAgain()
		}
		if err := m.maintainOnce(); err != nil && s.ctx.Err() == nil && !errors.Is(err, ErrNoSpace) { // failWrite has logged that
			s.logger.Error("background maintenance failed", "dir", s.path, "error", err)
		}
		retry.Reset(time.Minute) // some work arises without a signal, such as a second try after an error
	}
}

func (m *merges) maintainOnce() error {
	s := m.store
	var leftOut, noReserve error
	for s.ctx.Err() == nil && s.health.poison.Load() == nil {
		more, err := m.maintainNext()
		switch {
		case isLeftOut(err):
			leftOut = errors.Join(leftOut, err)
		case err != nil:
			return errors.Join(leftOut, err)
		}
		noReserve = s.reserves.keep() // in every round, because under load this loop may not end
		if !more {
			break
		}
	}
	return errors.Join(leftOut, noReserve)
}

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

// maintainNext makes one hint or does one merge, and reports whether there was anything to do.
// Hints come first, because the next Open needs them. But merges come first while they cannot keep
// up: the segments that they remove need no hints.
func (m *merges) maintainNext() (more bool, err error) {
	s := m.store
	full := s.health.full.Load()
	if full {
		if more, err := m.makeRoom(s.ctx, m.worthNow()); more || err != nil {
			return more, err
		}
	}
	steps := []func() (bool, error){m.hintNext, m.mergeNext}
	if m.haste() > 1 {
		slices.Reverse(steps)
	}
	for _, step := range steps {
		more, err := step()
		if errors.Is(err, ErrNoSpace) && !full {
			return m.makeRoom(s.ctx, worthOnFullDisk)
		}
		if more || err != nil {
			return more, err
		}
	}
	return false, nil
}

func (m *merges) mergeNext() (more bool, err error) {
	s := m.store
	if !s.opts.Merge.Window.contains(s.opts.Now()) {
		return false, nil // maintain looks again in a minute
	}
	inputs := m.pick()
	if len(inputs) == 0 {
		return false, nil
	}
	err = m.mergeSegments(s.ctx, inputs)
	return true, err
}

// buildHints makes the missing hints of segments that are sealed and committed. It leaves out
// segments that cannot be read, and reports them at the end.
func (m *merges) buildHints(ctx context.Context) error {
	var leftOut error
	for _, seg := range disk.ByID(m.store.visible.liveSegments()) {
		if _, err := m.hintFor(ctx, seg); isLeftOut(err) {
			leftOut = errors.Join(leftOut, err)
		} else if err != nil {
			return errors.Join(leftOut, err)
		}
	}
	return leftOut
}

// hintNext makes one missing hint, beginning with the oldest segment.
func (m *merges) hintNext() (made bool, err error) {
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
	if err := s.fs.SyncDir(s.path); err != nil {
		return &disk.SyncError{Err: fmt.Errorf("sync the directory of hint %d: %w", seg.ID, err)}
	}
	seg.hinted.Store(true)
	return nil
}

// committed reports whether seg is sealed and all its entries are committed.
func (l *logIndex) committed(seg *segment) bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return !seg.active.Load() && l.committedLocked(seg)
}

// committedLocked is like committed, for a segment that is known to be sealed. The caller holds
// log.mu.
func (l *logIndex) committedLocked(seg *segment) bool {
	return seg.Kind == disk.MergedSegment || seg.last <= l.point.Load().index
}

// mergeables returns the segments that may be rewritten, oldest first. They are sealed, committed,
// and no longer needed as log.
func (m *merges) mergeables() []*segment {
	s := m.store
	s.log.mu.RLock()
	defer s.log.mu.RUnlock()
	return slices.DeleteFunc(disk.ByID(s.visible.liveSegments()), func(seg *segment) bool {
		return seg.active.Load() || !s.log.mergeableLocked(seg)
	})
}

// mergeableLocked reports whether a segment may be rewritten once it is sealed. The caller holds
// log.mu.
func (l *logIndex) mergeableLocked(seg *segment) bool {
	return !seg.leftOut() && l.committedLocked(seg) &&
		(seg.Kind == disk.MergedSegment || !l.opts.Replicated || seg.last <= l.forgotten.Load())
}

// pick chooses the inputs of the next background merge, or none if no segment passes a trigger. The
// live records of the inputs fit one output segment.
func (m *merges) pick() []*segment { return m.pickOf(false) }

// pickOf is pick. If the store is overdue (catchup.go), no segment need pass a trigger.
func (m *merges) pickOf(overdue bool) []*segment {
	s := m.store
	policy, o := &s.opts.Merge, s.space.occupancy()
	target := s.space.segmentTarget(o)
	smallBytes := min(s.space.segmentBytes.Load()/16, target/4) // so that four small segments fit one output, and a full segment never counts as small
	triggered, threshold := false, policy.FragmentationThreshold
	if overdue {
		triggered, threshold = true, min(threshold, overduePercent)
	} else if s.space.debt(o) >= 1 {
		triggered, threshold = true, min(threshold, int(100*o.due/o.mergeable)) // at most the average share of dead bytes, so that some segments qualify
	}
	segments, limits := m.mergeables(), m.tombstoneLimits()
	if seg := limits.blockerDue(segments, o); seg != nil {
		return []*segment{seg}
	}
	var candidates, small []mergeCandidate
	for _, seg := range segments {
		c := mergeCandidate{seg, seg.Size.Load() - disk.SegmentHeaderBytes, seg.deadBytes() + limits.droppable(seg)}
		triggered = triggered || c.percent() >= policy.FragmentationTrigger
		switch {
		case c.size < smallBytes:
			small = append(small, c)
		case c.percent() >= threshold:
			candidates = append(candidates, c)
		}
	}
	if !triggered {
		if len(small) < 4 {
			return nil
		}
		candidates = nil
	}
	slices.SortStableFunc(candidates, func(a, b mergeCandidate) int { return cmp.Compare(b.deadShare(), a.deadShare()) }) // emptiest first
	slices.SortStableFunc(small, func(a, b mergeCandidate) int { return cmp.Compare(a.size-a.dead, b.size-b.dead) })
	var inputs []*segment
	var left, dead int64
	for _, c := range append(candidates, small...) {
		if len(inputs) > 0 && left+c.size-c.dead > target {
			continue
		}
		left += c.size - c.dead
		dead += c.dead
		inputs = append(inputs, c.segment)
	}
	if len(inputs) == 1 && dead == 0 {
		return nil
	}
	return inputs
}

type mergeCandidate struct {
	*segment
	size, dead int64
}

func (c *mergeCandidate) deadShare() float64 { return float64(c.dead) / float64(max(1, c.size)) }
func (c *mergeCandidate) percent() int       { return int(c.dead * 100 / max(1, c.size)) }

// Merge rewrites every sealed segment that holds dead bytes or tombstones, whatever the policy
// says. It seals the active segment first. Reads and writes continue, but on a full disk, writes
// are refused while a merge uses the reserve. If a segment cannot be read, Merge leaves it as it
// is, continues with the other segments, and returns an error that names it.
func (s *Store) Merge(ctx context.Context) error {
	return s.inForeground(ctx, func(ctx context.Context) error {
		s.ReadAgain()
		if err := s.sweeper.deleteExpired(ctx, 0); err != nil && !errors.Is(err, ErrNoSpace) {
			return err
		}
		var leftOut error
		for old, more := s.visible.liveSegments(), true; more; {
			var err error
			more, err = s.merges.mergeDead(ctx, old)
			if full := err; errors.Is(full, ErrNoSpace) {
				if more, err = s.merges.makeRoom(ctx, 0); !more {
					err = full
				}
			}
			if err != nil && !isLeftOut(err) {
				return errors.Join(leftOut, err)
			}
			leftOut = errors.Join(leftOut, err)
		}
		// A background merge may still have the reserve, and the caller's next write would be
		// refused.
		s.merges.makingRoom.Lock()
		defer s.merges.makingRoom.Unlock()
		// Make the missing hints only after all merges. On a full disk makeRoom drops hints to free
		// room. If the hints were made again immediately, they would fill that room, and Merge
		// would never end.
		err := s.merges.buildHints(ctx)
		if err == nil {
			err = s.reserves.keep()
		}
		return errors.Join(leftOut, err)
	})
}

// mergeDead merges segments from the map old that hold dead bytes or tombstones. It begins with the
// oldest, and takes as many as fit one output segment. It returns false if there are none.
func (m *merges) mergeDead(ctx context.Context, old map[uint32]*segment) (more bool, err error) {
	s := m.store
	if err := s.seal(old); err != nil {
		return false, err
	}
	var inputs []*segment
	var live int64
	target := s.space.segmentTarget(s.space.occupancy())
	for _, seg := range m.mergeables() {
		if old[seg.ID] != seg || seg.deadBytes()+seg.tombstoneBytes.Load() == 0 {
			continue
		}
		live += seg.Size.Load() - disk.SegmentHeaderBytes - seg.deadBytes()
		if len(inputs) > 0 && live > target {
			break
		}
		inputs = append(inputs, seg)
	}
	if len(inputs) == 0 {
		return false, nil
	}
	return true, m.mergeSegments(ctx, inputs)
}

// seal begins a new active segment, unless the present one is empty or is not in the map old.
func (s *Store) seal(old map[uint32]*segment) error {
	s.appender.mu.Lock()
	defer s.appender.mu.Unlock()
	if err := s.health.writable(); err != nil {
		return err
	}
	if active := s.appender.active; old[active.ID] != active || active.Size.Load() == disk.SegmentHeaderBytes {
		return nil
	}
	return s.rotate()
}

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
	if kept < max(o.live/tombstonesOfLive, s.space.segmentBytes.Load()/tombstonesOfSegment) || kept < int64(s.Len())*tombstoneBytesPerKey {
		return nil
	}
	return l.blocker
}
