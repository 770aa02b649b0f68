package engine

import (
	"fmt"
	"slices"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
)

// SkipTo makes the log continue after the given index. The log must be empty. The next entry begins
// a new segment, because recovery and hints rely on segments without gaps.
func (s *Store) SkipTo(index uint64) error {
	applied, term := s.Applied()
	if first := s.FirstIndex(); first != 0 {
		return fmt.Errorf("bitcask: skip to entry %d: the log begins at %d, and %d is applied", index, first, applied)
	}
	return s.skip(CheckpointInfo{Index: index, Term: term}, false)
}

// SkipToCheckpoint drops the log, and saves the contents as a checkpoint at a later index and term.
// The log continues after that index. A crash leaves all of this, or nothing. All entries must be
// committed, and nobody may append or commit meanwhile.
func (s *Store) SkipToCheckpoint(as CheckpointInfo) error { return s.skip(as, true) }

func (s *Store) skip(to CheckpointInfo, save bool) error {
	s.foreground.RLock() // Close waits until the files of the earlier checkpoint are gone
	defer s.foreground.RUnlock()
	err := s.reserves.borrowFor(func() error {
		unused, err := s.trySkip(to, save)
		s.files.releaseEach(unused)
		return err
	})
	if err != nil {
		return fmt.Errorf("bitcask: skip to entry %d: %w", to.Index, err)
	}
	s.merges.wake.Notify()
	return nil
}

// trySkip returns the segments that the caller must release.
func (s *Store) trySkip(to CheckpointInfo, save bool) (unused []*segment, err error) {
	s.appender.mu.Lock()
	defer s.appender.mu.Unlock()
	if err := s.health.writable(); err != nil {
		return nil, err
	}
	if applied, _ := s.Applied(); s.LastIndex() > applied || to.Index < applied {
		return nil, fmt.Errorf("the log ends at %d, and %d is applied", s.LastIndex(), applied)
	}
	if !s.appender.isEmpty() {
		if err := s.rotate(); err != nil {
			return nil, err
		}
	}
	contents, err := s.Checkpoint()
	if err != nil {
		return nil, err
	}
	defer contents.Release()
	meta := contents.meta
	meta.AppliedIndex, meta.AppliedTerm, meta.Name, meta.Info = to.Index, to.Term, to.Name, slices.Clone(to.Info)
	skipLog := func(m *disk.Manifest) { m.AppliedIndex, m.AppliedTerm, m.Forgotten = to.Index, to.Term, to.Index }

	s.committer.mu.Lock()
	defer s.committer.mu.Unlock()
	s.files.mu.Lock() // until the log has skipped the entries, because another edit would undo this one
	defer s.files.mu.Unlock()
	if save {
		unused, err = contents.saveLocked(meta, skipLog)
	} else {
		err = s.files.editLocked(skipLog)
	}
	if err != nil {
		return nil, err
	}
	s.log.restartAfter(to.Index)
	s.committer.point.Store(commitPoint{index: to.Index, term: to.Term, cleared: meta.Cleared, time: meta.Time})
	return unused, nil
}
