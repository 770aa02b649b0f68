package engine

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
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
	if s.appender.outgrowsReserve() {
		s.merges.wake.Notify()
	}
	if errors.Is(err, ErrNoSpace) {
		err = s.appendInReserve(entries[s.log.lastLocked()-before:], sync, err)
	}
	s.appender.publishRunway()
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
	if a.hasInherited() {
		if err := a.sync(); err != nil {
			return err
		}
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
	a.unblock()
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
