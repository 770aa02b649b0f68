package engine

import (
	"errors"
	"slices"
	"sync/atomic"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// segment is a file of records, and what the store knows about it.
//
// refs counts the owners: the live set, checkpoints, and readers other than gets. When the last
// owner releases the segment, the file is closed, and removed if the segment is retired.
type segment struct {
	*disk.Segment

	synced atomic.Int64 // offset up to which the file is synced; only for the active segment
	refs   atomic.Int32
	// inherited is the offset up to which an earlier process wrote the file. The next sync first
	// writes the unsynced bytes up to there again (see rewrite), and then sets inherited to 0.
	inherited atomic.Int64

	// The records that the keydir points to.
	liveBytes, liveRecords atomic.Int64
	// records counts the records that set a key, alive or dead.
	records atomic.Int64
	// tombstoneBytes is the size of the records that delete a key.
	tombstoneBytes atomic.Int64
	// mergedAt is the committed index at the start of the merge that wrote the segment. It is 0 for
	// log segments, and for segments that were merged before the store was opened.
	mergedAt uint64

	// The lowest and the highest entry index in a log segment, or version in a merged one. Both are
	// 0 while the segment is empty. Guarded by Store.log.mu while the segment is active.
	first, last uint64
	active      atomic.Bool // the log grows here; false for good once the next segment has begun
	hinted      atomic.Bool
	installing  atomic.Bool // a merge is moving keys from or to this segment
	retired     atomic.Bool // the manifest no longer names the file: the last owner removes it

	damage atomic.Pointer[[]Damage] // found by a merge, a hint or the last scrub

	// unproven is the sum of the hint from which Open has loaded the keys, until somebody has
	// compared it with the segment. wrongHint is set for good if they differ (open_proof.go).
	unproven  atomic.Pointer[disk.HintSum]
	wrongHint atomic.Pointer[Damage]
}

func newSegment(file *disk.Segment, first, last uint64) *segment {
	s := &segment{Segment: file, first: first, last: last}
	s.refs.Store(1)
	return s
}

// createSegment creates an empty segment. When it returns, the file is durable.
func createSegment(fs vfs.FS, dir string, id uint32, kind disk.SegmentKind, store disk.UID) (*segment, error) {
	file, err := disk.CreateSegment(fs, dir, id, kind, store)
	if err != nil {
		return nil, err
	}
	s := newSegment(file, 0, 0)
	s.synced.Store(disk.SegmentHeaderBytes)
	s.active.Store(kind == disk.LogSegment)
	return s, nil
}

// openSegment opens a segment that the manifest names.
func openSegment(fs vfs.FS, dir string, m disk.SegmentMeta) (*segment, error) {
	file, err := disk.OpenSegment(fs, dir, m)
	if err != nil {
		return nil, err
	}
	return newSegment(file, m.First, m.Last), nil
}

// deadBytes returns how much smaller a merge would make the segment. Tombstones do not count,
// because the merge may have to keep them. In a merged segment, the headers and the padding of the
// frames do not count either, because another merge would write them again. The number of frames is
// estimated: two frames in a row hold more than mergeFrameBytes. For a log segment, deadBytes
// subtracts the versions that the merge would add to the records.
func (s *segment) deadBytes() int64 {
	size := s.Size.Load() - disk.SegmentHeaderBytes
	if s.Kind == disk.MergedSegment {
		size -= (2*size/mergeFrameBytes + 1) * (disk.FrameHeaderBytes + disk.FrameAlign - 1)
	} else {
		size -= s.liveRecords.Load() * disk.VersionBytes
	}
	return max(0, size-s.liveBytes.Load()-s.tombstoneBytes.Load())
}

// cleanUpTo returns an index up to which tombstones hide no record of this segment. If all records
// are alive, that is the committed index, which the caller passes. Otherwise, tombstones hide
// nothing here if they are older than the first record, or than the merge that wrote the segment.
// The caller holds Store.log.mu.
func (s *segment) cleanUpTo(committed uint64) uint64 {
	if s.liveRecords.Load() == s.records.Load() {
		return committed
	}
	return max(s.first, s.mergedAt)
}

// leftOut reports whether merges and hints currently leave out the segment.
func (s *segment) leftOut() bool { return len(s.foundDamage()) > 0 }

// foundDamage includes a place that any reader has found unreadable.
func (s *segment) foundDamage() []Damage {
	if found := s.damage.Load(); found != nil && len(*found) > 0 {
		return *found
	}
	if d := s.wrongHint.Load(); d != nil {
		return []Damage{*d}
	}
	if d, found := s.Unreadable(); found {
		return []Damage{d}
	}
	return nil
}

// leaveOut handles an error from reading the segment. If the segment is damaged, merges and hints
// leave it out, and the file stays as it is (I7). Other errors are returned unchanged.
func (s *segment) leaveOut(err error) error {
	if !errors.Is(err, ErrCorrupt) {
		return err
	}
	s.noteDamage([]Damage{disk.DamageOf(s.Name, err)})
	return &leftOutError{err}
}

// noteDamage replaces the known damage. It leaves out unreadable places: the file remembers one
// itself, and only until the disk has recovered.
func (s *segment) noteDamage(found []Damage) {
	s.damage.Store(new(slices.DeleteFunc(slices.Clone(found), func(d Damage) bool { return errors.Is(d.Err(), vfs.ErrUnreadable) })))
}

// leftOutError says that a merge or a hint failed because of one segment, which is left out from
// now on. Work on other segments can continue.
type leftOutError struct{ err error }

func (e *leftOutError) Error() string { return e.err.Error() }
func (e *leftOutError) Unwrap() error { return e.err }

func isLeftOut(err error) bool {
	var out *leftOutError
	return errors.As(err, &out)
}

// acquire takes a reference. The caller must make sure that the segment is not closed meanwhile.
// For example, it holds Store.visible, and the segment is in the live set.
func (s *segment) acquire() { s.refs.Add(1) }

// acquireIfOpen takes a reference, unless the last owner has released the segment.
func (s *segment) acquireIfOpen() bool {
	for {
		refs := s.refs.Load()
		if refs <= 0 {
			return false
		}
		taken := s.refs.CompareAndSwap(refs, refs+1)
		if taken {
			return true
		}
	}
}

// release drops a reference.
func (s *segment) release(fs vfs.FS, dir string) {
	if s.refs.Add(-1) > 0 {
		return
	}
	s.Close()
	if s.retired.Load() {
		// If a file stays, the next Open removes it.
		_ = fs.Remove(s.Name)
		_ = fs.Remove(disk.HintName(dir, s.ID))
	}
}
