package bitcask

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"math"
	"slices"

	"github.com/raftcask/raftcask/bitcask/internal/backup"
	"github.com/raftcask/raftcask/bitcask/internal/disk"
)

// Checkpoint is the exact state of a store at one index. It consists of the store's segments. The
// newest one counts only up to the frame of that index. Taking a checkpoint needs no I/O and copies
// nothing. Its files stay until Release. A saved checkpoint survives restarts, and keeps its files
// until the next checkpoint is saved, or until the store needs their space on a full disk.
type Checkpoint struct {
	store    *Store
	meta     disk.Checkpoint
	segments []*segment // the checkpoint holds a reference to each
}

// CheckpointInfo describes a saved checkpoint.
type CheckpointInfo struct {
	Name        string
	Index, Term uint64
	Info        []byte // as given to Save
	// Emptied: the store gave up the checkpoint's files to make room on a full disk. The caller
	// should save a newer checkpoint.
	Emptied bool
}

// Checkpoint captures everything that is committed now. The caller must release it.
func (s *Store) Checkpoint() (*Checkpoint, error) {
	s.committer.mu.RLock()
	defer s.committer.mu.RUnlock()
	s.log.mu.RLock()
	defer s.log.mu.RUnlock()
	s.visible.RLock()
	defer s.visible.RUnlock()
	if s.visible.segments == nil {
		return nil, ErrClosed
	}
	point := s.committer.point.Load()
	c := &Checkpoint{store: s, meta: disk.Checkpoint{
		AppliedIndex: point.index, AppliedTerm: point.term, Cleared: point.cleared, Time: point.time,
	}}
	for _, seg := range disk.ByID(s.visible.segments) {
		m := describe(seg)
		switch {
		case seg.first == 0 || (seg.Kind == disk.LogSegment && seg.first > point.index):
			continue // nothing in it is committed
		case seg.Kind == disk.LogSegment && (seg.last > point.index || seg.ID == point.segment):
			m.Size, m.Last = point.end, point.index
		}
		seg.acquire()
		c.segments = append(c.segments, seg)
		c.meta.Segments = append(c.meta.Segments, m)
	}
	return c, nil
}

// Index returns the index of the last entry in the checkpoint.
func (c *Checkpoint) Index() uint64 { return c.meta.AppliedIndex }

// Term returns the term of the last entry in the checkpoint.
func (c *Checkpoint) Term() uint64 { return c.meta.AppliedTerm }

// Release releases the files.
func (c *Checkpoint) Release() {
	for _, seg := range c.segments {
		seg.release(c.store.fs, c.store.path)
	}
	c.segments = nil
}

// Save records the checkpoint in the manifest under a name, with opaque info from the caller. The
// checkpoint replaces the previously saved one. Save fails if the previous one has a higher index.
func (c *Checkpoint) Save(name string, info []byte) error {
	s := c.store
	s.foreground.RLock() // Close waits for Save, because another process may open the store after Close
	defer s.foreground.RUnlock()
	// In a store that does not sync every write, the end of the checkpoint may be in memory only.
	if err := s.Sync(); err != nil {
		return err
	}
	meta := c.meta
	meta.Name, meta.Info = name, slices.Clone(info)
	return s.reserves.borrowFor(func() error {
		before, err := c.saveAs(meta)
		s.files.releaseEach(before)
		return err
	})
}

// saveAs writes meta to the manifest as the saved checkpoint. It returns the segments of the
// previously saved checkpoint, which the caller must release.
func (c *Checkpoint) saveAs(meta disk.Checkpoint) (before []*segment, err error) {
	s := c.store
	s.files.mu.Lock()
	defer s.files.mu.Unlock()
	for _, old := range s.files.manifest.Checkpoints {
		if old.AppliedIndex > meta.AppliedIndex {
			return nil, fmt.Errorf("bitcask: save checkpoint %q at index %d: %q at index %d is newer", meta.Name, meta.AppliedIndex, old.Name, old.AppliedIndex)
		}
	}
	if err := s.files.editLocked(func(m *disk.Manifest) { m.Checkpoints = []disk.Checkpoint{meta} }); err != nil {
		if s.health.poison.Load() != nil { // the new manifest may be on disk: keep what it names
			for _, seg := range c.segments {
				seg.retired.Store(false)
			}
		}
		return nil, fmt.Errorf("save checkpoint %q: %w", meta.Name, err)
	}
	pins := make(map[uint32]*segment, len(c.segments))
	for _, seg := range c.segments {
		seg.acquire()
		seg.retired.Store(false) // a merge may have retired it since the checkpoint was taken, but now the manifest names it again
		pins[seg.ID] = seg
	}
	return s.files.replacePinsLocked(pins), nil
}

// checkpointKeeps reports whether the saved checkpoint keeps space that makeRoom could free: a
// segment that is no longer live, or the segment seg, which makeRoom would merge.
func (f *fileSet) checkpointKeeps(seg *segment) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	live := f.visible.liveSegments()
	for id, pinned := range f.pinned {
		if pinned == seg || live[id] == nil {
			return true
		}
	}
	return false
}

// emptyCheckpoint releases the segments of the saved checkpoint. A node always has one, and merges
// free no room while the checkpoint keeps the segments that they replaced.
func (f *fileSet) emptyCheckpoint() error {
	f.mu.Lock()
	err := f.editLocked(func(m *disk.Manifest) {
		for i := range m.Checkpoints {
			m.Checkpoints[i].Segments, m.Checkpoints[i].Emptied = nil, true
		}
	})
	var before []*segment
	if err == nil {
		before = f.replacePinsLocked(map[uint32]*segment{})
	}
	f.mu.Unlock()
	f.releaseEach(before)
	return err
}

// replacePinsLocked replaces the segments that the saved checkpoint keeps. It returns the previous
// ones, which the caller must release. The release removes those that the manifest no longer names.
func (f *fileSet) replacePinsLocked(pins map[uint32]*segment) (before []*segment) {
	live := f.visible.liveSegments()
	for id, seg := range f.pinned {
		if pins[id] == nil && live[id] == nil {
			seg.retired.Store(true)
		}
		before = append(before, seg)
	}
	f.setPinnedLocked(pins)
	return before
}

func (f *fileSet) setPinnedLocked(pins map[uint32]*segment) {
	f.pins.Lock()
	defer f.pins.Unlock()
	f.pinned = pins
}

// Checkpoints returns the saved checkpoints.
func (s *Store) Checkpoints() []CheckpointInfo {
	if saved := s.files.beforeAdopt.Load(); saved != nil {
		return infosOf(*saved)
	}
	s.files.mu.Lock()
	defer s.files.mu.Unlock()
	return infosOf(s.files.manifest.Checkpoints)
}

func infosOf(saved []disk.Checkpoint) (list []CheckpointInfo) {
	for _, c := range saved {
		list = append(list, CheckpointInfo{Name: c.Name, Index: c.AppliedIndex, Term: c.AppliedTerm, Info: slices.Clone(c.Info), Emptied: c.Emptied})
	}
	return list
}

// OpenCheckpoint returns the saved checkpoint of that name. The caller must release it.
func (s *Store) OpenCheckpoint(name string) (*Checkpoint, error) {
	if s.health.closed.Load() {
		return nil, ErrClosed
	}
	s.files.mu.Lock()
	defer s.files.mu.Unlock()
	for _, meta := range s.files.manifest.Checkpoints {
		if meta.Name != name {
			continue
		}
		if meta.Emptied {
			return nil, fmt.Errorf("%w: the files of checkpoint %q were deleted to make room on a full disk; there will be a newer one", ErrNotFound, name)
		}
		c := &Checkpoint{store: s, meta: meta}
		for _, m := range meta.Segments {
			seg := s.files.pinned[m.ID]
			seg.acquire()
			c.segments = append(c.segments, seg)
		}
		return c, nil
	}
	return nil, fmt.Errorf("%w: no checkpoint %q", ErrNotFound, name)
}

// BackupReport says what a backup contains and how much was copied.
type BackupReport = backup.Report

// Backup copies the current state of the store into the directory dst, while reads, writes and
// merges continue. dst must be empty or missing, or hold an older backup of this store that nobody
// has written to. If there is an older backup, Backup copies only new segments, and checks the
// others by id, length and CRC. The older backup stays valid until the new one is complete. If the
// store is damaged, Backup returns an error that names the file and the offset. Salvage can copy
// the rest.
func (s *Store) Backup(ctx context.Context, dst string) (BackupReport, error) {
	c, err := s.Checkpoint()
	if err != nil {
		return BackupReport{}, err
	}
	defer c.Release()
	if err := c.sync(); err != nil {
		return BackupReport{}, err
	}
	source := &backup.Source{Path: s.path, StoreID: s.files.storeID(), Meta: c.meta}
	for _, seg := range c.segments {
		source.Files = append(source.Files, seg.Segment)
	}
	report, err := backup.Make(ctx, disk.Writable(s.fs), dst, source)
	if err != nil {
		err = fmt.Errorf("bitcask: back up %s into %s: %w", s.path, dst, err)
	}
	return report, err
}

// Restore creates a store in dst from the backup in src. dst must be empty or missing. Restore
// checks every frame. If one is damaged, Restore returns an error that names the file and the
// offset. Open refuses an incomplete dst. src is not changed.
func Restore(ctx context.Context, src, dst string, options *Options) (BackupReport, error) {
	opts, err := options.withDefaults()
	if err != nil {
		return BackupReport{}, err
	}
	report, err := backup.Restore(ctx, opts.FS, src, dst)
	if err != nil {
		err = fmt.Errorf("bitcask: restore %s into %s: %w", src, dst, err)
	}
	return report, err
}

// ID returns the id of the store, which its copies and backups share. Restore gives the new store
// an id of its own.
func (s *Store) ID() string { return s.files.storeID().String() }

// Renew gives a copied store an id of its own. Call it before you write to the copy. With the old
// id, a backup of the copy could replace a newer backup of the original.
func (s *Store) Renew() error {
	return s.files.edit(func(m *disk.Manifest) { m.StoreID = disk.NewUID() })
}

func (f *fileSet) storeID() disk.UID {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.manifest.StoreID
}

// A checkpoint is sent as one stream:
//
//	"RCASKSTM" | format u32 | length u32 | JSON of streamHeader | CRC32C u32 of all before it
//	then for each segment: its bytes | CRC32C u32 | its hint's bytes | CRC32C u32
//
// The hint and its CRC may be missing. Only older versions send hints, and receivers ignore them.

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
		if m.Size < disk.SegmentHeaderBytes || m.Size > math.MaxUint32 || h.HintBytes[i] < 0 || (m.Kind != disk.LogSegment && m.Kind != disk.MergedSegment) {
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
