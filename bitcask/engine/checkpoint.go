package engine

import (
	"context"
	"fmt"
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
	keys     *int       // how many clients can read; nil if it was opened from the manifest
}

// CheckpointInfo describes a saved checkpoint.
type CheckpointInfo struct {
	Name        string
	Index, Term uint64
	Info        []byte // as given to Save
	// Emptied: the store gave up the checkpoint's files to make room on a full disk, so
	// OpenCheckpoint fails.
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
	c := &Checkpoint{store: s, keys: new(s.visible.countKeysLocked().Visible), meta: disk.Checkpoint{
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
		s.files.mu.Lock()
		before, err := c.saveLocked(meta, func(*disk.Manifest) {})
		s.files.mu.Unlock()
		s.files.releaseEach(before)
		return err
	})
}

// saveLocked writes meta to the manifest as the saved checkpoint, together with another change. It
// returns the segments of the previously saved checkpoint, which the caller must release. The
// caller holds files.mu.
func (c *Checkpoint) saveLocked(meta disk.Checkpoint, also func(*disk.Manifest)) (before []*segment, err error) {
	s := c.store
	for _, old := range s.files.manifest.Checkpoints {
		if old.AppliedIndex > meta.AppliedIndex {
			return nil, fmt.Errorf("bitcask: save checkpoint %q at index %d: %q at index %d is newer", meta.Name, meta.AppliedIndex, old.Name, old.AppliedIndex)
		}
	}
	err = s.files.editLocked(func(m *disk.Manifest) {
		m.Checkpoints = []disk.Checkpoint{meta}
		also(m)
	})
	if err != nil {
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

// Backup adds the current state of the store to the directory dst as a new generation, while reads,
// writes and merges continue. dst must be empty or missing, or hold older backups of this store.
// Backup copies only what is new, and checks the rest by id, length and CRC. Generations share their
// files where the file system has hard links. Once the new one is complete, Backup removes those
// that Options.BackupKeep does not need. If the store is damaged, Backup returns an error that names
// the file and the offset. Salvage can copy the rest.
func (s *Store) Backup(ctx context.Context, dst string) (BackupReport, error) {
	if err := s.awaitEarlierWrites(); err != nil {
		return BackupReport{}, err
	}
	c, err := s.Checkpoint()
	if err != nil {
		return BackupReport{}, err
	}
	defer c.Release()
	if err := c.sync(); err != nil {
		return BackupReport{}, err
	}
	report, err := backup.Make(ctx, disk.Writable(s.fs), dst, c.source(), s.opts.BackupKeep, s.opts.Now())
	if err != nil {
		err = fmt.Errorf("bitcask: back up %s into %s: %w", s.path, dst, err)
	}
	return report, err
}

// CopyTo creates a store with the checkpoint's data in dst, which must be empty or missing.
func (c *Checkpoint) CopyTo(ctx context.Context, dst string) error {
	if _, err := backup.Copy(ctx, disk.Writable(c.store.fs), c.source(), dst); err != nil {
		return fmt.Errorf("bitcask: copy %s into %s: %w", c.store.path, dst, err)
	}
	return nil
}

func (c *Checkpoint) source() *backup.Source {
	source := &backup.Source{Path: c.store.path, StoreID: c.store.files.storeID(), Meta: c.meta}
	source.Meta.Info = backup.Info(backup.Origin{}, c.keys)
	for _, seg := range c.segments {
		source.Files = append(source.Files, seg.Segment)
	}
	return source
}

// Restore creates a store in dst from the newest generation in the backup directory src. For an
// earlier one, give its own directory; ReadBackups lists them. dst must be empty or missing. Restore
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

// BackupHistory is what a backup directory has.
type BackupHistory = backup.History

// BackupGeneration is the result of one backup. Its method Name returns the name of its directory.
type BackupGeneration = backup.Generation

// ReadBackups lists the generations in dir. It returns nil if dir is no backup directory.
func ReadBackups(dir string, options *Options) (*BackupHistory, error) {
	opts, err := options.withDefaults()
	if err != nil {
		return nil, err
	}
	return backup.ReadHistory(opts.FS, dir)
}

// ID returns the id of the store, which its copies and backups share. Restore gives the new store
// an id of its own.
func (s *Store) ID() string { return s.files.storeID().String() }

// Renew gives a copied store an id of its own. Call it before you write to the copy. With the old
// id, the backups of the copy could pass for those of the original.
func (s *Store) Renew() error {
	return s.files.edit(func(m *disk.Manifest) { m.StoreID = disk.NewUID() })
}

// Verify reads the whole checkpoint, and returns an ErrCorrupt for the first damage. Unlike the
// scrub, it also reads the checkpoint's part of the active segment.
func (c *Checkpoint) Verify(ctx context.Context) error {
	for i, seg := range c.segments {
		if err := seg.CheckHeader(); err != nil {
			return err
		}
		w := disk.Walker{Seg: seg.Segment, Limit: c.meta.Segments[i].Size, Spend: func(int64) error { return ctx.Err() }}
		if _, err := w.Walk(); err != nil {
			return err
		}
	}
	return nil
}
