package engine

import (
	"context"
	"errors"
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
		err := m.maintainOnce()
		if err != nil && s.ctx.Err() == nil && !errors.Is(err, ErrNoSpace) { // failWrite has logged a full disk
			s.logger.Error("background maintenance failed: cannot merge segments, write a hint file or keep disk space in reserve", "dir", s.path, "error", err)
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

// Merge rewrites every sealed segment that holds dead bytes or tombstones, whatever the policy
// says. It seals the active segment first. Reads and writes continue, but on a full disk, writes
// are refused while a merge uses the reserve. If a segment cannot be read, Merge leaves it as it
// is, continues with the other segments, and returns an error that names it.
func (s *Store) Merge(ctx context.Context) error {
	if err := s.updates.refuseInside(); err != nil {
		return err
	}
	return s.inForeground(ctx, func(ctx context.Context) error {
		s.ReadAgain()
		if err := s.sweeper.deleteExpired(ctx, 0); err != nil && !errors.Is(err, ErrNoSpace) {
			return err
		}
		var leftOut error
		for old, more := s.visible.liveSegments(), true; more; {
			var err error
			merged := s.merges.count.Load()
			more, err = s.merges.mergeDead(ctx, old)
			if errors.Is(err, ErrNoSpace) {
				full := err
				more, err = s.merges.makeRoom(ctx, 0)
				more = more || s.merges.count.Load() != merged // a background merge may have made the room
				if !more {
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
