package engine

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/raftcask/raftcask/bitcask/internal/backup"
	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// recover creates a new store, or loads the one in the directory.
func (s *Store) recover(ctx context.Context) error {
	s.files.pinned = map[uint32]*segment{}
	m, err := disk.ReadManifest(s.fs, s.path)
	if err != nil {
		return err
	}
	if m == nil {
		return s.create()
	}
	// A process that was killed before it synced the directory can leave a manifest that is visible
	// but not durable. Everything that is written or removed from here on relies on that manifest.
	s.files.manifest = *m
	err = s.reserves.spendToOpen(s.files.confirmManifest)
	postponed := errors.Is(err, ErrNoSpace) && !s.opts.Replicated // the next write tries again, as in syncRecovered
	if err != nil && !postponed {
		return err
	}
	if err := disk.SyncParents(s.fs, s.path); err != nil { // the name of the directory may not be durable either
		return err
	}
	return s.load(ctx)
}

// confirmManifest makes sure that the manifest is durable. Nothing may be appended before it has
// succeeded.
func (f *fileSet) confirmManifest() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	err := disk.ConfirmManifest(f.fs, f.path, &f.manifest, logReserveName, reserveName)
	f.unconfirmed.Store(err != nil)
	if err != nil {
		return f.health.failWrite(err)
	}
	return nil
}

// create makes an empty store. If there are segments with content but no manifest, they are
// somebody's data, and create refuses to overwrite them (I7).
func (s *Store) create() error {
	names, err := vfs.Contents(s.fs, s.path)
	if err != nil {
		return err
	}
	if slices.Contains(names, backup.MarkerName) {
		if h, _ := backup.ReadHistory(s.fs, s.path); h != nil { // otherwise the file is somebody else's
			return fmt.Errorf("%w: it holds backups, from which Restore makes a store", ErrNotEmpty)
		}
	}
	for _, name := range names {
		if !strings.HasSuffix(name, ".seg") {
			continue
		}
		size, err := vfs.Look(func() (int64, error) { return fileSize(s.fs, filepath.Join(s.path, name)) })
		if vfs.IsOutOfDescriptors(err) {
			return err
		}
		if err != nil || size > disk.SegmentHeaderBytes {
			return &CorruptError{File: filepath.Join(s.path, disk.ManifestName), Reason: fmt.Sprintf("it is missing, but %s holds data", name)}
		}
	}
	m := disk.Manifest{Format: disk.ManifestFormat, StoreID: disk.NewUID(), NextID: 2, Active: 1}
	active, err := createSegment(s.fs, s.path, 1, disk.LogSegment, m.StoreID)
	if err != nil {
		return err
	}
	s.visible.segments[active.ID] = active
	m.Segments = []disk.SegmentMeta{{ID: active.ID, UID: active.UID, Kind: disk.LogSegment, Synced: disk.SegmentHeaderBytes}}
	if err := disk.WriteManifest(s.fs, s.path, &m); err != nil {
		return err
	}
	if err := disk.SyncParents(s.fs, s.path); err != nil {
		return err
	}
	s.files.manifest = m
	s.appender.begin(active)
	return nil
}

func fileSize(fs vfs.FS, name string) (int64, error) {
	f, err := fs.OpenRead(name)
	if err != nil {
		return 0, err
	}
	size, err := f.Size()
	return size, errors.Join(err, f.Close())
}

// load opens the files that the manifest names, and fills the keydir and the log index.
func (s *Store) load(ctx context.Context) error {
	m := &s.files.manifest
	for _, sm := range m.Segments {
		seg, err := openSegment(s.fs, s.path, sm)
		if err != nil {
			return err
		}
		s.visible.segments[seg.ID] = seg
	}
	if err := s.files.pinCheckpoints(m.Checkpoints); err != nil {
		return err
	}
	if !s.files.unconfirmed.Load() { // otherwise a power loss could bring back a manifest that names these files
		removed, err := disk.RemoveUnnamed(s.fs, s.path, m, "")
		if len(removed) > 0 {
			s.logger.Info("removed files that the manifest does not name: they are left over from interrupted work, and are not part of the store", "dir", s.path, "files", removed)
		}
		if err != nil {
			return err
		}
	}
	s.log.forgotten.Store(m.Forgotten)
	if err := s.loadStore(ctx); err != nil {
		return err
	}
	return s.appender.syncRecovered()
}
