package disk

import (
	"encoding/binary"
	"errors"
)

// endsAt distinguishes a torn tail from damage. Walker calls it when the bytes at offset are not a
// frame. If neither the manifest nor a later frame says that these bytes were synced, they are a
// torn write, or were never written. Then endsAt returns true: the log ends at offset.
//
// If the bytes were synced, no crash can have torn them, so they are damaged. They may be an entry
// that this node has acknowledged to its leader. Cutting them off could lose acknowledged data in
// the whole cluster (Protocol-Aware Recovery, FAST'18).
//
// If another process shortens the file meanwhile, endsAt searches again, up to the new end.
func (w *Walker) endsAt(offset int64) (bool, error) {
	for {
		size, err := w.Seg.FileSize()
		if err != nil {
			return false, err
		}
		w.Limit = min(w.Limit, size)
		if offset < w.Synced {
			return false, nil
		}
		promised, err := w.Seg.promiseBeyond(offset, w.Limit)
		if !errors.Is(err, errTooShort) {
			return !promised, err
		}
	}
}

// promiseBeyond reports whether a frame header between offset and limit says that the file was
// synced beyond offset (FrameHeader.Synced).
func (s *Segment) promiseBeyond(offset, limit int64) (bool, error) {
	buf := make([]byte, min(readBytes+FrameHeaderBytes, max(limit-offset, 0)))
	for at := offset; at < limit; at += readBytes {
		n := min(int64(len(buf)), limit-at)
		if _, err := s.ReadAt(buf[:n], at); err != nil {
			return false, err
		}
		for i := int64(0); i < min(readBytes, n-FrameHeaderBytes+1); i += FrameAlign {
			b := buf[i:]
			if binary.LittleEndian.Uint64(b[32:]) <= uint64(offset) {
				continue // a header with this value would prove nothing
			}
			if _, err := ParseFrameHeader(b[:FrameHeaderBytes], s.Seed, at+i); err == nil {
				return true, nil
			}
		}
	}
	return false, nil
}
