package codec

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/hashicorp/raft"
	"github.com/klauspost/compress/zstd"
)

// A snapshot is sent as a series of blocks of blockBytes; the last one is shorter:
//
//	length u32, little-endian; its highest bit says that the block is compressed | bytes
//
// Each block can be decoded by itself. The receiver knows the total size, so it never reads beyond
// the last block. Such a read would hang, because the leader sends nothing more on this connection
// until it gets the answer. A block that zstd cannot shrink is sent unchanged.
//
// raft expects the request's field Size to be the number of bytes on the wire, which nobody knows
// in advance. So Size is the largest possible number. The field Peers, which raft uses only in
// snapshots of version 0, has compressedMagic and the original size. Receivers also accept an
// uncompressed stream.
//
// The pace of zstd, at its fastest level, and of the network over the last blocks decide whether to
// compress. That speeds up JSON from 12 to 55 MB/s at 100 Mbit/s, and from 88 to 118 MB/s at 1
// Gbit/s. On loopback it slows JSON down from 2283 to 807 MB/s, because 64 MiB are too few to find
// out that compression does not pay. Random bytes at 100 Mbit/s go from 12.1 to 11.6 MB/s
// (BenchmarkSnapshotOnTheWire, 2 cores).
const (
	blockBytes      = 1 << 20
	blockHead       = 4
	blockCompressed = 1 << 31
	// pieceBytes is the size of one write. On a slow network, a whole block could take longer than
	// rpcTimeout.
	pieceBytes = 64 << 10
	// worthReading is the fraction by which a block must shrink. A block that shrinks less is sent
	// uncompressed, which saves the receiver time.
	worthReading = 1.0 / 8
	// maxSkipped is the largest number of blocks that are sent uncompressed between two tries to
	// compress. So values that are already compressed cost one try in 65 blocks.
	maxSkipped = 64
	// gatherTime is how long a block may take to fill. After that it is sent uncompressed as it
	// comes, because the receiver takes a long silence for a failed sender. A merged snapshot comes
	// slowly where little of a slow disk is alive.
	gatherTime = time.Second

	compressedMagic = "raftcask-zstd\x00"
)

// Compressor sends a snapshot. It compresses a block if that takes less time than it saves on the
// network, estimated from the speed of the last blocks. Only one goroutine uses it.
type Compressor struct {
	src     io.Reader
	left    int64 // original bytes that are still to be sent
	encoder *zstd.Encoder
	count   func(raw, wire int) // gets the size of each block, before and after compression

	block, packed []byte // the current block with its header: as it was read, and compressed
	skip          int    // blocks to send before compression is tried again
	failed        int    // consecutive tries that did not pay
	// Recent speed of compressing and of sending.
	compressing, sending pace
}

// pace is time per byte. With each block, older measurements count half as much.
type pace struct {
	seconds, bytes float64
}

func (p *pace) add(d time.Duration, bytes int) {
	p.seconds, p.bytes = p.seconds/2+d.Seconds(), p.bytes/2+float64(bytes)
}

func (p *pace) perByte() float64 { return p.seconds / max(p.bytes, 1) }

// NewCompressor returns the compressed stream of src, which has size bytes. It tells count the size
// of each block.
func NewCompressor(src io.Reader, size int64, count func(raw, wire int)) *Compressor {
	// NewWriter and NewReader fail only if an option is invalid.
	encoder, _ := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1), zstd.WithEncoderCRC(false))
	return &Compressor{src: src, left: size, encoder: encoder, count: count, block: make([]byte, blockHead+blockBytes), packed: make([]byte, blockHead)}
}

// compressedBound returns how many bytes a snapshot of this size can take on the wire at most.
func compressedBound(size int64) int64 {
	return size + blockHead*((size+blockBytes-1)/blockBytes)
}

// Read exists only because raft needs an io.Reader. raft calls WriteTo, through io.Copy.
func (s *Compressor) Read([]byte) (int, error) {
	return 0, errors.New("a compressed snapshot is sent by WriteTo")
}

// WriteTo implements io.WriterTo. It times the writes, to learn whether compression pays.
func (s *Compressor) WriteTo(w io.Writer) (total int64, err error) {
	for s.left > 0 && err == nil {
		var sent int
		sent, err = s.sendBlock(w, s.block[:blockHead+min(s.left, blockBytes)])
		total += int64(sent)
	}
	return total, err
}

func (s *Compressor) sendBlock(w io.Writer, block []byte) (sent int, err error) {
	size := len(block) - blockHead
	binary.LittleEndian.PutUint32(block, uint32(size))
	for filled, began := blockHead, time.Now(); filled < len(block); {
		n, err := io.ReadAtLeast(s.src, block[filled:], 1)
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		if err != nil {
			return sent, err
		}
		if filled += n; filled < len(block) && time.Since(began) > gatherTime {
			if err := send(w, block[sent:filled]); err != nil {
				return sent, err
			}
			sent = filled
		}
	}
	if sent == 0 {
		block = s.pack(block)
	}
	start := time.Now()
	if err := send(w, block[sent:]); err != nil {
		return sent, err
	}
	s.sending.add(time.Since(start), len(block)-sent)
	s.left -= int64(size)
	s.count(size, len(block))
	return len(block), nil
}

// send writes data, and leaves none of it in raft's buffer.
func send(w io.Writer, data []byte) error {
	for piece := range slices.Chunk(data, pieceBytes) {
		if _, err := w.Write(piece); err != nil {
			return err
		}
	}
	if buffered, ok := w.(*bufio.Writer); ok {
		return buffered.Flush()
	}
	return nil
}

// pack returns a block in the form in which it is sent.
func (s *Compressor) pack(block []byte) []byte {
	size := len(block) - blockHead
	if s.skip > 0 {
		s.skip--
		return block
	}
	start := time.Now()
	s.packed = s.encoder.EncodeAll(block[blockHead:], s.packed[:blockHead])
	s.compressing.add(time.Since(start), size)
	length := len(s.packed) - blockHead
	saved := float64(size-length) / float64(size)
	s.failed++
	s.skip = min(1<<min(s.failed, 16), maxSkipped)
	if saved < worthReading {
		return block
	}
	if s.sending.bytes == 0 || s.compressing.perByte() < saved*s.sending.perByte() {
		s.failed, s.skip = 0, 0
	}
	binary.LittleEndian.PutUint32(s.packed, uint32(length)|blockCompressed)
	return s.packed
}

// decompressor returns the original bytes of a compressor's stream, and then io.EOF. Only one
// goroutine uses it, and reads nothing more after an error.
type decompressor struct {
	src     io.Reader
	left    int64 // original bytes after the current block
	decoder *zstd.Decoder
	in, out []byte
	next    []byte // the part of the current block that was not read yet
}

func newDecompressor(src io.Reader, size int64) *decompressor {
	decoder, _ := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(blockBytes), zstd.WithDecodeAllCapLimit(true))
	return &decompressor{src: src, left: size, decoder: decoder, in: make([]byte, blockBytes), out: make([]byte, blockBytes)}
}

func (u *decompressor) Read(p []byte) (n int, err error) {
	if len(u.next) == 0 {
		if u.left == 0 {
			return 0, io.EOF
		}
		if err = u.fill(); errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
	}
	n = copy(p, u.next)
	u.next = u.next[n:]
	return n, err
}

// fill reads the next block.
func (u *decompressor) fill() error {
	var length uint32
	if err := binary.Read(u.src, binary.LittleEndian, &length); err != nil {
		return err
	}
	compressed := length&blockCompressed != 0
	length &^= blockCompressed
	want := int(min(u.left, blockBytes))
	if int(length) > want || (!compressed && int(length) != want) {
		return fmt.Errorf("a snapshot's block claims %d bytes, %d are to come", length, want)
	}
	block := u.in[:length]
	_, err := io.ReadFull(u.src, block)
	if err != nil {
		return err
	}
	if compressed {
		if block, err = u.decoder.DecodeAll(block, u.out[:0:want]); err != nil {
			return fmt.Errorf("a snapshot's block is damaged: %w", err)
		}
		if len(block) != want {
			return fmt.Errorf("a snapshot's block has %d bytes, it should have %d", len(block), want)
		}
	}
	u.next = block
	u.left -= int64(len(block))
	return nil
}

// Compress returns the request for sending a snapshot compressed.
func Compress(req *raft.InstallSnapshotRequest) *raft.InstallSnapshotRequest {
	compressed := *req
	compressed.Peers = binary.LittleEndian.AppendUint64([]byte(compressedMagic), uint64(req.Size))
	compressed.Size = compressedBound(req.Size)
	return &compressed
}

// Decompress reverses Compress for a request that has arrived.
func Decompress(rpc *raft.RPC) {
	req, ok := rpc.Command.(*raft.InstallSnapshotRequest)
	if !ok {
		return
	}
	encodedSize, ok := bytes.CutPrefix(req.Peers, []byte(compressedMagic))
	if !ok || len(encodedSize) != 8 {
		return
	}
	size := int64(binary.LittleEndian.Uint64(encodedSize))
	if size < 0 || req.Size != compressedBound(size) {
		return
	}
	req.Size, req.Peers = size, nil
	rpc.Reader = newDecompressor(rpc.Reader, size)
}
