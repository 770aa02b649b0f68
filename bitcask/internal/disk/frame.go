package disk

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
)

// Kind says what a frame holds.
type Kind uint8

// Kinds above MaxKind are for the engine itself.
const (
	KindData   Kind = 0   // an encoded batch
	MaxKind    Kind = 127 // the highest kind of an opaque entry
	KindMerged Kind = 255 // a group of records in a merged segment
)

// Sizes of a frame in bytes. Each frame begins at a multiple of FrameAlign.
const (
	FrameHeaderBytes = 56
	FrameAlign       = 8
	// MaxFrameBytes is the largest payload of a frame. It has room for the largest value, and 16
	// MiB for headers and other records.
	MaxFrameBytes = MaxValueBytes + 16<<20
)

// FrameHeader is the fixed part of a frame. The package comment shows its layout.
type FrameHeader struct {
	Length  uint32 // of the payload: data, then extension
	extLen  uint32
	Index   uint64
	Term    uint64
	Applied uint64 // highest index known to be committed when the frame was written
	Synced  uint64 // offset up to which this file was known to be synced when the frame was written
	Kind    Kind
	Count   uint32 // number of records
	CRC     uint32 // continues the CRC of the previous frame
}

// Size returns the frame's size on disk, including padding.
func (h *FrameHeader) Size() int64 { return FrameBytes(int(h.Length)) }

// FrameBytes returns the size on disk of a frame whose payload has the given length.
func FrameBytes(payload int) int64 {
	return int64(FrameHeaderBytes+payload+FrameAlign-1) &^ (FrameAlign - 1)
}

// headerCRC covers the header, the segment's seed and the frame's offset. So ParseFrameHeader
// refuses a header that comes from another file or another offset.
func headerCRC(seed uint32, offset int64, header []byte) uint32 {
	var place [12]byte
	binary.LittleEndian.PutUint32(place[:], seed)
	binary.LittleEndian.PutUint64(place[4:], uint64(offset))
	return crc32.Update(shortCRC(place[:]), Castagnoli, header[:48])
}

// shortCRC is crc32.Checksum for a few bytes on the stack. crc32.Checksum would move them to the
// heap.
func shortCRC(b []byte) uint32 {
	crc := ^uint32(0)
	for _, v := range b {
		crc = Castagnoli[byte(crc)^v] ^ crc>>8
	}
	return ^crc
}

// AppendFrame encodes a frame and sets h.CRC. seed is the segment's, offset is where the frame
// begins in the file, and prev is the CRC of the previous frame.
func AppendFrame(dst []byte, h *FrameHeader, seed uint32, offset int64, prev uint32, data, ext []byte) []byte {
	h.Length, h.extLen = uint32(len(data)+len(ext)), uint32(len(ext))
	start := len(dst)
	dst = append(dst, make([]byte, FrameHeaderBytes)...)
	h.put(dst[start:], seed, offset)
	dst = append(dst, data...)
	dst = append(dst, ext...)
	for (len(dst)-start)%FrameAlign != 0 {
		dst = append(dst, 0)
	}
	h.CRC = chainCRC(prev, dst[start:])
	binary.LittleEndian.PutUint32(dst[start+52:], h.CRC)
	return dst
}

// put encodes the whole header except h.CRC.
func (h *FrameHeader) put(b []byte, seed uint32, offset int64) {
	binary.LittleEndian.PutUint32(b[0:], h.Length)
	binary.LittleEndian.PutUint32(b[4:], h.extLen)
	binary.LittleEndian.PutUint64(b[8:], h.Index)
	binary.LittleEndian.PutUint64(b[16:], h.Term)
	binary.LittleEndian.PutUint64(b[24:], h.Applied)
	binary.LittleEndian.PutUint64(b[32:], h.Synced)
	binary.LittleEndian.PutUint64(b[40:], uint64(h.Kind))
	binary.LittleEndian.PutUint32(b[44:], h.Count)
	binary.LittleEndian.PutUint32(b[48:], headerCRC(seed, offset, b))
}

// chainCRC returns the CRC of a frame. It continues prev, the CRC of the previous frame, and covers
// everything except the CRC field itself.
func chainCRC(prev uint32, frame []byte) uint32 {
	return crc32.Update(crc32.Update(prev, Castagnoli, frame[:52]), Castagnoli, frame[FrameHeaderBytes:])
}

// ParseFrameHeader decodes a frame header, and checks its CRC and its lengths. It does not check
// the payload.
func ParseFrameHeader(b []byte, seed uint32, offset int64) (FrameHeader, error) {
	if len(b) < FrameHeaderBytes {
		return FrameHeader{}, fmt.Errorf("frame header cut off after %d bytes", len(b))
	}
	if got, want := headerCRC(seed, offset, b), binary.LittleEndian.Uint32(b[48:]); got != want {
		return FrameHeader{}, fmt.Errorf("frame header checksum is %08x, should be %08x", got, want)
	}
	h := FrameHeader{
		Length:  binary.LittleEndian.Uint32(b[0:]),
		extLen:  binary.LittleEndian.Uint32(b[4:]),
		Index:   binary.LittleEndian.Uint64(b[8:]),
		Term:    binary.LittleEndian.Uint64(b[16:]),
		Applied: binary.LittleEndian.Uint64(b[24:]),
		Synced:  binary.LittleEndian.Uint64(b[32:]),
		Kind:    Kind(b[40]),
		Count:   binary.LittleEndian.Uint32(b[44:]),
		CRC:     binary.LittleEndian.Uint32(b[52:]),
	}
	if h.Length > MaxFrameBytes || h.extLen > h.Length || b[41]|b[42]|b[43] != 0 {
		return FrameHeader{}, fmt.Errorf("frame of %d bytes (%d of extension) is out of bounds", h.Length, h.extLen)
	}
	return h, nil
}

// Frame is a frame that was read from a segment. Data and Ext alias the reader's buffer.
type Frame struct {
	FrameHeader
	Offset int64
	Prev   uint32 // CRC of the previous frame, if known
	Data   []byte
	Ext    []byte
}

// End returns the offset after the frame.
func (f *Frame) End() int64 { return f.Offset + f.Size() }

// Value returns the value of r, a record that Entry.ParseFrame found in this frame.
func (f *Frame) Value(r *Change) []byte {
	end := int64(r.Offset) - f.Offset - FrameHeaderBytes + int64(r.Size)
	return f.Data[:end][end-int64(ValueLen(r.Size, len(r.Key), r.ExpireAt, f.Kind == KindMerged)):]
}

// Committed returns the highest index that the frame proves to be committed. In a store that is not
// replicated, entries have no term, and are committed as soon as they are written.
func (f *Frame) Committed(replicated bool) uint64 {
	if f.Term == 0 && !replicated {
		return f.Index
	}
	return f.Applied
}

const (
	readBytes = 1 << 20 // how much findFrame, promiseBeyond and LastByte read in one call
	// frameReadBytes is how much a FrameReader reads in one call. It is small, so that a merge does
	// not delay other reads and writes.
	frameReadBytes = 128 << 10
)

// FrameReader reads the frames of one segment in order, and verifies the chain of CRCs.
type FrameReader struct {
	src    io.ReaderAt
	name   string // file name for errors
	seed   uint32
	Offset int64 // of the next frame
	Limit  int64 // frames end at or before this offset
	CRC    uint32
	Buf    []byte
	bufAt  int64 // offset of Buf[0]
	ahead  int64 // least number of bytes to read in one call
}

// NewFrameReader returns a reader that starts after the segment's header. A frame that ends after
// limit counts as damage.
func NewFrameReader(src io.ReaderAt, name string, seed uint32, limit int64) *FrameReader {
	return &FrameReader{src: src, name: name, seed: seed, Offset: SegmentHeaderBytes, Limit: limit, CRC: seed, ahead: frameReadBytes}
}

// Next returns the next frame, io.EOF at the limit, a *CorruptError if the bytes are not a frame,
// or the error of the source. The frame is valid until the next call.
func (r *FrameReader) Next() (Frame, error) {
	if r.Offset >= r.Limit {
		return Frame{}, io.EOF
	}
	f, b, err := r.read()
	if err != nil {
		return Frame{}, err
	}
	if got := chainCRC(r.CRC, b); got != f.CRC {
		return Frame{}, r.corrupt(fmt.Sprintf("frame checksum is %08x, should be %08x", got, f.CRC))
	}
	f.Prev = r.CRC
	r.Offset, r.CRC = f.End(), f.CRC
	return f, nil
}

// read returns the frame at r.Offset, decoded and as raw bytes. It checks only the CRC of the
// header. If the payload cannot be read, f contains only the header. If the header is damaged, f is
// the zero Frame.
func (r *FrameReader) read() (f Frame, b []byte, err error) {
	if b, err = r.peek(FrameHeaderBytes); err != nil {
		return f, nil, err
	}
	h, err := ParseFrameHeader(b, r.seed, r.Offset)
	if err != nil {
		return f, nil, r.corrupt(err.Error())
	}
	f = Frame{FrameHeader: h, Offset: r.Offset}
	if b, err = r.peek(h.Size()); err != nil {
		return f, nil, err
	}
	payload := b[FrameHeaderBytes : FrameHeaderBytes+int(h.Length)]
	split := len(payload) - int(h.extLen)
	f.Data, f.Ext = payload[:split:split], payload[split:]
	return f, b, nil
}

// peek returns n bytes at r.Offset. It reads ahead for the next frames.
func (r *FrameReader) peek(n int64) ([]byte, error) {
	if n > r.Limit-r.Offset {
		return nil, r.corrupt(fmt.Sprintf("a frame of %d bytes does not fit the %d that are left", n, r.Limit-r.Offset))
	}
	have := r.bufAt + int64(len(r.Buf)) - r.Offset
	if have >= n && r.Offset >= r.bufAt {
		at := r.Offset - r.bufAt
		return r.Buf[at : at+n], nil
	}
	want := min(max(n, r.ahead), r.Limit-r.Offset)
	if int64(cap(r.Buf)) < want {
		r.Buf = make([]byte, want)
	}
	r.Buf = r.Buf[:want]
	if _, err := r.src.ReadAt(r.Buf, r.Offset); err != nil {
		r.Buf = r.Buf[:0]
		return nil, err
	}
	r.bufAt = r.Offset
	return r.Buf[:n], nil
}

// LastByte returns the offset after the last byte in [from, to) that is not zero. If there is none,
// it returns the start of the range. It ignores read errors, because the result is only for a log
// message.
func LastByte(src io.ReaderAt, from, to int64) int64 {
	for buf := make([]byte, min(readBytes, to-from)); to > from; to -= int64(len(buf)) {
		buf = buf[:min(int64(len(buf)), to-from)]
		if _, err := src.ReadAt(buf, to-int64(len(buf))); err != nil {
			continue
		}
		if n := len(bytes.TrimRight(buf, "\x00")); n > 0 {
			return to - int64(len(buf)) + int64(n)
		}
	}
	return from
}

func (r *FrameReader) corrupt(reason string) error {
	return &CorruptError{File: r.name, Offset: r.Offset, Reason: reason}
}
