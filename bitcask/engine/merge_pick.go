package engine

import (
	"cmp"
	"slices"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
)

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

// pick chooses the inputs of the next background merge, or none if no segment passes a trigger. The
// live records of the inputs fit one output segment.
func (m *merges) pick() []*segment { return m.pickOf(false) }

// pickOf is pick. If the store is overdue (merge_catchup.go), no segment need pass a trigger.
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
