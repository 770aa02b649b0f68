package engine

import (
	"context"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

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
	// unconfirmed is set if the disk was too full for confirmManifest during Open.
	unconfirmed atomic.Bool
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

func (f *fileSet) storeID() disk.UID {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.manifest.StoreID
}

// retire drops the live set's references to segments that the manifest no longer lists as live.
// Saved checkpoints may still name them.
func (f *fileSet) retire(segments []*segment) {
	f.visible.readers.wait() // a get that began earlier may still read from one of the segments
	f.mu.Lock()
	for _, seg := range segments {
		if f.pinned[seg.ID] != seg {
			seg.retired.Store(f.health.poison.Load() == nil) // if the store is poisoned, the manifest may still name the segment
		}
	}
	f.mu.Unlock()
	f.releaseEach(segments)
}

// releaseEach drops references. Call it without a lock that writers need: removing a file of some
// hundred megabytes takes tens of milliseconds.
func (f *fileSet) releaseEach(segments []*segment) {
	for _, seg := range segments {
		seg.release(f.fs, f.path)
	}
}

// Each frame records how far the log was committed when the frame was written. So no frame says
// that the newest entries are committed, and a backup, digest or dump of a store's files would miss
// the last acknowledged writes. Therefore a replicated store that has been idle for a moment
// records in the manifest how far the log is committed.

const (
	// restsAfter is how long a store must be idle before it writes the manifest. Two syncs are
	// added, because a busy store may take that long from one commit to the next.
	restsAfter = 200 * time.Millisecond
	// noteRetry is the pause after a failed attempt to write the manifest.
	noteRetry = 5 * time.Second
)

// noteCommits calls noteCommit when the store has been idle for restsAfter. It runs until Close,
// which writes the manifest itself.
func (f *fileSet) noteCommits(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-f.noteNow:
		}
		for before := uint64(0); ; {
			index := f.point.Load().index
			if index == before {
				break
			}
			before = index
			if !wait.For(ctx, restsAfter+2*f.syncer.syncTime()) {
				return
			}
		}
		if err := f.noteCommit(); err != nil {
			f.logger.Warn("cannot record in the manifest how far the log is committed: a backup of the files may lack the last write", "dir", f.path, "error", err)
			if !wait.For(ctx, noteRetry) {
				return
			}
			f.noteNow.Notify()
		}
	}
}

// noteCommit records in the manifest how far the log is committed.
func (f *fileSet) noteCommit() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.point.Load().index == f.manifest.AppliedIndex || f.health.poison.Load() != nil {
		return nil
	}
	err := f.writeEdit(func(*disk.Manifest) {})
	if disk.IsNoSpace(err) {
		return err // without failWrite: no write was refused, so the store need not make room
	}
	if err != nil {
		return f.health.failWrite(err)
	}
	return nil
}
