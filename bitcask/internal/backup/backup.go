// Package backup copies the files of a checkpoint into a directory, and makes a store from such a
// copy.
//
// A backup looks like a store: segments, and a MANIFEST that names them. So Verify, Dump, Salvage
// and OpenReadOnly also work on a backup. A saved checkpoint with the name backupName marks the
// manifest as that of a backup.
//
// Make first copies new segments into a staging directory, and replaces the manifest last. If Make
// is interrupted, the next call uses the undamaged copies.
//
// The checkpoint may be in another process (remote.go), and the backup may be one stream
// (archive.go).
package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"path/filepath"
	"slices"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

const (
	backupName = "backup"
	copyBytes  = 1 << 20 // of one read from the source
)

// Report says what a backup contains and how much was copied.
type Report struct {
	Index          uint64 `json:"index"` // of the last entry in the backup
	Term           uint64 `json:"term"`  // of that entry; 0 unless the store is replicated
	Segments       int    `json:"segments"`
	Bytes          int64  `json:"bytes"`           // size of all segments in the backup
	CopiedSegments int    `json:"copied_segments"` // segments that the backup did not have yet
	CopiedBytes    int64  `json:"copied_bytes"`
}

// Source is what a backup copies: the files of a checkpoint.
type Source struct {
	Path    string // of the store; only for messages
	StoreID disk.UID
	Meta    disk.Checkpoint
	Files   []*disk.Segment // open, in the order of Meta.Segments

	Progress func(done, total int64) // may be nil
	// Finish, if not nil, is called after the last read. Its error keeps the copy from being used.
	Finish func() error
	once   bool // Files can be read only once, in order
}

// progress returns a function that reports how many bytes are done.
func (s *Source) progress() func(done int64) {
	var total int64
	for _, m := range s.Meta.Segments {
		total += m.Size
	}
	return func(done int64) {
		if s.Progress != nil {
			s.Progress(done, total)
		}
	}
}

// Make creates a backup of source in dst, or updates the one that is there.
func Make(ctx context.Context, fs vfs.FS, dst string, source *Source) (Report, error) {
	b := &backup{ctx: ctx, fs: fs, dst: dst, staging: filepath.Join(dst, disk.BackupStaging), source: source, nextID: 1}
	err := b.run()
	return b.report, err
}

// Restore creates a store in dst from the backup in src. The new store gets an id of its own. With
// the id of the old store, a backup of the new store could replace a backup of the old one.
func Restore(ctx context.Context, fs vfs.FS, src, dst string) (Report, error) {
	source := &Source{Path: src, StoreID: disk.NewUID()}
	set, err := disk.OpenWhole(disk.ReadOnly(fs), src, func(m *disk.Manifest) ([]disk.SegmentMeta, error) {
		if m == nil {
			return nil, fmt.Errorf("%w: there is no %s", disk.ErrNoBackup, disk.ManifestName)
		}
		c := backupIn(m)
		if c == nil {
			return nil, fmt.Errorf("%w: it is a store, not a backup: back it up first", disk.ErrNoBackup)
		}
		source.Meta = *c
		return c.Segments, nil
	})
	if err != nil {
		return Report{}, err
	}
	defer set.Close()
	source.Files = set.Segments
	return restore(ctx, fs, source, dst, set.Manifest.NextID)
}

func restore(ctx context.Context, fs vfs.FS, source *Source, dst string, nextID uint32) (Report, error) {
	if err := disk.CheckEmpty(fs, dst); err != nil {
		return Report{}, err
	}
	// The copy needs no staging directory: until it is complete, dst has segments but no manifest,
	// and Open refuses that.
	b := &backup{ctx: ctx, fs: fs, dst: dst, staging: dst, source: source, nextID: nextID, restore: true}
	err := b.run()
	return b.report, err
}

// backup is one call of Make or Restore.
type backup struct {
	ctx      context.Context
	fs       vfs.FS
	dst      string
	staging  string
	source   *Source
	restore  bool           // dst becomes a store, with hints, and without a saved checkpoint
	old      *disk.Manifest // the previous backup, nil if there is none
	nextID   uint32
	report   Report
	progress func(done int64)
	done     int64 // the last argument of progress
}

// run keeps the previous backup intact until the new one is complete.
func (b *backup) run() (err error) {
	b.progress = b.source.progress()
	if err := vfs.MakeDir(b.fs, b.dst); err != nil {
		return err
	}
	if err := b.readOld(); err != nil { // check first, because a directory that is not a backup must not get a lock file
		return err
	}
	lock, err := b.fs.Lock(filepath.Join(b.dst, disk.LockName), "a copy of "+b.source.Path)
	if errors.Is(err, vfs.ErrLocked) {
		return fmt.Errorf("%w: %w", disk.ErrLocked, err)
	}
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	if err := b.readOld(); err != nil {
		return err
	}
	if b.old != nil {
		continues, err := b.continues(backupIn(b.old))
		if err != nil {
			return err
		}
		if !continues {
			return fmt.Errorf("%w: it holds a backup with entries that the store no longer has, because the store was rolled back to an older state; back up into another directory", disk.ErrNotEmpty)
		}
		// If the last backup was killed, its manifest may not be durable. The next step removes the
		// files that only the manifest before it names.
		if err := disk.ConfirmManifest(b.fs, b.dst, b.old); err != nil {
			return err
		}
	}
	if _, err := disk.RemoveUnnamed(b.fs, b.dst, b.old, disk.BackupStaging); err != nil { // an interrupted backup may have left segments with ids that are needed now
		return err
	}
	metas, err := b.gather()
	if err == nil && b.source.Finish != nil {
		err = b.source.Finish()
	}
	if err != nil {
		return err
	}
	m, err := b.moveIn(metas)
	if err != nil {
		return err
	}
	if err := disk.WriteManifest(b.fs, b.dst, m); err != nil { // this replaces the previous backup
		return err
	}
	if err := disk.SyncParents(b.fs, b.dst); err != nil {
		return err
	}
	_, err = disk.RemoveUnnamed(b.fs, b.dst, m, "")
	return err
}

// readOld finds the existing backup, and refuses a directory with anything else in it.
func (b *backup) readOld() error {
	m, err := disk.ReadManifest(b.fs, b.dst)
	if err != nil {
		return err
	}
	if m == nil {
		names, err := vfs.Contents(b.fs, b.dst)
		if err != nil {
			return err
		}
		if slices.Contains(names, disk.BackupStaging) {
			return nil // the first backup was interrupted
		}
		for _, name := range names {
			if name != disk.LockName {
				return fmt.Errorf("%w, and holds no backup: there is %s", disk.ErrNotEmpty, name)
			}
		}
		return nil
	}
	if backupIn(m) == nil {
		return fmt.Errorf("%w: it holds a store, not a backup", disk.ErrNotEmpty)
	}
	had, has := originOf(backupIn(m)).Cluster, originOf(&b.source.Meta).Cluster
	switch known := had != "" && has != ""; {
	case known && had != has:
		return fmt.Errorf("%w: it holds the backup of another cluster, %q (a restored cluster is a new one); back up into another directory", disk.ErrNotEmpty, had)
	case !known && m.StoreID != b.source.StoreID:
		return fmt.Errorf("%w: it holds the backup of another store, %s (this store may have been restored from that backup); back up into another directory", disk.ErrNotEmpty, m.StoreID)
	}
	if written, err := b.writtenSince(m); err != nil {
		return err
	} else if written {
		return fmt.Errorf("%w: it holds a backup that was opened as a store and written to; those writes would be lost; back up into another directory", disk.ErrNotEmpty)
	}
	if c := backupIn(m); c.AppliedIndex > b.source.Meta.AppliedIndex {
		return fmt.Errorf("the backup there is newer: it ends at index %d, the store at %d", c.AppliedIndex, b.source.Meta.AppliedIndex)
	}
	b.old, b.nextID = m, m.NextID
	return nil
}

// continues reports whether the source has the last entry of the backup. It also returns true if
// the source has already dropped that part of its log. It compares the data of the entries too: a
// store that was rolled back to an older state can write another entry with the same index and
// term.
func (b *backup) continues(c *disk.Checkpoint) (bool, error) {
	if o := originOf(&b.source.Meta); o.SkippedFrom < c.AppliedIndex && c.AppliedIndex < o.SkippedTo {
		return false, nil
	}
	var own, copied *disk.Frame
	for i, sm := range b.source.Meta.Segments {
		if mayHold(&sm, c.AppliedIndex) {
			if have := b.inOld(sm); have != nil && have.Last == c.AppliedIndex && b.isCopy(b.dst, *have, b.source.Files[i]) {
				return true, nil // and the source's segment need not be read
			}
			own = entryIn(b.source.Files[i], c.AppliedIndex)
		}
	}
	if own == nil {
		return true, nil
	}
	for _, sm := range c.Segments {
		if !mayHold(&sm, c.AppliedIndex) {
			continue
		}
		seg, err := disk.OpenSegment(disk.ReadOnly(b.fs), b.dst, sm)
		if vfs.IsOutOfDescriptors(err) {
			return false, err
		}
		if err == nil {
			copied = entryIn(seg, c.AppliedIndex)
			_ = seg.File.Close() // the file was only read
		}
	}
	if own.Term != c.AppliedTerm {
		return false, nil
	}
	if copied == nil {
		return true, nil
	}
	return bytes.Equal(copied.Data, own.Data) && bytes.Equal(copied.Ext, own.Ext), nil
}

func mayHold(sm *disk.SegmentMeta, index uint64) bool {
	return sm.Kind == disk.LogSegment && sm.First <= index && index <= sm.Last
}

// entryIn returns an entry of a log segment, or nil if it cannot be read.
func entryIn(seg *disk.Segment, index uint64) (found *disk.Frame) {
	_ = seg.Scan(func(f *disk.Frame, _ *disk.Entry) error { // if Scan fails before it reaches the entry, found stays nil
		if f.Index == index {
			found = new(*f)
			found.Data, found.Ext = bytes.Clone(f.Data), bytes.Clone(f.Ext)
			return io.EOF // ends the scan
		}
		return nil
	})
	return found
}

// writtenSince reports whether somebody has opened the backup as a store and written to it.
func (b *backup) writtenSince(m *disk.Manifest) (bool, error) {
	made := backupIn(m).AppliedIndex
	if m.AppliedIndex > made || slices.ContainsFunc(m.Segments, func(sm disk.SegmentMeta) bool { return sm.Last > made }) {
		return true, nil
	}
	// If the writer was killed, the manifest may not mention the last entries. So also check that
	// the active segment is empty, as it is in a backup.
	f, err := b.fs.OpenRead(disk.SegmentName(b.dst, m.Active))
	if errors.Is(err, iofs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	var first [disk.FrameHeaderBytes]byte
	_, err = f.ReadAt(first[:], disk.SegmentHeaderBytes)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return first != [disk.FrameHeaderBytes]byte{}, errors.Join(err, f.Close())
}

// backupIn returns the checkpoint that marks m as the manifest of a backup, nil if there is none.
func backupIn(m *disk.Manifest) *disk.Checkpoint {
	i := slices.IndexFunc(m.Checkpoints, func(c disk.Checkpoint) bool { return c.Name == backupName && !c.Emptied })
	if i < 0 {
		return nil
	}
	return &m.Checkpoints[i]
}

// gathered is a segment of the new backup. It is either in place already or in the staging
// directory, under its id in the source.
type gathered struct {
	meta   disk.SegmentMeta
	staged string // path; "" if the segment is in place
}

// gather copies the segments that the backup lacks, and checks all frames of every segment.
func (b *backup) gather() ([]gathered, error) {
	if err := b.fs.MkdirAll(b.staging); err != nil {
		return nil, err
	}
	if err := disk.SyncDir(b.fs, b.dst); err != nil { // if the backup is interrupted, readOld must find the staging directory
		return nil, err
	}
	if err := b.dropUseless(); err != nil {
		return nil, err
	}
	var list []gathered
	for i, seg := range b.source.Files {
		if err := b.ctx.Err(); err != nil {
			return nil, context.Cause(b.ctx)
		}
		meta := b.source.Meta.Segments[i]
		g, err := b.gatherOne(seg, meta)
		if err != nil {
			return nil, err
		}
		b.report.Segments++
		b.report.Bytes += meta.Size
		b.advance(b.report.Bytes)
		list = append(list, g)
	}
	b.report.Index, b.report.Term = b.source.Meta.AppliedIndex, b.source.Meta.AppliedTerm
	return list, nil
}

func (b *backup) advance(done int64) {
	b.done = done
	b.progress(done)
}

// dropUseless removes the copies of an interrupted backup that this one cannot use. They may take
// the room that it needs.
func (b *backup) dropUseless() error {
	if b.restore {
		return nil
	}
	useful := slices.DeleteFunc(slices.Clone(b.source.Meta.Segments), func(meta disk.SegmentMeta) bool {
		seg, err := disk.OpenSegment(disk.ReadOnly(b.fs), b.staging, meta)
		if err == nil {
			_ = seg.File.Close() // the file was only read
		}
		return err != nil
	})
	_, err := disk.RemoveUnnamed(b.fs, b.staging, &disk.Manifest{Segments: useful}, "")
	return err
}

func (b *backup) gatherOne(seg *disk.Segment, meta disk.SegmentMeta) (gathered, error) {
	have := b.inOld(meta)
	if have != nil && !b.isCopy(b.dst, *have, seg) {
		have = nil
	}
	if have != nil && have.Size == meta.Size {
		have.First, have.Last = meta.First, meta.Last
		return gathered{meta: *have}, nil
	}
	staged := disk.SegmentName(b.staging, meta.ID)
	if b.isCopy(b.staging, meta, seg) {
		return gathered{meta: meta, staged: staged}, b.confirmCopy(staged, meta)
	}
	if err := b.fs.Remove(staged); err != nil && !errors.Is(err, iofs.ErrNotExist) {
		return gathered{}, err
	}
	copied, err := b.copySegment(staged, seg, meta.Size, have)
	if err != nil {
		return gathered{}, fmt.Errorf("copy %s: %w", seg.Name, err)
	}
	if err := b.finishSegment(meta); err != nil {
		if b.source.once {
			return gathered{}, fmt.Errorf("%s in %s: %w", seg.Name, b.source.Path, err)
		}
		// If the copy is damaged because the source is, report the damage in the source.
		if damage := firstDamage(seg, meta.Size); damage != nil {
			return gathered{}, damage
		}
		return gathered{}, err
	}
	b.report.CopiedSegments++
	b.report.CopiedBytes += copied
	if b.restore {
		staged = ""
	}
	return gathered{meta: meta, staged: staged}, nil
}

// finishSegment reads all frames of a new copy, and makes a hint if the copy will be part of a
// store.
func (b *backup) finishSegment(meta disk.SegmentMeta) error {
	if !b.restore {
		_, _, err := b.checkCopy(b.staging, meta)
		return err
	}
	seg, err := disk.OpenSegment(b.fs, b.dst, meta)
	if err != nil {
		return err
	}
	defer func() { _ = seg.File.Close() }() // it was synced when it was copied
	return disk.WriteHint(b.fs, b.dst, seg, nil)
}

// inOld finds the segment in the previous backup. It may have been shorter then.
func (b *backup) inOld(meta disk.SegmentMeta) *disk.SegmentMeta {
	if b.old == nil {
		return nil
	}
	for _, have := range backupIn(b.old).Segments {
		if have.UID == meta.UID && have.Size <= meta.Size {
			return &have
		}
	}
	return nil
}

// isCopy reports whether a file is an undamaged copy of the start of seg. It reads the whole copy,
// but compares only the CRC of the last frame with the source, because that CRC depends on all
// earlier frames.
func (b *backup) isCopy(dir string, meta disk.SegmentMeta, seg *disk.Segment) bool {
	last, seed, err := b.checkCopy(dir, meta)
	if err != nil || seed != seg.Seed {
		return false
	}
	if last.Offset == 0 {
		return true // there are no frames
	}
	var header [disk.FrameHeaderBytes]byte
	if _, err := seg.ReadAt(header[:], last.Offset); err != nil {
		return false
	}
	h, err := disk.ParseFrameHeader(header[:], seg.Seed, last.Offset)
	return err == nil && h.CRC == last.CRC
}

// checkCopy reads all frames of a file that should be a complete segment of meta.Size bytes.
func (b *backup) checkCopy(dir string, meta disk.SegmentMeta) (last disk.Frame, seed uint32, err error) {
	seg, err := disk.OpenSegment(disk.ReadOnly(b.fs), dir, meta)
	if err != nil {
		return disk.Frame{}, 0, err
	}
	defer func() { _ = seg.File.Close() }() // the file was only read
	size, err := seg.File.Size()
	if err == nil && size != meta.Size {
		err = &disk.CorruptError{File: seg.Name, Offset: meta.Size, Reason: fmt.Sprintf("the file has %d bytes", size)}
	}
	if err == nil {
		err = seg.Scan(func(f *disk.Frame, _ *disk.Entry) error {
			if f.Offset/copyBytes != last.Offset/copyBytes {
				b.progress(b.done) // see Remote.Progress
			}
			last = *f
			return nil
		})
	}
	return last, seg.Seed, err
}

// firstDamage returns the first damage in the first size bytes of a segment.
func firstDamage(seg *disk.Segment, size int64) error {
	if err := seg.CheckHeader(); err != nil {
		return err
	}
	w := &disk.Walker{Seg: seg, Limit: size}
	_, err := w.Walk()
	return err
}

// moveIn moves the new segments into the backup under new ids, and creates an empty active segment,
// in which the log can continue after the checkpoint. It makes all names durable, and returns the
// manifest to write.
func (b *backup) moveIn(list []gathered) (*disk.Manifest, error) {
	meta := b.source.Meta
	meta.Name, meta.Segments = backupName, nil
	for _, g := range list {
		if g.staged != "" {
			g.meta.ID = b.takeID()
			if err := b.fs.Rename(g.staged, disk.SegmentName(b.dst, g.meta.ID)); err != nil {
				return nil, err
			}
		}
		meta.Segments = append(meta.Segments, g.meta)
	}
	slices.SortFunc(meta.Segments, func(a, b disk.SegmentMeta) int { return int(int64(a.ID) - int64(b.ID)) })
	active, err := disk.CreateSegment(b.fs, b.dst, b.takeID(), disk.LogSegment, b.source.StoreID) // this also syncs the directory
	if err != nil {
		return nil, err
	}
	if err := active.File.Close(); err != nil {
		return nil, err
	}
	m := manifestOf(b.source.StoreID, meta, active.ID, active.UID)
	if !b.restore {
		m.Checkpoints = []disk.Checkpoint{meta}
	}
	return m, m.Validate()
}

// manifestOf describes a store that consists of a checkpoint and an empty active segment, which has
// the highest id.
func manifestOf(store disk.UID, meta disk.Checkpoint, active uint32, uid disk.UID) *disk.Manifest {
	return &disk.Manifest{
		Format: disk.ManifestFormat, StoreID: store, NextID: active + 1,
		AppliedIndex: meta.AppliedIndex, AppliedTerm: meta.AppliedTerm, Cleared: meta.Cleared, Time: meta.Time, Forgotten: meta.AppliedIndex,
		Segments: append(slices.Clone(meta.Segments), disk.SegmentMeta{ID: active, UID: uid, Kind: disk.LogSegment, Synced: disk.SegmentHeaderBytes}),
		Active:   active,
	}
}

func (b *backup) takeID() uint32 {
	id := b.nextID
	b.nextID++
	return id
}

// copySegment writes the first size bytes of seg to a new file. It syncs the file but not its name.
// If have is not nil, the start of the segment comes from that file of the previous backup. The
// result is how many bytes came from seg.
func (b *backup) copySegment(name string, seg *disk.Segment, size int64, have *disk.SegmentMeta) (copied int64, err error) {
	file, err := b.fs.Create(name)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	out, from := &disk.WriteOut{File: file}, int64(0) // one large sync would hold up a node on the same disk
	if have != nil {
		start, err := b.fs.OpenRead(disk.SegmentName(b.dst, have.ID))
		if err != nil {
			return 0, err
		}
		if err := errors.Join(b.copyRange(out, start, 0, have.Size), start.Close()); err != nil {
			return 0, err
		}
		from = have.Size
	}
	if err := b.copyRange(out, seg, from, size); err != nil {
		return 0, err
	}
	if err := file.Sync(); err != nil {
		return 0, &disk.SyncError{Err: fmt.Errorf("sync %s: %w", name, err)}
	}
	return size - from, nil
}

func (b *backup) copyRange(out *disk.WriteOut, src io.ReaderAt, from, to int64) error {
	buf := make([]byte, min(copyBytes, to-from))
	for at := from; at < to; {
		if b.ctx.Err() != nil {
			return context.Cause(b.ctx)
		}
		p := buf[:min(int64(len(buf)), to-at)]
		if n, err := src.ReadAt(p, at); n < len(p) {
			return fmt.Errorf("copy from offset %d: %w", at, err)
		}
		if _, err := out.File.WriteAt(p, at); err != nil {
			return err
		}
		at += int64(len(p))
		if err := out.UpTo(at); err != nil {
			return err
		}
		b.advance(b.report.Bytes + at)
	}
	return nil
}

// confirmCopy makes the copy of an interrupted backup durable. If its sync has failed, its pages can
// be read, but no later sync would write them. So it writes them again. They may leave the cache
// meanwhile, so it then checks them again.
func (b *backup) confirmCopy(name string, meta disk.SegmentMeta) (err error) {
	file, err := b.fs.Open(name)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	if err := b.copyRange(&disk.WriteOut{File: file}, file, 0, meta.Size); err != nil {
		return err
	}
	if err := file.Sync(); err != nil {
		return &disk.SyncError{Err: fmt.Errorf("sync %s: %w", name, err)}
	}
	return b.finishSegment(meta)
}
