package engine

import (
	"fmt"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
)

// pinCheckpoints takes a reference on every segment that a checkpoint names.
func (f *fileSet) pinCheckpoints(checkpoints []disk.Checkpoint) error {
	for _, c := range checkpoints {
		for _, sm := range c.Segments {
			if f.pinned[sm.ID] != nil {
				continue
			}
			seg := f.visible.segments[sm.ID]
			if seg != nil {
				seg.acquire()
			} else {
				var err error
				if seg, err = openSegment(f.fs, f.path, sm); err != nil {
					return fmt.Errorf("checkpoint %q: %w", c.Name, err)
				}
			}
			f.pinned[sm.ID] = seg
		}
	}
	return nil
}

// checkpointKeeps reports whether the saved checkpoint keeps space that makeRoom could free: a
// segment that is no longer live, or the segment seg, which makeRoom would merge.
func (f *fileSet) checkpointKeeps(seg *segment) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	live := f.visible.liveSegments()
	for id, pinned := range f.pinned {
		if pinned == seg || live[id] == nil {
			return true
		}
	}
	return false
}

// emptyCheckpoint releases the segments of the saved checkpoint. A node always has one, and merges
// free no room while the checkpoint keeps the segments that they replaced.
func (f *fileSet) emptyCheckpoint() error {
	f.mu.Lock()
	err := f.editLocked(func(m *disk.Manifest) {
		for i := range m.Checkpoints {
			m.Checkpoints[i].Segments, m.Checkpoints[i].Emptied = nil, true
		}
	})
	var before []*segment
	if err == nil {
		before = f.replacePinsLocked(map[uint32]*segment{})
	}
	f.mu.Unlock()
	f.releaseEach(before)
	return err
}

// replacePinsLocked replaces the segments that the saved checkpoint keeps. It returns the previous
// ones, which the caller must release. The release removes those that the manifest no longer names.
func (f *fileSet) replacePinsLocked(pins map[uint32]*segment) (before []*segment) {
	live := f.visible.liveSegments()
	for id, seg := range f.pinned {
		if pins[id] == nil && live[id] == nil {
			seg.retired.Store(true)
		}
		before = append(before, seg)
	}
	f.setPinnedLocked(pins)
	return before
}

func (f *fileSet) setPinnedLocked(pins map[uint32]*segment) {
	f.pins.Lock()
	defer f.pins.Unlock()
	f.pinned = pins
}
