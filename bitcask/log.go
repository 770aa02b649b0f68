package bitcask

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/internal/sys/buffer"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// Entry is one entry of the log. The caller (Raft) chooses Index and Term. Each index is one higher
// than the previous one.
type Entry struct {
	Index, Term uint64
	Kind        Kind
	Data        []byte // an encoded Batch for KindData
	Ext         []byte // opaque, stored with Data
}

// Kind is the kind of a log entry. KindData carries an encoded Batch. The engine stores entries of
// the other kinds, up to MaxKind, and does nothing else with them.
type Kind = disk.Kind

const (
	// KindData is an entry whose Data is an encoded Batch.
	KindData = disk.KindData
	// MaxKind is the largest kind that a caller may use.
	MaxKind = disk.MaxKind
)

// Check returns an error for an entry that every store would refuse, because it is too large or
// malformed.
func (e *Entry) Check() error {
	if e.Kind > MaxKind || len(e.Data)+len(e.Ext) > disk.MaxFrameBytes {
		return fmt.Errorf("%w: entry %d of kind %d has %d bytes", ErrTooLarge, e.Index, e.Kind, len(e.Data)+len(e.Ext))
	}
	if e.Kind != KindData {
		return nil
	}
	if err := disk.EachRecord(e.Data, func(int, disk.Record) {}); err != nil {
		return fmt.Errorf("entry %d: %w", e.Index, err)
	}
	return nil
}

// appender owns the end of the log: the active segment, and the frames on their way into it. It
// knows neither the manifest nor the index of the log. Store tells those what the appender has done.
//
// The caller of each method holds mu, or has the store to itself. So there is one writer at a time.
// Sync and the leader of a group (write_group.go) unlock mu before they sync. Append need not,
// because Raft appends from one goroutine only.
type appender struct {
	*config
	point    *sharedPoint
	health   *health
	syncer   *syncer
	space    *space
	reserves *reserves
	syncNow  wait.Signal // wakes writeBehind

	mu        sync.Mutex
	active    *segment
	crc       uint32 // CRC of the last frame in the file; the CRC of the next frame depends on it
	allocated int64  // the active file's length
	sealAt    int64  // size at which the active segment is sealed; see watchSpace
	window    window
	// The size of the active segment when syncSoon last asked for a sync, and when watchSpace last
	// checked the occupancy.
	asked, watched int64
	reservedTo     int64 // the size of the active segment at which growReserves looks again

	// The run: the entries that were added since beginRun.
	run     []*pendingEntry
	written int                    // so many of them are in the file
	buf     []byte                 // the frames of the others
	runCRC  uint32                 // CRC of the last frame, in buf or in the file
	room    [maxIdle]*pendingEntry // saves the allocation of run
}

// preallocateBytes is how much space is allocated in one step. A write inside the allocated part
// does not change the file's size, which makes fdatasync cheaper (measured: 0.20 ms instead of 0.24
// ms). The step is small enough that a new store takes little disk space.
const preallocateBytes = 16 * mib

// maxWriteBytes limits how many bytes of frames are collected for one write. A larger frame is
// written alone.
const maxWriteBytes = 4 * mib

// Append writes entries to the log and returns when they are durable. They stay invisible until
// Commit. The first index must follow the last one in the log, or the applied one if the log is
// empty. Don't change the Data of an entry until it is committed, because the store does not copy
// Data. After an error, all the entries can be appended again. After ErrIncomplete, first call
// TruncateAfter to remove those that are in the log already.
func (s *Store) Append(entries []Entry) error { return s.appendEntries(entries, true) }

// AppendUnsynced is Append without the sync. Until a later Sync has returned, a power cut can
// remove the entries, and the caller must not Commit them.
func (s *Store) AppendUnsynced(entries []Entry) error { return s.appendEntries(entries, false) }

func (s *Store) appendEntries(entries []Entry, sync bool) error {
	if !s.opts.Replicated {
		return fmt.Errorf("bitcask: Append needs Options.Replicated")
	}
	s.appender.mu.Lock()
	defer s.appender.mu.Unlock()
	before := s.log.lastLocked()
	err := s.reserves.roomForWrites()
	if err == nil {
		err = s.appendLocked(entries, sync)
	}
	s.merges.makeRoomAfter(err)
	if errors.Is(err, ErrNoSpace) {
		err = s.appendInReserve(entries[s.log.lastLocked()-before:], sync, err)
	}
	if after := s.log.lastLocked(); err != nil && after != before {
		return fmt.Errorf("%w: of entries %d to %d, only those up to %d are in the log: %w", ErrIncomplete, entries[0].Index, entries[len(entries)-1].Index, after, err)
	}
	return err
}

// appendLocked writes entries without asking roomForWrites. The caller holds appender.mu.
func (s *Store) appendLocked(entries []Entry, sync bool) error {
	if err := s.log.checkSequence(entries); err != nil {
		return err
	}
	if s.files.unconfirmed.Load() {
		if err := s.files.confirmManifest(); err != nil {
			return err
		}
	}
	a := &s.appender
	if err := a.syncInherited(); err != nil {
		return err
	}
	a.beginRun()
	for i := range entries {
		e := &entries[i]
		if e.Kind > MaxKind || len(e.Data)+len(e.Ext) > disk.MaxFrameBytes {
			err := fmt.Errorf("%w: entry %d of kind %d has %d bytes", ErrTooLarge, e.Index, e.Kind, len(e.Data)+len(e.Ext))
			return s.keepWritten(sync, err)
		}
		need := disk.FrameBytes(len(e.Data) + len(e.Ext))
		switch {
		case a.mustRotate(need):
			if err := s.flush(sync); err != nil {
				return err
			}
			if err := s.rotate(); err != nil {
				return err
			}
			a.beginRun()
		case a.mustWrite(need): // one sync will cover all writes
			if err := a.writeFrames(); err != nil {
				return s.keepWritten(sync, err)
			}
		}
		if err := a.add(e, need, s.committer.newEntry()); err != nil {
			return s.keepWritten(sync, err)
		}
	}
	if err := s.flush(sync); err != nil {
		return err
	}
	a.freeLargeBuffer()
	return nil
}

// flush writes the rest of the appender's run, syncs if sync is true, and adds the run to the log.
func (s *Store) flush(sync bool) error {
	a := &s.appender
	if !a.hasRun() {
		return nil
	}
	if err := a.writeFrames(); err != nil {
		return s.keepWritten(sync, err)
	}
	if sync {
		if err := a.sync(); err != nil {
			return err
		}
	}
	s.log.enter(a.writtenEntries(), &s.committer)
	a.syncSoon()
	a.watchSpace()
	s.reserves.resumeWrites()
	return nil
}

// keepWritten adds the entries to the log that an append had written before it failed, because the
// next frame will follow them. It returns the cause of the failure.
func (s *Store) keepWritten(sync bool, cause error) error {
	written := s.appender.writtenEntries()
	if len(written) == 0 {
		return cause
	}
	if sync {
		if err := s.appender.sync(); err != nil {
			return err
		}
	}
	s.log.enter(written, &s.committer)
	return cause
}

// beginRun forgets the last run, and the frames of it that were not written.
func (a *appender) beginRun() {
	a.run = a.room[:0]
	a.written = 0
	a.buf = a.buf[:0]
	a.runCRC = a.crc
}

func (a *appender) hasRun() bool { return len(a.run) > 0 }

// writtenEntries returns the entries of the run that are in the file. The result is valid until the
// next beginRun.
func (a *appender) writtenEntries() []*pendingEntry { return a.run[:a.written] }

// nextOffset returns where the next frame of the run begins.
func (a *appender) nextOffset() int64 { return a.active.Size.Load() + int64(len(a.buf)) }

// mustRotate reports whether a frame of the given size belongs into a new segment.
func (a *appender) mustRotate(need int64) bool {
	at := a.nextOffset()
	return at+need > a.sealAt && !a.sealsLater(at+need) && at > disk.SegmentHeaderBytes
}

// mustWrite reports whether buf must be written before it takes a frame of the given size.
func (a *appender) mustWrite(need int64) bool {
	return len(a.buf) > 0 && int64(len(a.buf))+need > maxWriteBytes
}

// add puts an entry, whose frame has need bytes, at the end of the run. It describes the entry in p.
func (a *appender) add(e *Entry, need int64, p *pendingEntry) error {
	at := a.nextOffset()
	p.segment = a.active
	if err := p.Parse(at, e.Index, e.Term, e.Kind, e.Data); err != nil {
		return fmt.Errorf("append entry %d: %w", e.Index, err)
	}
	h := disk.FrameHeader{Index: e.Index, Term: e.Term, Kind: e.Kind, Count: p.Count, Applied: a.point.Load().index, Synced: uint64(a.active.synced.Load())}
	a.buf = disk.AppendFrame(buffer.Grow(a.buf, int(need)), &h, a.active.Seed, at, a.runCRC, e.Data, e.Ext)
	p.Prev, p.End = a.runCRC, at+need
	a.runCRC = h.CRC
	a.run = append(a.run, p)
	return nil
}

// freeLargeBuffer frees the memory that a large value has needed.
func (a *appender) freeLargeBuffer() {
	if cap(a.buf) > maxWriteBytes {
		a.buf = nil
	}
}

// writeFrames writes the frames in buf. If that fails, the segment ends where it did before.
func (a *appender) writeFrames() error {
	start := a.active.Size.Load()
	end := start + int64(len(a.buf))
	if err := a.allocate(end); err != nil {
		return err
	}
	if err := a.writeActive(start); err != nil {
		err = a.undoWrite(start, fmt.Errorf("write segment %d at %d: %w", a.active.ID, start, err))
		if !errors.Is(err, ErrNoSpace) {
			return err
		}
		// The failed write may have put whole frames into the file, although os.File reports no bytes
		// then. undoWrite has cut them off, but only a sync makes sure that a power loss cannot bring
		// them back.
		return cmp.Or(a.syncer.syncSegment(a.active, math.MaxInt64), err)
	}
	a.active.Size.Store(end)
	a.crc = a.runCRC
	a.written = len(a.run)
	a.buf = a.buf[:0]
	return nil
}

// allocate allocates space in the active file up to the offset end, and some more for later writes.
func (a *appender) allocate(end int64) error {
	if end <= a.allocated {
		return nil
	}
	want := max(end, min(a.allocated+preallocateBytes, a.space.segmentBytes.Load()))
	err := a.active.File.Preallocate(want)
	if disk.IsNoSpace(err) && want > end {
		want = end // there is no room for more, but perhaps for this write
		err = a.active.File.Preallocate(want)
	}
	if err != nil {
		return a.undoWrite(a.allocated, fmt.Errorf("allocate %d bytes for segment %d: %w", want, a.active.ID, err))
	}
	a.allocated = want
	return nil
}

// undoWrite cuts off what a failed write has left, because the next frame must follow the last good
// one.
func (a *appender) undoWrite(end int64, cause error) error {
	a.buf = a.buf[:0]
	if err := a.cut(end); err != nil {
		// Poison the store: after a restart, it would not find frames that follow the partial one.
		return a.health.failWrite(&disk.SyncError{Err: fmt.Errorf("%w; the partial write could not be removed either: %w", cause, err)})
	}
	a.allocated = end
	return a.health.failWrite(cause)
}

// slowSync is the time from which on a sync is slow.
const slowSync = 100 * time.Millisecond

// sealsLater reports whether the active segment should grow to a size although it is full. A
// rotation needs five syncs, and on a throttled disk these would hold up the renewals of a
// cluster's locks. So the segment may grow by half of SegmentBytes, in the hope that the disk
// recovers meanwhile.
func (a *appender) sealsLater(size int64) bool {
	return a.opts.Replicated && time.Duration(a.syncer.times.last.Load()) >= slowSync && size <= min(a.sealAt+a.opts.SegmentBytes/2, maxSegmentBytes)
}

// seal begins a new active segment, unless the present one is empty or is not in the map old.
func (s *Store) seal(old map[uint32]*segment) error {
	s.appender.mu.Lock()
	defer s.appender.mu.Unlock()
	if err := s.health.writable(); err != nil {
		return err
	}
	if !s.appender.writesToOneOf(old) || s.appender.isEmpty() {
		return nil
	}
	return s.rotate()
}

// rotate seals the active segment and begins the next. The old segment and its name are durable
// before the new one receives a byte, so what survives a crash is a prefix of the log (I2).
func (s *Store) rotate() error {
	sealed, err := s.appender.seal()
	if err != nil {
		return err
	}
	next, err := s.goOnAfter(sealed, nil)
	if err != nil {
		return err
	}
	s.appender.begin(next)
	s.merges.wake.Notify()
	return nil
}

// isEmpty reports whether the active segment has no frame.
func (a *appender) isEmpty() bool { return a.active.Size.Load() == disk.SegmentHeaderBytes }

// writesToOneOf reports whether the active segment is in a set.
func (a *appender) writesToOneOf(set map[uint32]*segment) bool { return set[a.active.ID] == a.active }

// seal makes the active segment durable at its final length. It returns what the manifest must say
// about the segment. Until begin is called, the segment can still grow.
func (a *appender) seal() (disk.SegmentMeta, error) {
	a.allocated = a.active.Size.Load() // set this first: Truncate can shorten the file and still return an error
	if err := a.cut(a.allocated); err != nil {
		return disk.SegmentMeta{}, a.health.failWrite(fmt.Errorf("seal segment %d: %w", a.active.ID, err))
	}
	if err := a.syncer.syncSegment(a.active, math.MaxInt64); err != nil { // MaxInt64 forces a sync, which makes the truncation durable
		return disk.SegmentMeta{}, err
	}
	return describe(a.active), nil
}

// freeUnused frees the allocated space after the last frame, if it can. The caller then begins
// another segment.
func (a *appender) freeUnused() { _ = a.active.File.Truncate(a.active.Size.Load()) }

// goOnAfter creates the next active segment. The same edit of the manifest names the new segment,
// records where the sealed one ends, and drops the segments in the map gone.
func (s *Store) goOnAfter(sealed disk.SegmentMeta, gone map[uint32]*segment) (next *segment, err error) {
	next, err = s.files.beginSegment(disk.LogSegment)
	if err != nil {
		return nil, s.health.failWrite(err)
	}
	err = s.files.edit(func(m *disk.Manifest) {
		for i := range m.Segments {
			if m.Segments[i].ID == sealed.ID {
				m.Segments[i] = sealed
			}
		}
		m.Segments = slices.DeleteFunc(m.Segments, func(sm disk.SegmentMeta) bool { return gone[sm.ID] != nil })
		m.Segments = append(m.Segments, disk.SegmentMeta{ID: next.ID, UID: next.UID, Kind: disk.LogSegment, Synced: disk.SegmentHeaderBytes})
		m.Active = next.ID
	})
	if err != nil {
		next.retired.Store(s.health.poison.Load() == nil) // keep the file if the store is poisoned, because the manifest may name it
		next.release(s.fs, s.path)
		return nil, err
	}
	next.MapBytes = s.opts.SegmentBytes
	s.visible.setSegments(func(set map[uint32]*segment) {
		maps.DeleteFunc(set, func(id uint32, _ *segment) bool { return gone[id] != nil })
		set[next.ID] = next
	})
	return next, nil
}

// begin makes a segment the active one.
func (a *appender) begin(seg *segment) {
	if old := a.active; old != nil {
		old.active.Store(false)
	}
	a.window.close()
	a.window.failed = false
	seg.active.Store(true)
	a.active, a.crc, a.allocated = seg, seg.Seed, disk.SegmentHeaderBytes
	a.asked, a.watched, a.reservedTo = 0, 0, 0
}

// resume makes a segment that Open has read the active one. crc is that of its last frame, and
// fileBytes the length of its file.
func (a *appender) resume(seg *segment, crc uint32, fileBytes int64) {
	a.begin(seg)
	a.crc = crc
	a.allocated = fileBytes
	a.watched = seg.Size.Load()
}

// describe returns what the manifest says about a sealed segment.
func describe(seg *segment) disk.SegmentMeta {
	return disk.SegmentMeta{ID: seg.ID, UID: seg.UID, Kind: seg.Kind, Size: seg.Size.Load(), First: seg.first, Last: seg.last}
}

// FirstIndex returns the index of the first entry in the log, 0 if the log is empty.
func (s *Store) FirstIndex() uint64 {
	s.log.mu.RLock()
	defer s.log.mu.RUnlock()
	return s.log.first
}

// LastIndex returns the index of the last entry in the log, 0 if the log is empty.
func (s *Store) LastIndex() uint64 {
	s.log.mu.RLock()
	defer s.log.mu.RUnlock()
	if s.log.first == 0 {
		return 0
	}
	return s.log.lastLocked()
}

// Uncommitted counts the entries at the end of the log that are not known to be committed, up to
// the last one that changes a key. A log may end for good in entries without changes, such as
// Raft's barrier, which the store is never told to commit.
func (s *Store) Uncommitted() uint64 {
	s.committer.queue.Lock()
	defer s.committer.queue.Unlock()
	n := len(s.committer.pending)
	for n > 0 && len(s.committer.pending[n-1].Records) == 0 {
		n--
	}
	committed, _ := s.Applied()
	return max(uint64(n), max(s.committer.unloaded, committed)-committed)
}

// LogGeneration changes whenever the newest entries are dropped, or the whole log is replaced. A
// cache of entries is valid for one generation.
func (s *Store) LogGeneration() uint64 { return s.log.generation.Load() }

// Entry reads an entry of the log. It returns ErrNoEntry if the log does not have it.
func (s *Store) Entry(index uint64) (Entry, error) {
	if s.health.closed.Load() {
		return Entry{}, ErrClosed
	}
	seg, at, end, err := s.log.locate(index)
	if err != nil {
		return Entry{}, err
	}
	defer seg.release(s.fs, s.path)
	offset := int64(at.Offset) * disk.FrameAlign
	r := disk.NewFrameReader(seg, seg.Name, seg.Seed, end)
	r.Offset, r.CRC = offset, at.Prev
	r.Buf = make([]byte, 0, end-offset)
	f, err := r.Next()
	if err != nil {
		return Entry{}, fmt.Errorf("read log entry %d: %w", index, err)
	}
	if f.Index != index {
		return Entry{}, &CorruptError{File: seg.Name, Offset: offset, Reason: fmt.Sprintf("it holds entry %d, not %d", f.Index, index)}
	}
	return Entry{Index: f.Index, Term: f.Term, Kind: f.Kind, Data: f.Data, Ext: f.Ext}, nil
}

// ForgetBefore declares that entries below the given index are no longer needed as log. Merges may
// now rewrite their segments, but they keep live records. It does nothing in a store that is not
// replicated.
func (s *Store) ForgetBefore(index uint64) {
	if !s.opts.Replicated {
		return
	}
	s.log.mu.Lock()
	if index > 0 {
		s.log.forgetLocked(index - 1)
	}
	s.log.mu.Unlock()
	s.merges.wake.Notify()
}

// SkipTo makes the log continue after the given index. The log must be empty. The next entry begins
// a new segment, because recovery and hints rely on segments without gaps.
func (s *Store) SkipTo(index uint64) error {
	s.appender.mu.Lock()
	defer s.appender.mu.Unlock()
	if err := s.health.writable(); err != nil {
		return err
	}
	point := s.committer.point.Load()
	if first := s.FirstIndex(); first != 0 || index < point.index {
		return fmt.Errorf("bitcask: skip to entry %d: the log begins at %d, and %d is applied", index, first, point.index)
	}
	if !s.appender.isEmpty() {
		if err := s.rotate(); err != nil {
			return fmt.Errorf("bitcask: skip to entry %d: %w", index, err)
		}
	}
	s.committer.mu.Lock()
	defer s.committer.mu.Unlock()
	s.files.mu.Lock() // until the log has skipped the entries, because another edit would undo this one
	defer s.files.mu.Unlock()
	if err := s.files.editLocked(func(m *disk.Manifest) { m.AppliedIndex, m.Forgotten = index, index }); err != nil {
		return fmt.Errorf("bitcask: skip to entry %d: %w", index, err)
	}
	point.index = index
	s.committer.point.Store(point)
	s.log.mu.Lock()
	defer s.log.mu.Unlock()
	s.log.last = index
	s.log.forgotten.Store(index)
	return nil
}
