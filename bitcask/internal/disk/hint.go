package disk

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// A hint file holds what the keydir needs from one sealed segment, so that Open need not read the
// values. Only a segment whose entries are all committed has a hint. A hint can always be made
// again from its segment.

const (
	hintMagic       = "RCASKHNT"
	hintFormat      = 1
	hintHeaderBytes = 128
	hintBlockBytes  = 64 << 10 // payload size of a full block
	hintKeyBytes    = 27       // size of the fixed part of a key entry
	hintPlaceBytes  = 8

	hintBlockKeys   = 1
	hintBlockPlaces = 2
	hintBlockHeader = 12 // length, kind, CRC
)

// hintHeader is the start of the file. It is written last.
type hintHeader struct {
	uid          UID
	segmentSize  int64
	Keys, Places uint64
	FirstPlace   uint64 // index of the log entry at the first place
	Cleared      uint64 // version of the segment's last clear record
	LastTerm     uint64
	Time         int64 // highest leader time
	fileSize     int64
	last         frameMark
}

// Place says where the frame of an entry is.
type Place struct {
	Offset uint32 // in units of FrameAlign
	Prev   uint32 // CRC of the previous frame, which the CRC of this frame continues
}

func (h *hintHeader) encode() []byte {
	b := make([]byte, hintHeaderBytes)
	copy(b, hintMagic)
	binary.LittleEndian.PutUint16(b[8:], hintFormat)
	copy(b[16:], h.uid[:])
	for i, v := range []uint64{uint64(h.segmentSize), h.Keys, h.Places, h.FirstPlace, h.Cleared, h.LastTerm, uint64(h.Time), 0, uint64(h.fileSize)} {
		binary.LittleEndian.PutUint64(b[32+8*i:], v)
	}
	binary.LittleEndian.PutUint64(b[104:], uint64(h.last.offset))
	binary.LittleEndian.PutUint32(b[112:], h.last.crc)
	binary.LittleEndian.PutUint32(b[124:], crc32.Checksum(b[:124], Castagnoli))
	return b
}

func decodeHintHeader(b []byte) (hintHeader, error) {
	var h hintHeader
	if len(b) < hintHeaderBytes || string(b[:8]) != hintMagic {
		return h, fmt.Errorf("it does not begin with %s", hintMagic)
	}
	if crc32.Checksum(b[:124], Castagnoli) != binary.LittleEndian.Uint32(b[124:]) {
		return h, fmt.Errorf("header checksum is wrong")
	}
	if v := binary.LittleEndian.Uint16(b[8:]); v != hintFormat {
		return h, fmt.Errorf("hint format %d is not known to this version", v)
	}
	copy(h.uid[:], b[16:])
	word := func(i int) uint64 { return binary.LittleEndian.Uint64(b[32+8*i:]) }
	h.segmentSize, h.Keys, h.Places, h.FirstPlace = int64(word(0)), word(1), word(2), word(3)
	h.Cleared, h.LastTerm, h.Time, h.fileSize = word(4), word(5), int64(word(6)), int64(word(8))
	h.last = frameMark{int64(word(9)), binary.LittleEndian.Uint32(b[112:])}
	return h, nil
}

// HintWriter writes the hint of one segment. The file has a temporary name until it is complete.
type HintWriter struct {
	fs     vfs.FS
	dir    string
	id     uint32
	file   vfs.File
	header hintHeader
	keys   []byte // the key block that is being filled
	places []byte // the place block that is being filled
	at     int64
	writes WriteOut
}

// NewHintWriter begins the hint of a segment. End it with Finish or Abort.
func NewHintWriter(fs vfs.FS, dir string, seg *Segment) (*HintWriter, error) {
	w := &HintWriter{fs: fs, dir: dir, id: seg.ID, at: hintHeaderBytes}
	w.header.uid = seg.UID
	_ = fs.Remove(w.tmpName()) // left from a crash
	file, err := fs.Create(w.tmpName())
	if err != nil {
		return nil, fmt.Errorf("create the hint of segment %d: %w", seg.ID, err)
	}
	w.file, w.writes = file, WriteOut{File: file}
	return w, nil
}

func (w *HintWriter) tmpName() string { return HintName(w.dir, w.id) + ".tmp" }

// AddKey adds one record, which must not be a clear.
func (w *HintWriter) AddKey(k *Change) error {
	w.keys = appendHintKey(w.keys, k)
	w.header.Keys++
	if len(w.keys) >= hintBlockBytes {
		return w.flush(hintBlockKeys, &w.keys)
	}
	return nil
}

// hintFlags are the flags of a record that a hint keeps.
const hintFlags = FlagDelete | FlagsOfKind

func appendHintKey(b []byte, k *Change) []byte {
	b = append(b, byte(k.Flags&hintFlags))
	b = binary.LittleEndian.AppendUint16(b, uint16(len(k.Key)))
	b = binary.LittleEndian.AppendUint32(b, k.Offset)
	b = binary.LittleEndian.AppendUint32(b, k.Size)
	b = binary.LittleEndian.AppendUint64(b, k.Version)
	b = binary.LittleEndian.AppendUint64(b, uint64(k.ExpireAt))
	return append(b, k.Key...)
}

func appendHintBlock(b []byte, kind uint32, payload []byte) []byte {
	b = binary.LittleEndian.AppendUint32(b, uint32(len(payload)))
	b = binary.LittleEndian.AppendUint32(b, kind)
	b = binary.LittleEndian.AppendUint32(b, crc32.Update(crc32.Checksum(b[len(b)-8:], Castagnoli), Castagnoli, payload))
	return append(b, payload...)
}

func (w *HintWriter) addPlace(index uint64, at Place) error {
	if w.header.Places == 0 {
		w.header.FirstPlace = index
	}
	w.places = binary.LittleEndian.AppendUint32(w.places, at.Offset)
	w.places = binary.LittleEndian.AppendUint32(w.places, at.Prev)
	w.header.Places++
	if len(w.places) >= hintBlockBytes {
		return w.flush(hintBlockPlaces, &w.places)
	}
	return nil
}

func (w *HintWriter) flush(kind uint32, block *[]byte) error {
	if len(*block) == 0 {
		return nil
	}
	if _, err := w.file.WriteAt(appendHintBlock(nil, kind, *block), w.at); err != nil {
		return fmt.Errorf("write the hint of segment %d: %w", w.id, err)
	}
	w.at += int64(hintBlockHeader + len(*block))
	*block = (*block)[:0]
	if err := w.writes.UpTo(w.at); err != nil {
		return fmt.Errorf("write the hint of segment %d: %w", w.id, err)
	}
	return nil
}

// Finish completes the hint and syncs the file. The caller must sync the directory.
func (w *HintWriter) Finish(segmentSize int64) error {
	err := w.flush(hintBlockKeys, &w.keys)
	if err == nil {
		err = w.flush(hintBlockPlaces, &w.places)
	}
	if err == nil {
		w.header.segmentSize, w.header.fileSize = segmentSize, w.at
		_, err = w.file.WriteAt(w.header.encode(), 0)
	}
	if err != nil {
		w.Abort()
		return err
	}
	if err := w.file.Sync(); err != nil {
		w.Abort()
		return &SyncError{Err: fmt.Errorf("sync the hint of segment %d: %w", w.id, err)}
	}
	if err := w.file.Close(); err != nil {
		return fmt.Errorf("close the hint of segment %d: %w", w.id, err)
	}
	if err := w.fs.Rename(w.tmpName(), HintName(w.dir, w.id)); err != nil {
		_ = w.fs.Remove(w.tmpName()) // if this fails, the next Open removes it
		return fmt.Errorf("rename the hint of segment %d: %w", w.id, err)
	}
	return nil
}

// Abort removes the unfinished file.
func (w *HintWriter) Abort() {
	_ = w.file.Close()
	_ = w.fs.Remove(w.tmpName())
}

// HintReader reads a hint file that was made from its segment.
type HintReader struct {
	hintHeader
	// Sum is that of the keys, once Each has read them all.
	Sum HintSum

	file  vfs.File
	name  string
	found frameMark // the last frame, if checkOrigin had to compare it with the hint
}

// OpenHint opens the hint of a segment. If it returns an error, the caller must scan the segment
// instead. The error is ErrForeignHint if the hint was made from another file (hint_origin.go).
func OpenHint(fs vfs.FS, dir string, seg *Segment) (*HintReader, error) {
	return OpenHintOfRemains(fs, dir, seg, seg)
}

// OpenHintOfRemains is OpenHint for a segment whose file may be cut short or lost. seg describes
// the segment as it should be. remains is what can be read of it, or nil.
func OpenHintOfRemains(fs vfs.FS, dir string, seg, remains *Segment) (*HintReader, error) {
	r, err := openHintThat(fs, dir, seg.ID, func(h *hintHeader) bool { return h.uid == seg.UID && h.segmentSize == seg.Size.Load() })
	if err != nil || remains == nil {
		return r, err
	}
	if err := r.checkOrigin(remains); err != nil {
		r.Close()
		return nil, fmt.Errorf("hint %s: %w", r.name, err)
	}
	return r, nil
}

// openHintThat opens a hint. It fails if fits(header) is false.
func openHintThat(fs vfs.FS, dir string, id uint32, fits func(*hintHeader) bool) (*HintReader, error) {
	name := HintName(dir, id)
	file, err := fs.OpenRead(name)
	if err != nil {
		return nil, err
	}
	r := &HintReader{file: file, name: name}
	b := make([]byte, hintHeaderBytes)
	if _, err = file.ReadAt(b, 0); err == nil {
		r.hintHeader, err = decodeHintHeader(b)
	}
	if err == nil && !fits(&r.hintHeader) {
		err = fmt.Errorf("%w: segment %s of %d bytes", ErrForeignHint, r.uid, r.segmentSize)
	}
	var size int64
	if err == nil {
		size, err = file.Size()
	}
	if err == nil && size != r.fileSize {
		err = fmt.Errorf("it has %d bytes, should have %d", size, r.fileSize)
	}
	if err != nil {
		_ = file.Close()
		return nil, fmt.Errorf("hint %s: %w", name, err)
	}
	return r, nil
}

// KeyBytes returns the approximate length of all keys together.
func (r *HintReader) KeyBytes() int {
	return int(r.fileSize) - int(r.Keys)*hintKeyBytes - int(r.Places)*hintPlaceBytes
}

// Close closes the file.
func (r *HintReader) Close() { _ = r.file.Close() }

// Each reads the whole file. It passes keys to onKey and places to onPlace; either may be nil.
func (r *HintReader) Each(onKey func(Change), onPlace func(Place)) error {
	if _, err := r.each(onKey, onPlace); err != nil {
		return fmt.Errorf("hint %s: %w", r.name, err)
	}
	return nil
}

// each does the work of Each. It also returns the offset of the first block that cannot be read.
func (r *HintReader) each(onKey func(Change), onPlace func(Place)) (at int64, err error) {
	var places uint64
	r.Sum = HintSum{cleared: r.Cleared}
	buf := make([]byte, 0, min(hintBlockBytes+hintKeyBytes+MaxKeyBytes, r.fileSize))
	for at = hintHeaderBytes; at < r.fileSize; {
		kind, b, err := readHintBlock(io.NewSectionReader(r.file, at, r.fileSize-at), buf)
		if err != nil {
			return at, err
		}
		size := int64(hintBlockHeader + len(b))
		switch kind {
		case hintBlockKeys:
			n, err := eachHintKey(b, onKey)
			if err != nil {
				return at, err
			}
			r.Sum.keys, r.Sum.crc = r.Sum.keys+n, crc32.Update(r.Sum.crc, Castagnoli, b)
		case hintBlockPlaces:
			places += uint64(len(b) / hintPlaceBytes)
			for ; onPlace != nil && len(b) >= hintPlaceBytes; b = b[hintPlaceBytes:] {
				onPlace(Place{Offset: binary.LittleEndian.Uint32(b), Prev: binary.LittleEndian.Uint32(b[4:])})
			}
		}
		at += size
	}
	if keys := r.Sum.keys; keys != r.Keys || places != r.Places {
		return 0, fmt.Errorf("it has %d keys and %d places, should have %d and %d", keys, places, r.Keys, r.Places)
	}
	return 0, nil
}

func readHintBlock(in io.Reader, buf []byte) (kind uint32, block []byte, err error) {
	var head [hintBlockHeader]byte
	if _, err := io.ReadFull(in, head[:]); err != nil {
		if errors.Is(err, io.ErrUnexpectedEOF) {
			err = fmt.Errorf("block header cut off")
		}
		return 0, nil, err
	}
	length := binary.LittleEndian.Uint32(head[0:])
	kind = binary.LittleEndian.Uint32(head[4:])
	if int(length) > cap(buf) || length == 0 || (kind != hintBlockKeys && kind != hintBlockPlaces) {
		return 0, nil, fmt.Errorf("block of %d bytes and kind %d is out of bounds", length, kind)
	}
	block = buf[:length]
	if _, err := io.ReadFull(in, block); err != nil {
		return 0, nil, fmt.Errorf("block of %d bytes: %w", length, err)
	}
	if crc32.Update(crc32.Checksum(head[:8], Castagnoli), Castagnoli, block) != binary.LittleEndian.Uint32(head[8:]) {
		return 0, nil, fmt.Errorf("block checksum is wrong")
	}
	return kind, block, nil
}

func eachHintKey(b []byte, onKey func(Change)) (n uint64, err error) {
	for len(b) > 0 {
		if len(b) < hintKeyBytes {
			return n, fmt.Errorf("key entry cut off after %d bytes", len(b))
		}
		b[0] &= byte(hintFlags) // for the sum: the hints of release 0.1 may have other flags too
		k := Change{
			Flags:   Flags(b[0]),
			Offset:  binary.LittleEndian.Uint32(b[3:]),
			Size:    binary.LittleEndian.Uint32(b[7:]),
			Version: binary.LittleEndian.Uint64(b[11:]), ExpireAt: int64(binary.LittleEndian.Uint64(b[19:])),
		}
		end := hintKeyBytes + int(binary.LittleEndian.Uint16(b[1:]))
		if end > len(b) || end == hintKeyBytes {
			return n, fmt.Errorf("key of %d bytes is out of bounds", end-hintKeyBytes)
		}
		k.Key = b[hintKeyBytes:end:end]
		if onKey != nil {
			onKey(k)
		}
		b = b[end:]
		n++
	}
	return n, nil
}

// WriteHint makes the hint of a segment. It passes each frame to onRead, which may be nil. An error
// from onRead ends WriteHint. The caller must sync the directory.
func WriteHint(fs vfs.FS, dir string, seg *Segment, onRead func(f *Frame) error) error {
	w, err := NewHintWriter(fs, dir, seg)
	if err != nil {
		return err
	}
	err = seg.Scan(func(f *Frame, p *Entry) error {
		if onRead != nil {
			if err := onRead(f); err != nil {
				return err
			}
		}
		return w.addEntry(seg.Kind, f, p)
	})
	if err != nil {
		w.Abort()
		return err
	}
	return w.Finish(seg.Size.Load())
}

func (w *HintWriter) addEntry(kind SegmentKind, f *Frame, p *Entry) error {
	w.header.Time = max(w.header.Time, p.Time)
	w.header.LastTerm = f.Term
	if kind == LogSegment {
		w.header.last = frameMark{f.Offset, f.CRC}
		if err := w.addPlace(f.Index, Place{Offset: uint32(f.Offset / FrameAlign), Prev: p.Prev}); err != nil {
			return err
		}
	}
	for i := range p.Records {
		r := &p.Records[i]
		if r.Flags&FlagClear != 0 {
			w.header.Cleared = r.Version
			continue
		}
		if err := w.AddKey(r); err != nil {
			return err
		}
	}
	return nil
}
