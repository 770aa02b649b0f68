package engine

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"math"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
)

// A checkpoint is sent as one stream:
//
//	"RCASKSTM" | format u32 | length u32 | JSON of streamHeader | CRC32C u32 of all before it
//	then for each segment: its bytes | CRC32C u32 | its hint's bytes | CRC32C u32
//
// The hint and its CRC may be missing: only a merged Transfer has hints. Receivers of release 0.11
// and earlier read past them.

const (
	streamMagic      = "RCASKSTM"
	streamFormat     = 1
	streamFixedBytes = 16
	maxStreamHeader  = 64 << 20
)

type streamHeader struct {
	Checkpoint disk.Checkpoint `json:"checkpoint"`
	HintBytes  []int64         `json:"hint_bytes"` // for each segment, 0 for none
}

// Stream returns a reader of the checkpoint in the form in which it is sent, and the exact number
// of bytes. Release the checkpoint only when nobody reads the stream any more.
func (c *Checkpoint) Stream() (stream io.Reader, size int64, err error) {
	head, err := encodeStreamHeader(&streamHeader{Checkpoint: c.meta, HintBytes: make([]int64, len(c.segments))})
	if err != nil {
		return nil, 0, err
	}
	size = int64(len(head))
	parts := []io.Reader{bytes.NewReader(head)}
	for i, seg := range c.segments {
		n := c.meta.Segments[i].Size
		parts = append(parts, sumReader(io.NewSectionReader(seg, 0, n)))
		size += n + 4
	}
	return io.MultiReader(parts...), size, nil
}

func encodeStreamHeader(h *streamHeader) ([]byte, error) {
	body, err := json.Marshal(h)
	if err != nil {
		return nil, fmt.Errorf("encode the stream's header: %w", err)
	}
	b := append([]byte(streamMagic), make([]byte, 8)...)
	binary.LittleEndian.PutUint32(b[8:], streamFormat)
	binary.LittleEndian.PutUint32(b[12:], uint32(len(body)))
	b = append(b, body...)
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, disk.Castagnoli)), nil
}

func readStreamHeader(r io.Reader) (*streamHeader, error) {
	var head bytes.Buffer // grows with what arrives, not with what the header claims
	if _, err := io.CopyN(&head, r, streamFixedBytes); err != nil {
		return nil, fmt.Errorf("read the stream's header: %w", err)
	}
	fixed := head.Bytes()
	if string(fixed[:8]) != streamMagic || binary.LittleEndian.Uint32(fixed[8:]) != streamFormat {
		return nil, fmt.Errorf("not a checkpoint of format %d", streamFormat)
	}
	size := binary.LittleEndian.Uint32(fixed[12:])
	if size > maxStreamHeader {
		return nil, fmt.Errorf("the stream's header claims %d bytes", size)
	}
	if _, err := io.CopyN(&head, r, int64(size)+4); err != nil {
		return nil, fmt.Errorf("read the stream's header: %w", err)
	}
	b := head.Bytes()
	end := len(b) - 4
	if crc32.Checksum(b[:end], disk.Castagnoli) != binary.LittleEndian.Uint32(b[end:]) {
		return nil, errors.New("the stream's header has a wrong checksum")
	}
	h := new(streamHeader)
	if err := json.Unmarshal(b[streamFixedBytes:end], h); err != nil {
		return nil, fmt.Errorf("the stream's header is damaged: %w", err)
	}
	if len(h.HintBytes) != len(h.Checkpoint.Segments) {
		return nil, fmt.Errorf("the stream's header has %d segments and %d hints", len(h.Checkpoint.Segments), len(h.HintBytes))
	}
	for i, m := range h.Checkpoint.Segments {
		// A segment can be larger than maxSegmentBytes, because a merge can make a full segment of
		// small records 1.5 times as large. But its offsets must fit a uint32.
		fits := disk.SegmentHeaderBytes <= m.Size && m.Size <= math.MaxUint32
		known := m.Kind == disk.LogSegment || m.Kind == disk.MergedSegment
		if !fits || !known || h.HintBytes[i] < 0 {
			return nil, fmt.Errorf("the stream's header has a segment of kind %d, %d bytes and %d of hint", m.Kind, m.Size, h.HintBytes[i])
		}
	}
	return h, nil
}

// sumReader returns a reader of the bytes of src, followed by their CRC32C.
func sumReader(src io.Reader) io.Reader {
	sum := crc32.New(disk.Castagnoli)
	return io.MultiReader(io.TeeReader(src, sum), &sumTail{sum: sum})
}

// sumTail is a reader of the four bytes of a checksum. It computes them only when they are read,
// because the checksum is complete only then.
type sumTail struct {
	sum  hash.Hash32
	sent int
}

func (t *sumTail) Read(p []byte) (int, error) {
	tail := binary.LittleEndian.AppendUint32(nil, t.sum.Sum32())
	n := copy(p, tail[t.sent:])
	t.sent += n
	if t.sent == len(tail) {
		return n, io.EOF
	}
	return n, nil
}
