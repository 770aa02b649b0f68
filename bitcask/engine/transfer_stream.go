package engine

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
)

// A hint follows its segment in the stream, and waits in memory until then. So a segment ends when
// its hint has leastHintBytes, or hintBytesPerKey for each key of the store, if that is more. A fixed
// size would give a large store too many files.
const (
	leastHintBytes  = 4 * mib
	hintBytesPerKey = 4
)

// plannedSegment is a merged segment that the stream will make.
type plannedSegment struct {
	meta   disk.SegmentMeta
	hint   disk.HintSize
	frames int
}

// frameAt returns the records of the frame that begins with a record of the list: those that one
// read covers, whatever lies between them. So a merged stream never reads more often than an
// unmerged one, and has something to send after each read.
func (l *liveList) frameAt(at int) []liveRecord {
	first, end := &l.records[at], at+1
	for end < len(l.records) && l.records[end].source == first.source && l.records[end].end()-int64(first.offset) <= mergeFrameBytes {
		end++
	}
	return l.records[at:end]
}

// growth returns how much larger a record of a segment is in a merged one.
func (s *segment) growth() int {
	if s.Kind == disk.LogSegment {
		return disk.VersionBytes
	}
	return 0
}

// plan divides the records into segments. It reads nothing.
func (l *liveList) plan() (planned []*plannedSegment) {
	segmentBytes := l.store.space.segmentTarget(l.store.space.occupancy())
	hintBytes := max(leastHintBytes, hintBytesPerKey*int64(len(l.records)))
	var p *plannedSegment
	for at := 0; at < len(l.records); {
		frame := l.frameAt(at)
		if p == nil || p.meta.Size >= segmentBytes || p.hint.Bytes() >= hintBytes {
			p = &plannedSegment{meta: disk.SegmentMeta{
				ID: uint32(len(planned) + 1), UID: disk.NewUID(), Kind: disk.MergedSegment, Size: disk.SegmentHeaderBytes, First: frame[0].version,
			}}
			planned = append(planned, p)
		}
		payload := len(frame) * l.sources[frame[0].source].growth()
		for _, r := range frame {
			payload += int(r.size)
			p.meta.First, p.meta.Last = min(p.meta.First, r.version), max(p.meta.Last, r.version)
			p.hint.Add(int(r.keyLen))
		}
		p.meta.Size += disk.FrameBytes(payload)
		p.frames++
		at += len(frame)
	}
	return planned
}

// stream does the work of Transfer.Stream.
func (l *liveList) stream(info []byte) (stream io.Reader, size int64, err error) {
	header := &streamHeader{Checkpoint: disk.Checkpoint{
		Info: info, AppliedIndex: l.point.index, AppliedTerm: l.point.term, Cleared: l.point.cleared, Time: l.point.time,
	}}
	m := &streamMerger{list: l, storeID: l.store.files.storeID()}
	parts := []io.Reader{nil} // for the header
	for _, p := range l.plan() {
		header.Checkpoint.Segments = append(header.Checkpoint.Segments, p.meta)
		header.HintBytes = append(header.HintBytes, p.hint.Bytes())
		size += p.meta.Size + 4 + p.hint.Bytes() + 4
		m.hintBytes = max(m.hintBytes, p.hint.Bytes())
		parts = append(parts,
			sumReader(io.MultiReader(pieces(1, func() ([]byte, error) { return m.begin(p), nil }), pieces(p.frames, m.nextFrame))),
			sumReader(pieces(1, func() ([]byte, error) { return m.hint.Finish(m.size), nil })))
	}
	head, err := encodeStreamHeader(header)
	if err != nil {
		return nil, 0, err
	}
	parts[0] = bytes.NewReader(head)
	return io.MultiReader(parts...), size + int64(len(head)), nil
}

// pieces returns a reader of count pieces. It makes each when the one before has been read.
func pieces(count int, next func() ([]byte, error)) io.Reader {
	return &pieceReader{count: count, next: next}
}

type pieceReader struct {
	next  func() ([]byte, error)
	count int // of the pieces that are still to be made
	left  []byte
	err   error
}

func (r *pieceReader) Read(p []byte) (int, error) {
	if len(r.left) == 0 && r.err == nil {
		if r.count == 0 {
			return 0, io.EOF
		}
		r.left, r.err = r.next()
		r.count--
	}
	n := copy(p, r.left)
	r.left = r.left[n:]
	return n, r.err
}

// streamMerger makes the bytes of the planned segments, in their order.
type streamMerger struct {
	list      *liveList
	at        int // the next record of the list
	storeID   disk.UID
	hintBytes int64 // of the largest hint
	buf       []byte

	// The segment that is being made.
	seed, crc uint32
	size      int64
	last      uint64 // the highest version so far
	hint      disk.HintBuffer
}

// begin returns the header of the next segment.
func (m *streamMerger) begin(p *plannedSegment) []byte {
	header := disk.EncodeSegmentHeader(p.meta.UID, disk.MergedSegment, m.storeID)
	m.seed = binary.LittleEndian.Uint32(header[len(header)-4:])
	m.crc, m.size, m.last = m.seed, disk.SegmentHeaderBytes, 0
	m.hint.Reset(p.meta.UID, m.hintBytes)
	return header
}

// nextFrame reads records, checks them, and returns them as a frame. A record can be large, so one
// buffer serves for both: the read goes so far behind its start that the frame, which grows from
// there, never overtakes it.
func (m *streamMerger) nextFrame() ([]byte, error) {
	l := m.list
	if l.records == nil {
		return nil, errors.New("bitcask: the transfer was released")
	}
	records := l.frameAt(m.at)
	first, src := records[0], l.sources[records[0].source]
	lead, span := disk.FrameHeaderBytes+len(records)*src.growth(), int(records[len(records)-1].end()-int64(first.offset))
	buf := growTo(&m.buf, lead+span+disk.FrameAlign)
	in, out := buf[lead:lead+span], buf[:disk.FrameHeaderBytes]
	if err := readRecords(src, records, in); err != nil {
		return nil, err
	}
	for _, live := range records {
		r, err := live.parse(in[live.offset-first.offset:][:live.size])
		if err != nil {
			return nil, src.leaveOut(&CorruptError{File: src.Name, Offset: int64(live.offset), Reason: err.Error()})
		}
		m.hint.AddKey(&disk.Change{
			Flags: r.Flags, Key: r.Key, ExpireAt: r.ExpireAt, Version: live.version,
			Offset: uint32(m.size + int64(len(out))), Size: live.size + uint32(src.growth()),
		})
		out = disk.AppendRecord(out, r.Flags|disk.FlagVersion, r.Key, r.Value, r.ExpireAt, live.version)
		m.last = max(m.last, live.version)
	}
	h := disk.FrameHeader{Kind: disk.KindMerged, Count: uint32(len(records)), Index: m.last, Synced: disk.SegmentHeaderBytes}
	out = disk.AppendFrame(buf[:0], &h, m.seed, m.size, m.crc, out[disk.FrameHeaderBytes:], nil)
	m.crc, m.size = h.CRC, m.size+int64(len(out))
	if m.at += len(records); m.at == len(l.records) || l.records[m.at].source != first.source {
		l.releaseSource(int(first.source)) // a merge may be waiting to free its room
	}
	return out, nil
}

// readRecords fills in, which spans the records. If that fails, it reads them one by one, because
// the unreadable place may lie between them.
func readRecords(src *segment, records []liveRecord, in []byte) error {
	from := records[0].offset
	if _, err := src.ReadAt(in, int64(from)); err == nil || len(records) == 1 {
		return err
	}
	for _, r := range records {
		if _, err := src.ReadAt(in[r.offset-from:][:r.size], int64(r.offset)); err != nil {
			return err
		}
	}
	return nil
}

// parse checks that raw is intact, and the record that the keydir meant.
func (live *liveRecord) parse(raw []byte) (disk.Record, error) {
	r, err := disk.ParseRecord(raw)
	if err == nil && (r.Size != len(raw) || r.Flags&(disk.FlagDelete|disk.FlagClear) != 0 || crc32.Checksum(r.Key, disk.Castagnoli) != live.keySum) {
		err = errors.New("it is not the record that the index has")
	}
	return r, err
}
