package bitcask

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/bitcask/internal/keydir"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// Staging is a received and verified checkpoint, in a directory beside the live files.
type Staging struct {
	store      *Store
	dir        string
	checkpoint disk.Checkpoint
	segments   map[uint32]*segment
	hints      map[uint32]*disk.HintReader
}

// Receive reads the stream of a checkpoint up to its end, and checks every frame. As soon as the
// header has arrived, Receive calls accept with what the sender saved with the checkpoint. An error
// from accept ends Receive. The store stays as it is until Adopt.
func (s *Store) Receive(r io.Reader, accept func(info []byte) error) (*Staging, error) {
	if err := s.health.writable(); err != nil {
		return nil, err
	}
	id, err := s.files.newSegmentID()
	if err != nil {
		return nil, err
	}
	st := &Staging{
		store: s, dir: filepath.Join(s.path, fmt.Sprintf("%s%08d", disk.StagingPrefix, id)),
		segments: map[uint32]*segment{}, hints: map[uint32]*disk.HintReader{},
	}
	if err := s.fs.MkdirAll(st.dir); err != nil {
		return nil, fmt.Errorf("bitcask: make %s: %w", st.dir, err)
	}
	err = st.read(r, accept)
	if err == nil {
		err = st.verify()
	}
	if err != nil {
		st.Abort()
		return nil, fmt.Errorf("bitcask: receive a checkpoint: %w", err)
	}
	return st, nil
}

func (st *Staging) read(r io.Reader, accept func(info []byte) error) error {
	header, err := readStreamHeader(r)
	if err != nil {
		return err
	}
	st.checkpoint = header.Checkpoint
	if err := accept(st.checkpoint.Info); err != nil {
		return err
	}
	for i := range st.checkpoint.Segments {
		m := &st.checkpoint.Segments[i]
		if m.ID, err = st.store.files.newSegmentID(); err != nil { // from here on the segment has an id of this store
			return err
		}
		if err := st.readFile(r, disk.SegmentName(st.dir, m.ID), m.Size); err != nil {
			return err
		}
		if n := header.HintBytes[i]; n > 0 {
			if _, err := io.CopyN(io.Discard, r, n+4); err != nil {
				return fmt.Errorf("read a hint: %w", err)
			}
		}
	}
	if _, err := io.ReadFull(r, make([]byte, 1)); !errors.Is(err, io.EOF) {
		return errors.Join(errors.New("the stream does not end where it should"), err)
	}
	return nil
}

// receiveBytes is the size of one write to a received segment.
const receiveBytes = 256 << 10

// readFile writes the next size bytes of the stream to a file, and compares their CRC with the
// sender's.
func (st *Staging) readFile(r io.Reader, name string, size int64) (err error) {
	file, err := st.store.fs.Create(name)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	sum := crc32.New(disk.Castagnoli)
	buf, out := make([]byte, receiveBytes), disk.WriteOut{File: file} // one large sync would hold up others on this disk
	for at := int64(0); at < size; {
		p := buf[:min(size-at, receiveBytes)]
		if _, err := io.ReadFull(io.TeeReader(r, sum), p); err != nil {
			return fmt.Errorf("read a segment: %w", err)
		}
		if _, err := file.WriteAt(p, at); err != nil {
			return err
		}
		at += int64(len(p))
		if err := out.UpTo(at); err != nil {
			return err
		}
	}
	var sent [4]byte
	if _, err := io.ReadFull(r, sent[:]); err != nil {
		return fmt.Errorf("read the checksum of a segment: %w", err)
	}
	if want, got := binary.LittleEndian.Uint32(sent[:]), sum.Sum32(); got != want {
		return fmt.Errorf("a segment was sent with checksum %08x and arrived with %08x", want, got)
	}
	return file.Sync()
}

// verify checks every frame that arrived, and makes the hints from these frames. Hints in the
// stream are ignored: otherwise, a wrong hint could spread to every replica.
func (st *Staging) verify() error {
	for _, m := range st.checkpoint.Segments {
		if err := st.verifySegment(m); err != nil {
			return err
		}
	}
	return st.store.fs.SyncDir(st.dir)
}

func (st *Staging) verifySegment(m disk.SegmentMeta) error {
	s := st.store
	seg, err := openSegment(s.fs, st.dir, m)
	if err != nil {
		return err
	}
	st.segments[seg.ID] = seg
	limit := st.checkpoint.AppliedIndex
	err = disk.WriteHint(s.fs, st.dir, seg.Segment, func(f *disk.Frame) error {
		if f.Index > limit {
			return &CorruptError{File: seg.Name, Offset: f.Offset, Reason: fmt.Sprintf("entry %d lies beyond the checkpoint's index %d", f.Index, limit)}
		}
		return nil
	})
	if err != nil {
		return err
	}
	h, err := disk.OpenHint(s.fs, st.dir, seg.Segment)
	if err != nil {
		return err
	}
	st.hints[seg.ID] = h
	seg.hinted.Store(true)
	return nil
}

// Info returns what the sender saved with the checkpoint.
func (st *Staging) Info() []byte { return st.checkpoint.Info }

// Abort deletes the staging. After a successful Adopt it does nothing.
func (st *Staging) Abort() {
	st.closeHints()
	for _, seg := range st.segments { // a failed Adopt may have moved their files out of the staging directory
		seg.retired.Store(st.store.health.poison.Load() == nil) // if the store is poisoned, the manifest may name the segment
		seg.release(st.store.fs, st.store.path)
	}
	st.segments = nil
	_ = disk.RemoveStaging(st.store.fs, st.dir) // if this fails, the next Open removes it
}

func (st *Staging) closeHints() {
	for _, h := range st.hints {
		h.Close()
	}
	st.hints = nil
}

// Adopt replaces the whole contents of the store, including the log, with a received checkpoint.
// The new contents become the saved checkpoint, with the name and info from the given
// CheckpointInfo. Adopt is all or nothing, even if the process crashes.
//
// Afterwards the log is empty. It continues after the index of the staging, or after
// CheckpointInfo.Index if that is higher.
//
// The old keydir is freed before the new one is loaded, so that memory need not hold both. Reads of
// keys wait meanwhile (see Adopting). If the files that it has just read cannot be read then, the
// store is poisoned with ErrCorrupt, and reads fail as in a closed store.
func (s *Store) Adopt(st *Staging, as CheckpointInfo) error {
	if st.segments == nil {
		return errors.New("bitcask: adopt: the received checkpoint was deleted")
	}
	s.visible.replacing.Store(true) // long before reads have to wait, so that those under way can end
	defer s.visible.replacing.Store(false)
	if err := st.checkReadable(); err != nil {
		return fmt.Errorf("bitcask: adopt: %w", err)
	}
	s.foreground.RLock() // Close waits until the old contents are gone
	defer s.foreground.RUnlock()
	job := adoption{store: s, staging: st}
	unused, err := job.replaceContents(as)
	s.visible.readers.wait() // gets may still be reading the old contents
	s.files.releaseEach(unused)
	if err != nil {
		return fmt.Errorf("bitcask: adopt: %w", err)
	}
	st.closeHints()
	st.segments = nil
	_ = disk.RemoveStaging(s.fs, st.dir) // it is empty by now; if this fails, the next Open removes it
	s.merges.wake.Notify()
	return nil
}

// checkReadable reads what the loader will need, while a failure still leaves the store as it is.
// That also brings the hints into the page cache before readers have to wait for them.
func (st *Staging) checkReadable() error {
	for _, seg := range disk.ByID(st.segments) {
		if st.hints[seg.ID].Each(nil, nil) == nil {
			continue
		}
		if err := seg.Scan(nil); err != nil {
			return err
		}
	}
	return nil
}

// adoption is one call of Adopt, which replaces the contents of a store with those of a staging.
type adoption struct {
	store   *Store
	staging *Staging
}

// replaceContents returns the segments that the caller must release, also after an error.
func (a adoption) replaceContents(as CheckpointInfo) (unused []*segment, err error) {
	s, st := a.store, a.staging
	s.merges.lock.preempt()
	defer s.merges.lock.Unlock()
	s.appender.mu.Lock()
	defer s.appender.mu.Unlock()
	s.committer.mu.Lock()
	defer s.committer.mu.Unlock()
	meta := st.checkpoint
	meta.Name, meta.Info = as.Name, slices.Clone(as.Info)
	if as.Index > meta.AppliedIndex {
		meta.AppliedIndex, meta.AppliedTerm = as.Index, as.Term
	}
	if err := s.health.writable(); err != nil {
		return nil, err
	}
	if applied, _ := s.Applied(); meta.AppliedIndex < applied {
		return nil, fmt.Errorf("the checkpoint ends at index %d, the store is at %d already", meta.AppliedIndex, applied)
	}
	if err := st.moveFiles(); err != nil {
		return nil, s.health.failWrite(err)
	}
	active, err := s.files.beginSegment(disk.LogSegment)
	if err != nil {
		return nil, s.health.failWrite(err)
	}
	point := commitPoint{index: meta.AppliedIndex, term: meta.AppliedTerm, cleared: meta.Cleared, time: meta.Time}
	s.files.mu.Lock()
	defer s.files.mu.Unlock()
	s.files.beforeAdopt.Store(new(s.files.manifest.Checkpoints))
	defer s.files.beforeAdopt.Store(nil)
	err = s.files.editLocked(func(m *disk.Manifest) {
		m.AppliedIndex, m.AppliedTerm, m.Cleared, m.Time = point.index, point.term, point.cleared, point.time
		m.Forgotten = point.index
		m.Segments = append(slices.Clone(meta.Segments), disk.SegmentMeta{ID: active.ID, UID: active.UID, Kind: disk.LogSegment, Synced: disk.SegmentHeaderBytes})
		m.Active = active.ID
		m.Checkpoints = []disk.Checkpoint{meta}
	})
	if err != nil {
		active.retired.Store(s.health.poison.Load() == nil)
		active.release(s.fs, s.path)
		return nil, err
	}
	return a.switchTo(active, point)
}

// errAdopting cancels work on contents that are about to be replaced. It is not a failure.
var errAdopting = errors.New("other contents are being adopted")

// mergeLock allows one job at a time to work on whole segments: a merge, the making of a hint, or
// Adopt. The rules for dropping tombstones assume that only one merge runs at a time. Short jobs
// call Lock, and long ones hold, so that Adopt need not wait for them.
type mergeLock struct {
	sync.Mutex
	giveWay  atomic.Pointer[context.CancelCauseFunc] // cancels the last job that has called hold
	adopting atomic.Int32                            // number of Adopt calls that wait for the lock
	// adoptsNext is locked while Adopt waits. Otherwise a job that has given way could take the
	// lock again and again, before Adopt gets to run.
	adoptsNext sync.Mutex
}

// preempt takes the lock for Adopt, and cancels a long job that holds it. Adopt replaces the
// contents anyway, and a replica does not vote while it waits.
func (l *mergeLock) preempt() {
	l.adopting.Add(1)
	defer l.adopting.Add(-1)
	l.adoptsNext.Lock()
	defer l.adoptsNext.Unlock()
	if end := l.giveWay.Load(); end != nil {
		(*end)(errAdopting)
	}
	l.Lock()
}

// hold takes the lock for a long job. The caller must call release. When Adopt needs the lock, the
// returned context ends with errAdopting.
func (l *mergeLock) hold(ctx context.Context) (_ context.Context, release func()) {
	l.adoptsNext.Lock()
	l.adoptsNext.Unlock() //nolint:staticcheck // only the wait matters
	l.Lock()
	ctx, end := context.WithCancelCause(ctx)
	l.giveWay.Store(&end)
	if l.adopting.Load() > 0 {
		end(errAdopting)
	}
	return ctx, func() {
		end(nil)
		l.Unlock()
	}
}

// moveFiles gives the files their final names. Until the manifest names them, a restart removes
// them.
func (st *Staging) moveFiles() error {
	s := st.store
	for _, seg := range disk.ByID(st.segments) {
		for _, from := range []string{disk.HintName(st.dir, seg.ID), disk.SegmentName(st.dir, seg.ID)} {
			if err := s.fs.Rename(from, filepath.Join(s.path, filepath.Base(from))); err != nil {
				return fmt.Errorf("move %s into place: %w", from, err)
			}
		}
		seg.Name = disk.SegmentName(s.path, seg.ID)
	}
	if err := s.fs.SyncDir(s.path); err != nil {
		return &disk.SyncError{Err: fmt.Errorf("sync %s: %w", s.path, err)}
	}
	return nil
}

// switchTo makes the adopted contents visible and returns the old ones. The manifest already names
// the new ones.
func (a adoption) switchTo(active *segment, point commitPoint) (unused []*segment, err error) {
	s, st := a.store, a.staging
	a.beginInterim()
	err = a.loadKeys()

	s.files.beforeAdopt.Store(nil) // from here on, Checkpoints waits until all is replaced
	s.log.restartAfter(point.index)
	s.committer.queue.Lock()
	s.committer.pending = nil
	s.committer.queue.Unlock()

	s.visible.Lock()
	s.visible.replacing.Store(false) // before anybody can see the new applied index
	for _, seg := range s.visible.segments {
		seg.retired.Store(true)
		unused = append(unused, seg)
	}
	if err == nil {
		s.visible.beginOrdersLocked()
		s.visible.segments = maps.Clone(st.segments)
		s.visible.segments[active.ID] = active
		s.visible.publishLocked()
		s.committer.point.Store(point) // last, because a reader that sees the new applied index must also find the new contents
	} else {
		s.health.poison.Store(&err)
		s.visible.segments = nil
		s.visible.publishLocked()
	}
	close(s.visible.interim.over)
	s.visible.interim = nil
	s.visible.batches.Add(1)
	s.visible.Unlock()
	if err != nil {
		return append(unused, active), err
	}
	s.appender.begin(active)
	s.appender.active.MapBytes = s.opts.SegmentBytes
	pins := make(map[uint32]*segment, len(st.segments))
	for id, seg := range st.segments {
		seg.acquire()
		pins[id] = seg
	}
	return append(unused, s.files.replacePinsLocked(pins)...), nil
}

// viewsTimeout limits how long Adopt waits for the readers of the old keydir.
const viewsTimeout = 10 * time.Second

// beginInterim replaces the keydir and the orders with empty ones, and frees the old ones.
func (a adoption) beginInterim() {
	s := a.store
	s.visible.Lock()
	s.visible.batches.Add(1) // gets take the lock, and so find the interim
	s.visible.detachPinsLocked()
	keys, orders := s.visible.keys, s.visible.orders
	s.visible.interim = s.visible.newInterimLocked()
	s.visible.keys, s.visible.orders = keydir.New(s.opts.HashSeed), orders.successor()
	s.visible.Unlock()
	keys.Close()
	orders.clear()
	// Open pins and scans still hold the old keydir. If another such keydir would not fit, give them
	// time to end. The wait has a limit, because their readers may be waiting for the new keys.
	ctx, cancel := context.WithTimeout(s.ctx, viewsTimeout)
	defer cancel()
	for ctx.Err() == nil && keys.Bytes() > leastRoomBytes && keys.Bytes() > s.freeMemory()/2 {
		wait.For(ctx, 10*time.Millisecond)
	}
}

// loadKeys fills the keydir with the staging's keys, during an interim.
func (a adoption) loadKeys() error {
	s, st := a.store, a.staging
	keys, c := s.visible.keys, &st.checkpoint
	l := &loader{store: s, keys: keys, segments: st.segments, hints: st.hints, point: commitPoint{index: c.AppliedIndex, cleared: c.Cleared}}
	err := l.loadKeys()
	if err == nil {
		return nil
	}
	keys.Close()
	if !errors.Is(err, ErrCorrupt) {
		err = fmt.Errorf("%w: %w", ErrPoisoned, err)
	}
	return err
}
