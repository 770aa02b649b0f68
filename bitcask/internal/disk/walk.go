package disk

import (
	"errors"
	"slices"

	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// Walker reads all undamaged frames of a segment. After a damaged place, it searches for the next
// frame header with a correct CRC. Set the exported fields, then call Walk once.
type Walker struct {
	Seg   *Segment
	Limit int64 // frames end at or before this offset; if Tail is true, Walk sets Limit to the size of the file
	// Tail is true for the active segment, which may end in a torn write (torntail.go). For that
	// segment, set Synced to the result of Manifest.SyncedUpTo.
	Tail   bool
	Synced int64

	// Spend, if not nil, is called with the number of bytes that were read. An error from Spend
	// ends the walk.
	Spend func(bytes int64) error
	// Frame, if not nil, is called for each undamaged frame. Its arguments are valid only during
	// the call.
	Frame func(f *Frame, p *Entry) error
	// Damage(d, readable) is called for each damaged place, with the records that can still be
	// read, or nil. If Damage is nil, the first damaged place ends the walk with an error.
	Damage func(d Damage, readable *Entry) error

	r *FrameReader
	// prevs has the possible CRCs of the previous frame, which the CRC of the next frame continues.
	// Normally there is one. If the previous frame is damaged, there can be several: the stored
	// CRC, and those computed from the frame's bytes. If its header is damaged too, prevs is empty.
	prevs []uint32
	again int64 // the offset of the last frame that was read a second time; used only for a tail
	// The arguments of Frame, kept here to save an allocation for each frame.
	frame Frame
	entry Entry
}

// damaged reports a damaged place. If w.Damage is nil, it returns cause, which ends the walk.
func (w *Walker) damaged(cause error, bytes int64, readable *Entry) error {
	if w.Damage == nil {
		return cause
	}
	d := DamageOf(w.Seg.Name, cause)
	d.Bytes = bytes
	return w.Damage(d, readable)
}

// Walk returns the offset after the last frame.
func (w *Walker) Walk() (end int64, err error) {
	if w.Tail {
		if w.Limit, err = w.Seg.FileSize(); err != nil {
			return 0, err
		}
	}
	if w.Frame == nil {
		w.Frame = func(*Frame, *Entry) error { return nil }
	}
	w.r = NewFrameReader(w.Seg, w.Seg.Name, w.Seg.Seed, w.Limit)
	w.prevs = []uint32{w.Seg.Seed}
	for w.r.Offset < w.Limit {
		from := w.r.Offset
		more, err := w.step()
		if err != nil {
			return from, err
		}
		if !more {
			break
		}
		if w.Spend != nil {
			if err := w.Spend(w.r.Offset - from); err != nil {
				return from, err
			}
		}
	}
	return w.r.Offset, nil
}

// step handles one frame or one damaged place. It returns false at the end of the log.
func (w *Walker) step() (more bool, err error) {
	if len(w.prevs) == 1 {
		w.r.CRC = w.prevs[0]
		var err error
		if w.frame, err = w.r.Next(); err == nil {
			w.prevs[0] = w.frame.CRC
			return true, w.deliver()
		}
		if w.Damage == nil && !w.Tail {
			return false, err
		}
	}
	offset := w.r.Offset
	// Read this frame alone, so that an unreadable place after it does no harm.
	w.r.Buf, w.r.ahead, w.r.Limit = nil, 0, w.Limit
	f, raw, cause := w.r.read()
	w.r.ahead = frameReadBytes
	if cause == nil {
		if w.chains(&f, raw) || (len(w.prevs) == 0 && w.parses(&f)) {
			w.goOn(f.End(), f.CRC)
			w.frame = f
			return true, w.deliver()
		}
		cause = w.r.corrupt("frame checksum is wrong")
	}
	if w.Tail && errors.Is(cause, ErrCorrupt) && !errors.Is(cause, vfs.ErrUnreadable) { // a read error does not mean that the log ends here
		if over, err := w.endsAt(offset); err != nil || over {
			return false, err
		}
		if w.again != offset { // another process may have been writing the frame: read it again
			w.again, w.r.Buf = offset, nil
			return true, nil
		}
	}
	return true, w.skip(offset, &f, raw, cause)
}

// goOn continues at offset. prevs are the possible CRCs of the frame that ends there.
func (w *Walker) goOn(offset int64, prevs ...uint32) {
	w.r.Offset, w.r.Buf, w.prevs = offset, nil, prevs
}

// skip reports a damaged place and continues after it.
func (w *Walker) skip(offset int64, f *Frame, raw []byte, cause error) error {
	if w.Damage == nil || !errors.Is(cause, ErrCorrupt) {
		return cause
	}
	if f.Offset == 0 || f.End() > w.Limit { // the header is damaged
		next, err := w.findFrame(offset + FrameAlign)
		if err != nil {
			return err
		}
		w.goOn(next)
		return w.damaged(cause, next-offset, nil)
	}
	prevs := []uint32{f.CRC}
	var readable *Entry
	if raw != nil {
		readable = w.readable(f)
		for _, prev := range w.prevs {
			prevs = append(prevs, chainCRC(prev, raw)) // correct if only the CRC field is damaged
		}
	}
	w.goOn(f.End(), prevs...)
	return w.damaged(cause, f.Size(), readable)
}

// deliver parses w.frame, whose checksum is correct, and passes it to w.Frame.
func (w *Walker) deliver() error {
	f := &w.frame
	if err := w.entry.ParseFrame(w.Seg.Kind, f); err != nil {
		return w.damaged(&CorruptError{File: w.Seg.Name, Offset: f.Offset, Reason: err.Error()}, f.Size(), nil)
	}
	return w.Frame(f, &w.entry)
}

func (w *Walker) chains(f *Frame, raw []byte) bool {
	return slices.ContainsFunc(w.prevs, func(prev uint32) bool { return chainCRC(prev, raw) == f.CRC })
}

// parses reports whether all records of a frame have correct CRCs.
func (w *Walker) parses(f *Frame) bool {
	return new(Entry).ParseFrame(w.Seg.Kind, f) == nil
}

// unreadableBytes is how much findFrame skips after a read error: one page.
const unreadableBytes = 4096

// findFrame searches for the next frame header, beginning at an offset, and returns the header's
// offset. If there is none, it returns w.Limit.
func (w *Walker) findFrame(from int64) (int64, error) {
	buf := make([]byte, readBytes+FrameHeaderBytes)
	for at := from; at <= w.Limit-FrameHeaderBytes; {
		b, step := buf[:min(int64(len(buf)), w.Limit-at)], int64(readBytes)
		if _, err := w.Seg.ReadAt(b, at); err != nil {
			// Read page by page, to skip only what cannot be read.
			b, step = b[:min(len(b), unreadableBytes+FrameHeaderBytes)], unreadableBytes
			if _, err := w.Seg.ReadAt(b, at); err != nil {
				at += step
				continue
			}
		}
		for i := int64(0); i < step && i+FrameHeaderBytes <= int64(len(b)); i += FrameAlign {
			if _, err := ParseFrameHeader(b[i:i+FrameHeaderBytes], w.Seg.Seed, at+i); err == nil {
				return at + i, nil
			}
		}
		if w.Spend != nil {
			if err := w.Spend(step); err != nil {
				return 0, err
			}
		}
		at += step
	}
	return w.Limit, nil
}

// readable returns those records of a damaged frame whose own CRCs are correct.
func (w *Walker) readable(f *Frame) *Entry {
	p := &Entry{Index: f.Index, Term: f.Term, Start: f.Offset, End: f.End()}
	off := 0
	switch {
	case f.Kind == KindMerged && w.Seg.Kind == MergedSegment:
	case f.Kind == KindData && w.Seg.Kind == LogSegment:
		if term, ok := BatchTerm(f.Data); !ok || (term != 0 && term != f.Term) {
			return p
		}
		off = BatchHeaderBytes
	default:
		return p
	}
	for off < len(f.Data) {
		r, err := ParseRecord(f.Data[off:])
		if err != nil {
			off = recordAfter(f.Data, off)
			if off < 0 {
				break
			}
			continue
		}
		if r.Flags&FlagClear == 0 || off == BatchHeaderBytes {
			version := f.Index
			if f.Kind == KindMerged {
				version = r.version
			}
			p.add(off, &r, version)
		}
		off += r.Size
	}
	return p
}

// recordAfter returns the offset at which a damaged record ends, or -1 if it is unknown. It trusts
// the lengths in the damaged record only if a valid record or the end of data follows.
func recordAfter(data []byte, off int) int {
	if len(data)-off < RecordHeaderBytes {
		return -1
	}
	_, _, size := recordLengths(data[off:])
	next := off + size
	if next == len(data) {
		return next
	}
	if next < len(data) {
		if _, err := ParseRecord(data[next:]); err == nil {
			return next
		}
	}
	return -1
}
