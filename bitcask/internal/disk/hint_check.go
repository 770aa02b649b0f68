package disk

import (
	"fmt"
	"hash/crc32"

	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// HintSum is a checksum of what a hint tells the keydir: its records in their order, and the last
// clear. A hint and its segment must have the same checksum.
type HintSum struct {
	keys, cleared uint64
	crc           uint32
}

// SegmentSum computes the HintSum of a segment. The zero value is ready.
type SegmentSum struct {
	HintSum
	buf []byte
}

// Add adds the records of the next frame.
func (s *SegmentSum) Add(p *Entry) {
	s.buf = s.buf[:0]
	for i := range p.Records {
		r := &p.Records[i]
		if r.Flags&FlagClear != 0 {
			s.cleared = r.Version
			continue
		}
		s.buf = appendHintKey(s.buf, r)
		s.keys++
	}
	s.crc = crc32.Update(s.crc, Castagnoli, s.buf)
}

// CheckHint reads a whole hint and compares it with its segment. The argument want is the checksum
// of the segment's records, or nil if it is not known. If the hint is missing, the error is
// fs.ErrNotExist.
//
// If part is true, seg may be only the beginning of a segment: the part that belongs to a
// checkpoint. If the hint covers more than that part, CheckHint does not compare the two.
func CheckHint(fs vfs.FS, dir string, seg *Segment, want *HintSum, part bool) error {
	r, err := openHintThat(fs, dir, seg.ID, func(h *hintHeader) bool {
		if part && h.segmentSize > seg.Size.Load() {
			want = nil
			return h.uid == seg.UID
		}
		return h.uid == seg.UID && h.segmentSize == seg.Size.Load()
	})
	if err != nil {
		return err
	}
	defer r.Close()
	at, err := r.each(nil, nil)
	switch {
	case err != nil:
	case want != nil && r.Sum != *want:
		err = fmt.Errorf("its %d keys differ from the %d keys of its segment", r.Sum.keys, want.keys)
	case seg.Kind == MergedSegment && (r.Places != 0 || r.Time != 0):
		err = fmt.Errorf("it describes a log, and its segment is a merged one")
	case r.segmentSize == seg.Size.Load():
		err = r.checkOrigin(seg)
	}
	if err != nil {
		return &CorruptError{File: r.name, Offset: at, Reason: err.Error() + "; a hint is made again from its segment"}
	}
	return nil
}
