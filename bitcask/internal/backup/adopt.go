package backup

import (
	"errors"
	"fmt"
	iofs "io/fs"
	"path/filepath"
	"slices"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// A single backup has its manifest and segments directly in the directory. An unpacked archive is
// one, and so is the backup of a release up to 0.12.

// readSingle returns the manifest of a single backup, or nil if the directory has no manifest.
func (d *Dir) readSingle() (*disk.Manifest, error) {
	m, err := disk.ReadManifest(d.fs, d.path)
	if m == nil || err != nil {
		return nil, err
	}
	if backupIn(m) == nil {
		return nil, fmt.Errorf("%w: it holds a store, not a backup", disk.ErrNotEmpty)
	}
	if err := checkUnwritten(d.fs, d.path, m); err != nil {
		return nil, err
	}
	names, err := vfs.Contents(d.fs, d.path)
	for _, name := range []string{newName, oldName} {
		if slices.Contains(names, name) {
			return nil, fmt.Errorf("%w: backups need the name %s: move what has it elsewhere", disk.ErrNotEmpty, d.join(name))
		}
	}
	return m, err
}

// adopt makes a single backup the first generation, if there is one. Readers use the single backup
// as long as its manifest exists. That goes last, so adopt can be interrupted anywhere.
func (d *Dir) adopt(cluster, store string) error {
	m, err := d.readSingle()
	if m == nil || err != nil {
		return err
	}
	c := backupIn(m)
	if err := sameOwner(originOf(c).Cluster, m.StoreID.String(), cluster, store); err != nil {
		return err
	}
	name := Generation{c.AppliedIndex, max(c.Time, d.madeAt(m), 0)}.Name()
	names, err := vfs.Contents(d.fs, d.path)
	if err != nil {
		return err
	}
	if !slices.Contains(names, name) {
		if err := d.duplicate(m, name); err != nil {
			return fmt.Errorf("make the earlier backup the first generation: %w", err)
		}
	}
	if err := d.mark(originOf(c).Cluster, m.StoreID.String()); err != nil {
		return err
	}
	if err := d.fs.Remove(d.join(disk.ManifestName)); err != nil {
		return err
	}
	return disk.SyncDir(d.fs, d.path)
}

// madeAt returns when a single backup got its empty active segment, in Unix ms, or 0.
func (d *Dir) madeAt(m *disk.Manifest) int64 {
	header, _ := vfs.ReadFile(d.fs, disk.SegmentName(d.path, m.Active)) // without it, the time of the last entry serves
	return disk.SegmentCreated(header)
}

// duplicate makes a generation of the files of a single backup, whether or not they are damaged.
func (d *Dir) duplicate(m *disk.Manifest, name string) error {
	staging := d.join(disk.BackupStaging)
	if err := vfs.RemoveAll(d.fs, staging); err != nil {
		return err
	}
	if err := d.fs.MkdirAll(staging); err != nil {
		return err
	}
	for _, sm := range m.AllSegments() {
		file := disk.SegmentName("", sm.ID)
		if err := linkOrCopy(d.fs, d.join(file), filepath.Join(staging, file)); err != nil && !errors.Is(err, iofs.ErrNotExist) {
			return err
		}
	}
	if err := disk.WriteManifest(d.fs, staging, m); err != nil {
		return err
	}
	return d.rename(disk.BackupStaging, name)
}

func linkOrCopy(fs vfs.FS, from, to string) (err error) {
	if err := vfs.Link(fs, from, to); err == nil {
		return nil
	}
	src, err := fs.OpenRead(from)
	if err != nil {
		return err
	}
	defer func() { _ = src.Close() }() // the file was only read
	size, err := src.Size()
	if err != nil {
		return err
	}
	file, err := fs.Create(to)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	if err := copyRange(&disk.WriteOut{File: file}, src, 0, size, func(int64) error { return nil }); err != nil {
		return err
	}
	return syncCopy(file, to)
}
