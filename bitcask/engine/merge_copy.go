package engine

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/bitcask/internal/keydir"
)

// merger copies the live records of some segments into one new segment.
type merger struct {
	store  *Store
	ctx    context.Context
	inputs []*segment
	isIn   map[uint32]bool // by id
	// Tombstones with an index up to oldestElse hide no record in segments outside the merge. Later
	// ones may still be needed.
	oldestElse uint64
	began      uint64 // the index that was committed when the merge began

	out    *segment
	hint   *disk.HintWriter
	moves  [][]move // of the copied values, in pieces of movesInPiece, so that none is copied to grow
	crc    uint32
	frame  []byte // the records of the frame that is being filled
	count  uint32
	buf    []byte // the encoded frame
	writes disk.WriteOut
	budget pace
}

// move says where a record was copied to. It has no key, because the keys of a segment may take as
// much memory as the whole keydir.
type move struct {
	hash             uint64 // of the key
	fromSegment      uint32
	fromOffset       uint32
	toOffset, toSize uint32
}

const (
	mergeFrameBytes = 256 << 10
	movesInPiece    = 1024
	// moveCostBytes is the cost of updating one key in the keydir, as the number of bytes that
	// could be read in the same time.
	moveCostBytes = 128
)

// mergeSegments replaces the inputs with one segment that has their live records. The order of the
// steps matters: sync the output, its hint, the directory and the log; write the manifest; update
// the keydir. The log must be synced, because the merge drops records whose newer values may be
// there. The inputs are removed when nobody reads them any more. After an error, they stay (I7).
func (m *merges) mergeSegments(ctx context.Context, inputs []*segment) (err error) {
	s := m.store
	ctx, release := m.lock.hold(ctx)
	defer release()
	job := &merger{store: s, ctx: ctx, inputs: inputs, isIn: map[uint32]bool{}, oldestElse: math.MaxUint64}
	job.began, _ = s.Applied()
	job.budget = newPace(m.rate)
	set := s.visible.liveSegments()
	for _, seg := range inputs {
		if set[seg.ID] != seg {
			return nil // Adopt or another merge has replaced the inputs
		}
		if seg.active.Load() {
			return fmt.Errorf("merge: segment %d is the active one", seg.ID)
		}
		job.isIn[seg.ID] = true
	}
	s.log.mu.RLock()
	for _, seg := range set {
		if !job.isIn[seg.ID] && !seg.active.Load() { // everything in the active segment is newer
			job.oldestElse = min(job.oldestElse, max(1, seg.cleanUpTo(job.began)))
		}
	}
	s.log.mu.RUnlock()
	if err := job.copyLive(); err != nil {
		job.abort()
		if errors.Is(err, errAdopting) {
			return nil
		}
		return s.health.failWrite(fmt.Errorf("merge: %w", err))
	}
	if err := job.install(); err != nil {
		return fmt.Errorf("merge: %w", err)
	}
	m.count.Add(1)
	return nil
}

func (m *merger) copyLive() error {
	for _, seg := range m.inputs {
		if err := m.copySegment(seg); err != nil {
			return seg.leaveOut(err)
		}
	}
	if m.out != nil { // nil if the inputs held nothing alive
		if err := m.finishOutput(); err != nil {
			return err
		}
	}
	return m.store.Sync()
}

func (m *merger) finishOutput() error {
	if err := m.flushFrame(); err != nil {
		return err
	}
	size := m.out.Size.Load()
	if err := m.out.File.Sync(); err != nil {
		return &disk.SyncError{Err: fmt.Errorf("sync segment %d: %w", m.out.ID, err)}
	}
	hint := m.hint
	m.hint = nil // Finish closes the hint in any case, and abort must not close it again
	if err := hint.Finish(size); err != nil {
		return err
	}
	m.out.hinted.Store(true)
	if err := disk.SyncDir(m.store.fs, m.store.path); err != nil {
		return fmt.Errorf("finish segment %d: %w", m.out.ID, err)
	}
	m.store.merges.writtenBytes.Add(size)
	return nil
}

func (m *merger) copySegment(seg *segment) error {
	return m.store.scanAndProve(seg, func(f *disk.Frame, p *disk.Entry) error {
		for i := range p.Records {
			if err := m.copyRecord(seg, f, &p.Records[i]); err != nil {
				return err
			}
		}
		return m.budget.spend(m.ctx, f.Size())
	})
}

// copyRecord keeps a record if the keydir points to it, and a tombstone if it may still hide an
// older record. Expired records stay until an ordinary delete removes their keys.
func (m *merger) copyRecord(seg *segment, f *disk.Frame, r *disk.Change) error {
	keys := m.store.visible.keys
	switch {
	case r.Flags&disk.FlagClear != 0:
		return nil // the manifest has the last clear
	case r.Flags&disk.FlagDelete == 0:
		if !keys.Holds(r.Key, seg.ID, r.Offset) {
			return nil
		}
		return m.add(seg, r, f.Value(r))
	case r.Version < m.store.committer.point.Load().cleared || r.Version <= m.oldestElse:
		return nil // there is nothing left that it could hide
	}
	if it, exists := keys.Get(r.Key); exists && it.Version > r.Version {
		return nil // the newer record hides everything that this one would
	}
	return m.add(seg, r, nil)
}

// add puts a record into the frame that is being filled.
func (m *merger) add(from *segment, r *disk.Change, value []byte) error {
	if m.out == nil {
		if err := m.begin(); err != nil {
			return err
		}
	}
	if m.count > 0 && len(m.frame)+len(value) > mergeFrameBytes {
		if err := m.flushFrame(); err != nil {
			return err
		}
	}
	flags := disk.FlagVersion | r.Flags&(disk.FlagDelete|disk.FlagsOfKind)
	if r.ExpireAt != 0 {
		flags |= disk.FlagExpiry
	}
	before := len(m.frame)
	m.frame = disk.AppendRecord(m.frame, flags, r.Key, value, r.ExpireAt, r.Version)
	m.count++
	k := *r
	k.Offset, k.Size = uint32(m.out.Size.Load()+int64(disk.FrameHeaderBytes+before)), uint32(len(m.frame)-before)
	if m.out.first == 0 || r.Version < m.out.first {
		m.out.first = r.Version
	}
	m.out.last = max(m.out.last, r.Version)
	if r.Flags&disk.FlagDelete != 0 {
		m.out.tombstoneBytes.Add(int64(k.Size))
	} else {
		m.out.records.Add(1)
		m.note(move{m.store.visible.keys.Hash(r.Key), from.ID, r.Offset, k.Offset, k.Size})
	}
	return m.hint.AddKey(&k)
}

func (m *merger) note(mv move) {
	last := len(m.moves) - 1
	if last < 0 || len(m.moves[last]) == movesInPiece {
		m.moves = append(m.moves, make([]move, 0, movesInPiece))
		last++
	}
	m.moves[last] = append(m.moves[last], mv)
}

func (m *merger) begin() error {
	s := m.store
	out, err := s.files.beginSegment(disk.MergedSegment)
	if err != nil {
		return err
	}
	out.retired.Store(true) // so that its release removes the file, unless install succeeds
	out.mergedAt = m.began
	m.out, m.crc, m.writes = out, out.Seed, disk.WriteOut{File: out.File}
	m.hint, err = disk.NewHintWriter(s.fs, s.path, out.Segment)
	return err
}

func (m *merger) flushFrame() error {
	if m.count == 0 {
		return nil
	}
	at := m.out.Size.Load()
	h := disk.FrameHeader{Kind: disk.KindMerged, Count: m.count, Index: m.out.last, Synced: disk.SegmentHeaderBytes}
	m.buf = disk.AppendFrame(m.buf[:0], &h, m.out.Seed, at, m.crc, m.frame, nil)
	if _, err := m.out.File.WriteAt(m.buf, at); err != nil {
		return fmt.Errorf("write segment %d: %w", m.out.ID, err)
	}
	m.out.Size.Store(at + int64(len(m.buf)))
	m.crc, m.frame, m.count = h.CRC, m.frame[:0], 0
	if err := m.writes.UpTo(m.out.Size.Load()); err != nil {
		return fmt.Errorf("write segment %d: %w", m.out.ID, err)
	}
	return nil
}

// install replaces the inputs with the output in the manifest, the keydir and the live set.
func (m *merger) install() error {
	s := m.store
	err := s.files.edit(func(ed *disk.Manifest) {
		ed.Segments = slices.DeleteFunc(ed.Segments, func(sm disk.SegmentMeta) bool { return m.isIn[sm.ID] })
		if m.out != nil {
			ed.Segments = append(ed.Segments, describe(m.out))
		}
	})
	if err != nil {
		if m.out != nil {
			m.out.retired.Store(s.health.poison.Load() == nil) // if the store is poisoned, the manifest may name the output
		}
		m.abort()
		return err
	}
	rate := s.merges.rate() // keep the present rate: it would fall now, because the inputs no longer count as debt
	m.budget.rate = func() float64 { return rate }
	for _, seg := range m.inputs {
		seg.installing.Store(true)
	}
	if m.out != nil {
		m.out.installing.Store(true)
		defer m.out.installing.Store(false)
		m.out.retired.Store(false)
		s.visible.setSegments(func(set map[uint32]*segment) { set[m.out.ID] = m.out })
		if m.out.last < s.committer.point.Load().cleared {
			m.out.tombstoneBytes.Store(0) // the store was cleared during the merge
		}
		m.moveKeys()
	}
	s.visible.setSegments(func(set map[uint32]*segment) {
		for id := range m.isIn {
			delete(set, id)
		}
	})
	s.files.retire(m.inputs)
	return nil
}

// moveKeys makes the keydir point to the copies. If a key was written meanwhile, it keeps its newer
// record, and the copy is dead.
func (m *merger) moveKeys() {
	for _, piece := range m.moves {
		for _, mv := range piece {
			to := keydir.Position{Segment: m.out.ID, Offset: mv.toOffset, Size: mv.toSize}
			moved := m.store.visible.keys.Move(mv.hash, mv.fromSegment, mv.fromOffset, to)
			if moved {
				m.out.addLive(int64(to.Size))
			}
			_ = m.budget.spend(m.ctx, moveCostBytes) // if the context has ended, finish without waiting
		}
	}
}

// abort removes an output that the manifest does not name.
func (m *merger) abort() {
	if m.hint != nil {
		m.hint.Abort()
		m.hint = nil
	}
	if m.out != nil {
		m.out.release(m.store.fs, m.store.path)
		m.out = nil
	}
}
