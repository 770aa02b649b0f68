package disk

import (
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// This file decides whether a hint was made from the segment that lies beside it.
//
// For a merged segment the uid tells, because one merge draws it and writes the whole file. But if
// a store is copied, both copies append to the active segment. Their segments then have the same
// uid and different entries, perhaps of the same size. What differs is the CRC of the last frame,
// which continues those of all earlier frames.

// ErrForeignHint says that a hint is intact, but describes other contents than its segment has.
var ErrForeignHint = errors.New("it belongs to another file")

// frameMark identifies the last frame of a log segment. It is zero in the hint of a merged segment,
// and in hints that releases up to 0.12 wrote.
type frameMark struct {
	offset int64
	crc    uint32
}

// checkOrigin returns ErrForeignHint if the hint was not made from seg. The caller has compared the
// uid and the size. Normally checkOrigin reads one frame header. Without a mark, it reads the hint
// and the last frame. It reads the whole segment only if these checks fail, because the reason may
// be damage, and a damaged segment needs its hint.
func (r *HintReader) checkOrigin(seg *Segment) error {
	switch {
	case seg.Kind == MergedSegment:
		return nil
	case r.last != frameMark{}:
		if r.findsMark(seg) {
			return nil
		}
	case r.Places > 0:
		if last, ok := r.matchesLastFrame(seg); ok {
			r.found = last
			return nil
		}
	}
	return r.compareFrames(seg)
}

// findsMark reports whether the segment ends with the frame that the hint's header names.
func (r *HintReader) findsMark(seg *Segment) bool {
	b := make([]byte, FrameHeaderBytes)
	if r.last.offset < SegmentHeaderBytes || r.last.offset > seg.Size.Load()-FrameHeaderBytes {
		return false
	}
	if _, err := seg.ReadAt(b, r.last.offset); err != nil {
		return false
	}
	h, err := ParseFrameHeader(b, seg.Seed, r.last.offset)
	return err == nil && h.CRC == r.last.crc && r.endsWith(&Frame{FrameHeader: h, Offset: r.last.offset})
}

// endsWith reports whether f has the index, the term and the end of the hint's last frame. The
// chain of CRCs does not depend on these: they precede their own CRC, which cancels them.
func (r *HintReader) endsWith(f *Frame) bool {
	return f.Index == r.lastIndex() && f.Term == r.LastTerm && f.End() == r.segmentSize
}

func (r *HintReader) lastIndex() uint64 { return r.FirstPlace + r.Places - 1 }

// matchesLastFrame checks a hint without a mark. Its last place has the CRC of the frame before. If
// the last frame continues that CRC, all earlier frames are the right ones, and only the last one
// needs to be compared with the hint.
func (r *HintReader) matchesLastFrame(seg *Segment) (_ frameMark, ok bool) {
	listed, err := r.framesFrom(r.lastIndex())
	if err != nil {
		return frameMark{}, false
	}
	frames := NewFrameReader(seg, seg.Name, seg.Seed, seg.Size.Load())
	frames.Offset, frames.CRC = listed[0].offset(), listed[0].Prev
	f, err := frames.Next()
	var p Entry
	if err != nil || p.ParseFrame(seg.Kind, &f) != nil {
		return frameMark{}, false
	}
	// A higher time in the hint could be from an earlier frame, or from another file's last one.
	return frameMark{f.Offset, f.CRC}, r.endsWith(&f) && p.Time == r.Time && r.describes(listed[0], &f, &p)
}

// compareFrames compares the hint with each undamaged frame of the segment.
func (r *HintReader) compareFrames(seg *Segment) error {
	listed, err := r.framesFrom(r.FirstPlace)
	if err != nil {
		return err
	}
	var last frameMark
	var frames uint64
	var latest int64
	whole := seg.Size.Load() == r.segmentSize
	w := &Walker{Seg: seg, Limit: seg.Size.Load()}
	w.Damage = func(Damage, *Entry) error {
		whole = false
		return nil
	}
	w.Frame = func(f *Frame, p *Entry) error {
		i := f.Index - r.FirstPlace
		same := i < r.Places && r.describes(listed[i], f, p)
		if same && i+1 < r.Places {
			same = f.CRC == listed[i+1].Prev
		} else if same {
			same = r.endsWith(f) && (r.last == frameMark{} || r.last.crc == f.CRC)
		}
		if !same {
			return fmt.Errorf("%w: entry %d differs", ErrForeignHint, f.Index)
		}
		last, frames, latest = frameMark{f.Offset, f.CRC}, frames+1, max(latest, p.Time)
		return nil
	}
	if _, err := w.Walk(); err != nil || !whole {
		return err
	}
	if frames != r.Places || latest != r.Time {
		return fmt.Errorf("%w: its number of entries or their time differs", ErrForeignHint)
	}
	r.found = last
	return nil
}

// listedFrame is what a hint says about one frame of a log segment.
type listedFrame struct {
	Place
	keysCRC uint32
}

func (l listedFrame) offset() int64 { return int64(l.Offset) * FrameAlign }

// framesFrom reads the whole hint, and returns the frames from an index to the end.
func (r *HintReader) framesFrom(first uint64) ([]listedFrame, error) {
	if r.Places > uint64(r.fileSize/hintPlaceBytes) {
		return nil, fmt.Errorf("%d bytes cannot hold %d places", r.fileSize, r.Places)
	}
	listed, index := make([]listedFrame, r.Places-(first-r.FirstPlace)), r.FirstPlace
	var buf []byte
	_, err := r.each(func(k Change) {
		if i := k.Version - first; i < uint64(len(listed)) {
			buf = appendHintKey(buf[:0], &k)
			listed[i].keysCRC = crc32.Update(listed[i].keysCRC, Castagnoli, buf)
		}
	}, func(at Place) {
		if i := index - first; i < uint64(len(listed)) {
			listed[i].Place = at
		}
		index++
	})
	return listed, err
}

// describes reports whether the hint has the place and the keys of a frame, and agrees on whether
// the frame clears the store.
func (r *HintReader) describes(listed listedFrame, f *Frame, p *Entry) bool {
	var sum SegmentSum
	sum.Add(p)
	clearFits := r.Cleared != f.Index
	if p.Clears() {
		clearFits = r.Cleared >= f.Index
	}
	return listed.offset() == f.Offset && listed.keysCRC == sum.crc && clearFits
}

// SaveMark adds the mark to a hint that had none, so that the next OpenHint reads less. It changes
// only the header, and does not sync it: after a crash, the hint is as before or is made again.
func (r *HintReader) SaveMark(fs vfs.FS) error {
	if r.found == (frameMark{}) || r.found == r.last {
		return nil
	}
	file, err := fs.Open(r.name)
	if err != nil {
		return err
	}
	r.last = r.found
	_, err = file.WriteAt(r.encode(), 0)
	return errors.Join(err, file.Close())
}
