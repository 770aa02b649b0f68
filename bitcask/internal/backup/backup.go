// Package backup copies the files of a checkpoint into a directory, and makes a store from such a
// copy.
//
// Each backup adds a generation to a backup directory (dir.go), and changes no earlier one:
//
//	HISTORY              the format, and the cluster or store that the backups are of
//	KEEP                 the retention, if one was ever given
//	base-INDEX-TIME/     a generation
//	log-*                the log of a continuous backup, which this package only lists
//	new/, old/           a generation that is being made, and one that is being removed
//
// A generation looks like a store: segments, and a MANIFEST that names them. So Verify, Dump,
// Salvage and OpenReadOnly also work on it. A saved checkpoint with the name backupName marks the
// manifest as that of a backup. If a backup is interrupted, the next one uses the undamaged copies
// in new/.
//
// Generations share segments by hard links. A segment that has grown is shared too: the new frames
// are appended to the file, and each manifest says how much of it counts. Otherwise each run would
// store the active segment again. A file is shared only after all of it has been checked, so damage
// does not pass into a new generation. Without hard links, each generation has its own copies.
//
// The checkpoint may be in another process (remote.go), and the backup may be one stream
// (archive.go).
package backup

import (
	"cmp"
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
	// Generation is the name of the new directory in a backup directory.
	Generation string `json:"generation,omitempty"`
	// SharedBytes take no room, because the generation before has them in the same files.
	SharedBytes int64 `json:"shared_bytes,omitempty"`
	// DamagedSegments were copied again, because they are damaged in the generation before.
	DamagedSegments int `json:"damaged_segments,omitempty"`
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

// Restore creates a store in dst from the backup in src, or from its newest generation. The new
// store gets an id of its own. With the id of the old store, its backups could pass for those of the
// old one.
func Restore(ctx context.Context, fs vfs.FS, src, dst string) (Report, error) {
	src, err := Newest(fs, src)
	if err != nil {
		return Report{}, err
	}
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

// Copy creates a store in dst that has the data of source, and an id of its own.
func Copy(ctx context.Context, fs vfs.FS, source *Source, dst string) (Report, error) {
	source.StoreID = disk.NewUID()
	return restore(ctx, fs, source, dst, idAfter(source.Meta.Segments))
}

// restore needs no staging directory: until it is complete, dst has segments but no manifest, and
// Open refuses that.
func restore(ctx context.Context, fs vfs.FS, source *Source, dst string, activeID uint32) (_ Report, err error) {
	if err := disk.CheckEmpty(fs, dst); err != nil {
		return Report{}, err
	}
	if err := vfs.MakeDir(fs, dst); err != nil {
		return Report{}, err
	}
	lock, err := fs.Lock(filepath.Join(dst, disk.LockName), "a copy of "+source.Path)
	if errors.Is(err, vfs.ErrLocked) {
		return Report{}, fmt.Errorf("%w: %w", disk.ErrLocked, err)
	}
	if err != nil {
		return Report{}, err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	names, err := vfs.Contents(fs, dst) // another process may have been quicker
	if err != nil {
		return Report{}, err
	}
	if i := slices.IndexFunc(names, func(name string) bool { return name != disk.LockName }); i >= 0 {
		return Report{}, fmt.Errorf("%w: it holds %s", disk.ErrNotEmpty, names[i])
	}
	b := &backup{ctx: ctx, fs: fs, dst: dst, source: source, restore: true, progress: source.progress()}
	if err := b.run(activeID); err != nil {
		return Report{}, err
	}
	return b.report, disk.SyncParents(fs, dst)
}

// idAfter returns an id above those of all segments, which are in the order of their ids.
func idAfter(segments []disk.SegmentMeta) uint32 {
	if len(segments) == 0 {
		return 1
	}
	return segments[len(segments)-1].ID + 1
}

// backup makes one generation, or one store. The segments keep the ids that they have in the source.
type backup struct {
	ctx      context.Context
	fs       vfs.FS
	dst      string
	source   *Source
	restore  bool     // dst becomes a store, with hints, and without a saved checkpoint
	old      *earlier // nil if there is none
	report   Report
	progress func(done int64)
	done     int64 // the last argument of progress
}

// makeGeneration fills dst, which may have what an interrupted backup has left.
func (b *backup) makeGeneration() error {
	if err := b.fs.MkdirAll(b.dst); err != nil {
		return err
	}
	if err := b.dropUseless(); err != nil {
		return err
	}
	return b.run(idAfter(b.source.Meta.Segments))
}

// run copies the segments that dst lacks, checks all frames of every segment, and writes the
// manifest.
func (b *backup) run(activeID uint32) error {
	for i, seg := range b.source.Files {
		if err := b.ctx.Err(); err != nil {
			return context.Cause(b.ctx)
		}
		meta := b.source.Meta.Segments[i]
		if err := b.gather(seg, meta); err != nil {
			return err
		}
		b.report.Segments++
		b.report.Bytes += meta.Size
		b.advance(b.report.Bytes)
	}
	b.report.Index, b.report.Term = b.source.Meta.AppliedIndex, b.source.Meta.AppliedTerm
	if b.source.Finish != nil {
		if err := b.source.Finish(); err != nil {
			return err
		}
	}
	return b.writeManifest(activeID)
}

// backupIn returns the checkpoint that marks m as the manifest of a backup, nil if there is none.
func backupIn(m *disk.Manifest) *disk.Checkpoint {
	i := slices.IndexFunc(m.Checkpoints, func(c disk.Checkpoint) bool { return c.Name == backupName && !c.Emptied })
	if i < 0 {
		return nil
	}
	return &m.Checkpoints[i]
}

func (b *backup) advance(done int64) {
	b.done = done
	b.progress(done)
}

// dropUseless removes the files of an interrupted backup that this one does not use. They may take
// the room that it needs. Those of the generation before are linked again.
func (b *backup) dropUseless() error {
	for _, name := range []string{disk.ManifestName, disk.LockName} {
		if err := b.remove(filepath.Join(b.dst, name)); err != nil {
			return err
		}
	}
	useful := slices.DeleteFunc(slices.Clone(b.source.Meta.Segments), func(meta disk.SegmentMeta) bool {
		seg, err := disk.OpenSegment(disk.ReadOnly(b.fs), b.dst, meta)
		if err == nil {
			_ = seg.File.Close() // the file was only read
		}
		return err != nil || b.inOld(meta) != nil
	})
	_, err := disk.RemoveUnnamed(b.fs, b.dst, &disk.Manifest{Segments: useful}, "")
	return err
}

func (b *backup) remove(name string) error {
	if err := b.fs.Remove(name); !errors.Is(err, iofs.ErrNotExist) {
		return err
	}
	return nil
}

// gather gives dst one segment.
func (b *backup) gather(seg *disk.Segment, meta disk.SegmentMeta) error {
	name := disk.SegmentName(b.dst, meta.ID)
	if !b.restore && b.compare(b.dst, meta, seg) == nil {
		return b.confirmCopy(name, meta)
	}
	if err := b.remove(name); err != nil {
		return err
	}
	have := b.inOld(meta)
	if have != nil {
		if err := b.compare(b.old.dir, *have, seg); err != nil {
			have = nil
			if errors.Is(err, disk.ErrCorrupt) {
				b.report.DamagedSegments++
			}
		}
	}
	var start int64 // of what comes from the source
	if have != nil {
		start = have.Size
	}
	file, shared, err := b.begin(name, have, meta.Size)
	if err != nil {
		return fmt.Errorf("copy %s: %w", seg.Name, err)
	}
	if shared {
		b.report.SharedBytes += start
	}
	if file == nil {
		return nil
	}
	if err := errors.Join(b.fill(file, name, seg, start, meta.Size), file.Close()); err != nil {
		return fmt.Errorf("copy %s: %w", seg.Name, err)
	}
	if err := b.finishSegment(meta); err != nil {
		if b.source.once {
			return fmt.Errorf("%s in %s: %w", seg.Name, b.source.Path, err)
		}
		// If the copy is damaged because the source is, report the damage in the source.
		return cmp.Or(firstDamage(seg, meta.Size), err)
	}
	if start < meta.Size {
		b.report.CopiedSegments++
		b.report.CopiedBytes += meta.Size - start
	}
	return nil
}

// begin creates the file for a segment of size bytes, with the start that the generation before has.
// It returns no file if a link has all that is needed.
func (b *backup) begin(name string, have *disk.SegmentMeta, size int64) (_ vfs.File, shared bool, _ error) {
	if have == nil {
		file, err := b.fs.Create(name)
		return file, false, err
	}
	from := disk.SegmentName(b.old.dir, have.ID)
	if err := vfs.Link(b.fs, from, name); err == nil {
		if have.Size == size {
			return nil, true, nil
		}
		if file := b.openAtEnd(name, have.Size); file != nil {
			return file, true, nil
		}
	}
	if err := b.remove(name); err != nil {
		return nil, false, err
	}
	src, err := b.fs.OpenRead(from)
	if err != nil {
		return nil, false, err
	}
	defer func() { _ = src.Close() }() // the file was only read
	file, err := b.fs.Create(name)
	if err != nil {
		return nil, false, err
	}
	if err := copyRange(&disk.WriteOut{File: file}, src, 0, have.Size, b.step); err != nil {
		return nil, false, errors.Join(err, file.Close())
	}
	return file, false, nil
}

// openAtEnd opens a shared file for appending, or returns nil. The file must end at the offset end:
// further bytes may be those of an interrupted backup, but also those of another generation.
func (b *backup) openAtEnd(name string, end int64) vfs.File {
	file, err := b.fs.Open(name)
	if err != nil {
		return nil // it may be write-protected
	}
	if size, err := file.Size(); err != nil || size != end {
		_ = file.Close() // nothing was written
		return nil
	}
	return file
}

// fill writes a part of src to the same offsets in file. It syncs the file but not its name.
func (b *backup) fill(file vfs.File, name string, src io.ReaderAt, from, to int64) error {
	out := &disk.WriteOut{File: file} // one large sync would hold up a node on the same disk
	if err := copyRange(out, src, from, to, b.step); err != nil {
		return err
	}
	return syncCopy(file, name)
}

// step reports that the present segment is copied up to an offset.
func (b *backup) step(offset int64) error {
	b.advance(b.report.Bytes + offset)
	return context.Cause(b.ctx)
}

func syncCopy(file vfs.File, name string) error {
	if err := file.Sync(); err != nil {
		return &disk.SyncError{Err: fmt.Errorf("sync %s: %w", name, err)}
	}
	return nil
}

// finishSegment reads all frames of a new copy, and makes a hint if the copy will be part of a
// store.
func (b *backup) finishSegment(meta disk.SegmentMeta) error {
	if !b.restore {
		_, _, err := b.checkCopy(b.dst, meta)
		return err
	}
	seg, err := disk.OpenSegment(b.fs, b.dst, meta)
	if err != nil {
		return err
	}
	defer func() { _ = seg.File.Close() }() // it was synced when it was copied
	return disk.WriteHint(b.fs, b.dst, seg, nil)
}

// inOld finds the segment in the generation before. It may have been shorter then.
func (b *backup) inOld(meta disk.SegmentMeta) *disk.SegmentMeta {
	if b.old == nil {
		return nil
	}
	for _, have := range b.old.Segments {
		if have.UID == meta.UID && have.Size <= meta.Size {
			return &have
		}
	}
	return nil
}

var errDiffers = errors.New("the copy differs from the source")

// compare returns nil if a file begins with an undamaged copy of the start of seg, and ErrCorrupt if
// the file is damaged. It reads the whole copy, but compares only the CRC of the last frame with the
// source, because that CRC depends on all earlier frames.
func (b *backup) compare(dir string, meta disk.SegmentMeta, seg *disk.Segment) error {
	last, seed, err := b.checkCopy(dir, meta)
	switch {
	case err != nil:
		return err
	case seed != seg.Seed:
		return errDiffers
	case last.Offset == 0:
		return nil // there are no frames
	}
	var header [disk.FrameHeaderBytes]byte
	if _, err := seg.ReadAt(header[:], last.Offset); err != nil {
		return errDiffers
	}
	if h, err := disk.ParseFrameHeader(header[:], seg.Seed, last.Offset); err != nil || h.CRC != last.CRC {
		return errDiffers
	}
	return nil
}

// checkCopy reads all frames in the first meta.Size bytes of a file.
func (b *backup) checkCopy(dir string, meta disk.SegmentMeta) (last disk.Frame, seed uint32, err error) {
	seg, err := disk.OpenSegment(disk.ReadOnly(b.fs), dir, meta)
	if err != nil {
		return disk.Frame{}, 0, err
	}
	defer func() { _ = seg.File.Close() }() // the file was only read
	err = seg.Scan(func(f *disk.Frame, _ *disk.Entry) error {
		if f.Offset/copyBytes != last.Offset/copyBytes {
			b.progress(b.done) // see Remote.Progress
		}
		last = *f
		return nil
	})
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

// writeManifest creates an empty active segment, in which the log can continue after the checkpoint,
// and then the manifest. It makes all names durable.
func (b *backup) writeManifest(activeID uint32) error {
	active, err := disk.CreateSegment(b.fs, b.dst, activeID, disk.LogSegment, b.source.StoreID) // this also syncs the directory
	if err != nil {
		return err
	}
	if err := active.File.Close(); err != nil {
		return err
	}
	meta := b.source.Meta
	meta.Name = backupName
	m := manifestOf(b.source.StoreID, meta, active.ID, active.UID)
	if !b.restore {
		m.Checkpoints = []disk.Checkpoint{meta}
	}
	if err := m.Validate(); err != nil {
		return err
	}
	return disk.WriteManifest(b.fs, b.dst, m)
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

// copyRange calls step with the offset that it has reached.
func copyRange(out *disk.WriteOut, src io.ReaderAt, from, to int64, step func(int64) error) error {
	buf := make([]byte, min(copyBytes, to-from))
	for at := from; at < to; {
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
		if err := step(at); err != nil {
			return err
		}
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
	if err := b.fill(file, name, file, 0, meta.Size); err != nil {
		return err
	}
	return b.finishSegment(meta)
}
