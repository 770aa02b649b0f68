package engine

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"path/filepath"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
)

// Staging is a received and verified checkpoint, in a directory beside the live files.
type Staging struct {
	store      *Store
	dir        string
	checkpoint disk.Checkpoint
	segments   map[uint32]*segment
	hints      map[uint32]*disk.HintReader
}

// Receive reads the stream of a checkpoint up to its end, and checks every frame. As soon as the
// header has arrived, Receive calls accept with what the sender saved with the checkpoint. An error
// from accept ends Receive. The store stays as it is until Adopt.
func (s *Store) Receive(r io.Reader, accept func(info []byte) error) (*Staging, error) {
	if err := s.health.writable(); err != nil {
		return nil, err
	}
	id, err := s.files.newSegmentID()
	if err != nil {
		return nil, err
	}
	st := &Staging{
		store: s, dir: filepath.Join(s.path, fmt.Sprintf("%s%08d", disk.StagingPrefix, id)),
		segments: map[uint32]*segment{}, hints: map[uint32]*disk.HintReader{},
	}
	if err := s.fs.MkdirAll(st.dir); err != nil {
		return nil, fmt.Errorf("bitcask: make %s: %w", st.dir, err)
	}
	header, err := readStreamHeader(r)
	if err == nil {
		err = st.read(header, r, accept)
	}
	if err == nil {
		err = st.verify(header.HintBytes)
	}
	if err != nil {
		st.Abort()
		return nil, fmt.Errorf("bitcask: receive a checkpoint: %w", err)
	}
	return st, nil
}

func (st *Staging) read(header *streamHeader, r io.Reader, accept func(info []byte) error) (err error) {
	st.checkpoint = header.Checkpoint
	if err := accept(st.checkpoint.Info); err != nil {
		return err
	}
	for i := range st.checkpoint.Segments {
		m := &st.checkpoint.Segments[i]
		if m.ID, err = st.store.files.newSegmentID(); err != nil { // from here on the segment has an id of this store
			return err
		}
		if err := st.readFile(r, disk.SegmentName(st.dir, m.ID), m.Size); err != nil {
			return err
		}
		if n := header.HintBytes[i]; n > 0 {
			if err := st.readFile(r, disk.HintName(st.dir, m.ID), n); err != nil {
				return fmt.Errorf("the hint of a segment: %w", err)
			}
		}
	}
	if _, err := io.ReadFull(r, make([]byte, 1)); !errors.Is(err, io.EOF) {
		return errors.Join(errors.New("the stream does not end where it should"), err)
	}
	return nil
}

// receiveBytes is the size of one write to a received segment.
const receiveBytes = 256 << 10

// readFile writes the next size bytes of the stream to a file, and compares their CRC with the
// sender's.
func (st *Staging) readFile(r io.Reader, name string, size int64) (err error) {
	file, err := st.store.fs.Create(name)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	sum := crc32.New(disk.Castagnoli)
	buf, out := make([]byte, receiveBytes), disk.WriteOut{File: file} // one large sync would hold up others on this disk
	for at := int64(0); at < size; {
		p := buf[:min(size-at, receiveBytes)]
		if _, err := io.ReadFull(io.TeeReader(r, sum), p); err != nil {
			return fmt.Errorf("read a segment: %w", err)
		}
		if _, err := file.WriteAt(p, at); err != nil {
			return err
		}
		at += int64(len(p))
		if err := out.UpTo(at); err != nil {
			return err
		}
	}
	var sent [4]byte
	if _, err := io.ReadFull(r, sent[:]); err != nil {
		return fmt.Errorf("read the checksum of a segment: %w", err)
	}
	if want, got := binary.LittleEndian.Uint32(sent[:]), sum.Sum32(); got != want {
		return fmt.Errorf("a segment was sent with checksum %08x and arrived with %08x", want, got)
	}
	return file.Sync()
}

// verify checks every frame that arrived, and leaves each segment with a hint that is right.
func (st *Staging) verify(hintBytes []int64) error {
	for i, m := range st.checkpoint.Segments {
		if err := st.verifySegment(m, hintBytes[i] > 0); err != nil {
			return err
		}
	}
	return st.store.fs.SyncDir(st.dir)
}

func (st *Staging) verifySegment(m disk.SegmentMeta, hinted bool) error {
	s := st.store
	seg, err := openSegment(s.fs, st.dir, m)
	if err != nil {
		return err
	}
	st.segments[seg.ID] = seg
	if err := st.settleHint(seg, hinted); err != nil {
		return err
	}
	h, err := disk.OpenHint(s.fs, st.dir, seg.Segment)
	if err != nil {
		return err
	}
	st.hints[seg.ID] = h
	seg.hinted.Store(true)
	return nil
}

// settleHint reads all frames of a segment. A hint that came with it stays only if these frames
// confirm it: otherwise, a wrong hint could spread to every replica.
func (st *Staging) settleHint(seg *segment, hinted bool) error {
	s, limit := st.store, st.checkpoint.AppliedIndex
	withinLimit := func(f *disk.Frame) error {
		if f.Index > limit {
			return &CorruptError{File: seg.Name, Offset: f.Offset, Reason: fmt.Sprintf("entry %d lies beyond the checkpoint's index %d", f.Index, limit)}
		}
		return nil
	}
	if hinted && seg.Kind == disk.MergedSegment { // the first releases sent those of log segments too
		var sum disk.SegmentSum
		err := seg.Scan(func(f *disk.Frame, p *disk.Entry) error {
			sum.Add(p)
			return withinLimit(f)
		})
		if err != nil {
			return err
		}
		if err = disk.CheckHint(s.fs, st.dir, seg.Segment, &sum.HintSum, false); err == nil {
			return nil
		}
		s.logger.Warn("a received hint does not match its segment: making it anew; a hint is only a list of the segment's keys", "error", err)
	}
	return disk.WriteHint(s.fs, st.dir, seg.Segment, withinLimit)
}

// Info returns what the sender saved with the checkpoint.
func (st *Staging) Info() []byte { return st.checkpoint.Info }

// Abort deletes the staging. After a successful Adopt it does nothing.
func (st *Staging) Abort() {
	st.closeHints()
	for _, seg := range st.segments { // a failed Adopt may have moved their files out of the staging directory
		seg.retired.Store(st.store.health.poison.Load() == nil) // if the store is poisoned, the manifest may name the segment
		seg.release(st.store.fs, st.store.path)
	}
	st.segments = nil
	// Listing the directory needs a descriptor, so remove the large files by name. The next Open
	// removes whatever is left.
	for _, m := range st.checkpoint.Segments {
		_ = st.store.fs.Remove(disk.SegmentName(st.dir, m.ID))
		_ = st.store.fs.Remove(disk.HintName(st.dir, m.ID))
	}
	_ = disk.RemoveStaging(st.store.fs, st.dir)
}

func (st *Staging) closeHints() {
	for _, h := range st.hints {
		h.Close()
	}
	st.hints = nil
}
