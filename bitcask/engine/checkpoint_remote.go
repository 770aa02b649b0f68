package engine

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/raftcask/raftcask/bitcask/internal/backup"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// RemoteCheckpoint backs up a checkpoint that another process holds. That process calls
// Checkpoint.Describe and Checkpoint.ReadSegment; how their results travel is up to the caller.
// It has these fields:
//
//	Origin      BackupOrigin
//	Description []byte                                             // from Checkpoint.Describe
//	Read        func(segment uint32, p []byte, offset int64) error // as Checkpoint.ReadSegment
//	Progress    func(done, total int64)                            // in bytes; may be nil
//	FS                                                             // as in Options
type RemoteCheckpoint = backup.Remote

// BackupOrigin says where the backup of a RemoteCheckpoint came from.
// It has these fields:
//
//	Cluster string // the same for all stores that have the same log
//	Addr    string // at which the store was reached
//
//	SkippedFrom, SkippedTo uint64 // the indexes between them were lost in a restore
type BackupOrigin = backup.Origin

// OriginOfBackup returns the zero value unless dir holds the backup of a RemoteCheckpoint.
func OriginOfBackup(fs vfs.FS, dir string) BackupOrigin { return backup.OriginIn(fs, dir) }

// KeysOfBackupOn returns how many keys the generation in dir has. It reads only the manifest, and
// returns nil if that records no number or cannot be read.
func KeysOfBackupOn(fs vfs.FS, dir string) *int { return backup.KeysIn(fs, dir) }

// BackupDir is a locked backup directory. Its methods Add and Prune are the steps of
// RemoteCheckpoint.Backup, for a caller that keeps a log between the generations.
type BackupDir = backup.Dir

// OpenBackupDir creates or opens a backup directory, and locks it in the name of holder. Of the
// options, it uses BackupKeep.
func OpenBackupDir(dir, holder string, options *Options) (*BackupDir, error) {
	opts, err := options.withDefaults()
	if err != nil {
		return nil, err
	}
	return backup.OpenDir(opts.FS, dir, holder, opts.BackupKeep)
}

// Describe makes the checkpoint durable, and returns its description for a RemoteCheckpoint.
func (c *Checkpoint) Describe() ([]byte, error) {
	if err := c.sync(); err != nil {
		return nil, err
	}
	return backup.Describe(c.store.files.storeID(), c.meta, c.keys)
}

// sync comes before every backup. In a store that does not sync every write, the newest writes may
// be in memory only. After a power loss, they would be in the backup but not in the store.
func (c *Checkpoint) sync() error {
	if c.store.readOnly {
		return nil
	}
	return c.store.Sync()
}

// ReadSegment reads a part of one of the checkpoint's segments, and returns its length. It reads
// less than len(p) only at the end of the segment. It does not check what it reads.
func (c *Checkpoint) ReadSegment(id uint32, p []byte, offset int64) (int, error) {
	i := slices.IndexFunc(c.segments, func(seg *segment) bool { return seg.ID == id })
	if i < 0 || offset < 0 {
		return 0, fmt.Errorf("%w: the checkpoint has no offset %d in a segment %d", ErrNotFound, offset, id)
	}
	p = p[:max(0, min(int64(len(p)), c.meta.Segments[i].Size-offset))]
	if n, err := c.segments[i].ReadAt(p, offset); n < len(p) {
		return 0, err
	}
	return len(p), nil
}

// KeepsSpace reports whether the checkpoint holds a file that the store no longer needs.
func (c *Checkpoint) KeepsSpace() bool {
	return slices.ContainsFunc(c.segments, func(seg *segment) bool { return seg.retired.Load() })
}

// RestoreArchive is Restore for what RemoteCheckpoint.Archive has written. It reads r to its end,
// and refuses an archive that is truncated or damaged, or has anything else in it.
func RestoreArchive(ctx context.Context, r io.Reader, dst string, options *Options) (BackupReport, error) {
	opts, err := options.withDefaults()
	if err != nil {
		return BackupReport{}, err
	}
	return backup.RestoreArchive(ctx, opts.FS, r, dst)
}
