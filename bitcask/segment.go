package bitcask

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/wait"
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

// fileSet decides which files belong to the store. It owns the manifest, as it was last written,
// and the segments of saved checkpoints.
type fileSet struct {
	*config
	point   *sharedPoint
	health  *health
	syncer  *syncer
	log     *logIndex
	visible *liveData
	noteNow wait.Signal // for noteCommits

	mu       sync.Mutex
	manifest disk.Manifest
	// pinned holds the segments of saved checkpoints, by id. Whoever changes it holds mu and pins.
	pinned map[uint32]*segment
	// pins lets Stats read pinned while another goroutine holds mu across the syncs of the
	// manifest.
	pins sync.Mutex
	// beforeAdopt has the saved checkpoints while Adopt holds mu and the store still shows its old
	// contents. Otherwise it is nil.
	beforeAdopt atomic.Pointer[[]disk.Checkpoint]
}

// edit changes the manifest and writes it. Each edit also records the present state of the log: the
// last committed entry, the latest time, the last clear, and which entries are no longer needed as
// log.
func (f *fileSet) edit(change func(m *disk.Manifest)) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.editLocked(change)
}

func (f *fileSet) editLocked(change func(m *disk.Manifest)) error {
	if err := f.writeEdit(change); err != nil {
		return f.health.failWrite(err)
	}
	return nil
}

// writeEdit is editLocked without failWrite: the caller handles the error.
func (f *fileSet) writeEdit(change func(m *disk.Manifest)) error {
	m := f.manifest
	m.Segments = append([]disk.SegmentMeta(nil), m.Segments...)
	m.Checkpoints = append([]disk.Checkpoint(nil), m.Checkpoints...)
	// liveSegments waits until the entry that is being applied is visible. Load the commit point
	// only then. A merge may have dropped values because that entry replaces them. After a crash,
	// these values would be missing in the state before the entry.
	live := f.visible.liveSegments()
	m.Forgotten = f.log.forgotten.Load() // load this before the commit point: both can grow, and Forgotten must not exceed AppliedIndex
	point := f.point.Load()
	m.AppliedIndex, m.AppliedTerm, m.Cleared, m.Time = point.index, point.term, point.cleared, point.time
	if active := live[m.Active]; active != nil { // nil if a new active segment is not in the live set yet
		if active.ID == point.segment && active.synced.Load() < point.end {
			// If a power loss removed an entry that clears the store, but not Cleared, the values
			// from before the entry would be gone, and so would those that the entry sets.
			if err := f.syncer.syncSegment(active, point.end); err != nil {
				return err
			}
		}
		for i := range m.Segments {
			if m.Segments[i].ID == m.Active {
				m.Segments[i].Synced = active.synced.Load()
			}
		}
	}
	change(&m)
	if err := disk.WriteManifest(f.fs, f.path, &m); err != nil {
		return err
	}
	f.manifest = m
	return nil
}

// newSegmentID returns an unused id. The next edit records in the manifest that it is used.
func (f *fileSet) newSegmentID() (uint32, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	id := f.manifest.NextID
	if id == math.MaxUint32 {
		return 0, fmt.Errorf("bitcask: %s has used up the ids of its segments: nothing was applied; restore a backup into a new directory", f.path)
	}
	f.manifest.NextID++
	return id, nil
}

// beginSegment creates an empty segment with a new id. The caller adds it to the manifest.
func (f *fileSet) beginSegment(kind disk.SegmentKind) (*segment, error) {
	id, err := f.newSegmentID()
	if err != nil {
		return nil, err
	}
	return createSegment(f.fs, f.path, id, kind, f.storeID())
}

// setSegments replaces the live set with a changed copy.
func (v *liveData) setSegments(change func(set map[uint32]*segment)) {
	v.Lock()
	defer v.Unlock()
	set := maps.Clone(v.segments)
	change(set)
	v.segments = set
	v.publishLocked()
}

// liveSegments returns the current live set.
func (v *liveData) liveSegments() map[uint32]*segment {
	v.RLock()
	defer v.RUnlock()
	return v.segments
}
