package engine

import (
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/raftcask/raftcask/bitcask/internal/repair"

	"github.com/raftcask/raftcask/bitcask/internal/backup"
	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/bitcask/internal/keydir"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// OpenReadOnly opens the current contents of the store in dir. Another process may have the store
// open: OpenReadOnly takes no lock and changes no file. The view does not change, even if merges
// replace the files. It contains every write that was acknowledged before the call. In a replicated
// store, the newest of these may be missing, because the files do not show yet that they are
// committed (noteCommits).
//
// Get, Scan, Stats and Backup work as on any store. Writes get ErrReadOnly. The view needs memory
// for its own keydir.
func OpenReadOnly(dir string, options *Options) (s *Store, err error) {
	opts, err := options.withDefaults()
	if err != nil {
		return nil, err
	}
	opts.FS = disk.ReadOnly(opts.FS)
	if dir, err = backup.Newest(opts.FS, dir); err == nil {
		err = disk.UntilStable(func() error {
			s, err = openView(options.anchor(dir), opts)
			return err
		})
	}
	if err != nil {
		return nil, fmt.Errorf("bitcask: open %s to read: %w", dir, err)
	}
	return s, nil
}

// openView creates a Store with a loaded keydir, without changing any file.
func openView(dir string, opts Options) (_ *Store, err error) {
	set, err := disk.OpenWhole(opts.FS, dir, func(m *disk.Manifest) ([]disk.SegmentMeta, error) {
		if m == nil {
			return nil, fmt.Errorf("%w: there is no %s", ErrNoStore, disk.ManifestName)
		}
		return m.Segments, nil
	})
	if err != nil {
		return nil, err
	}
	s, m := newStore(dir, opts), set.Manifest
	defer func() {
		if err != nil {
			s.stop()
			s.releaseAll()
		}
	}()
	s.files.manifest = *m
	s.files.manifest.Checkpoints = nil // the view does not keep their files open
	for i, file := range set.Segments {
		s.visible.segments[file.ID] = newSegment(file, m.Segments[i].First, m.Segments[i].Last)
	}
	s.log.forgotten.Store(m.Forgotten)
	if err := s.loadStore(context.Background()); err != nil {
		return nil, err
	}
	s.visible.publishLocked() // without the lock, because no other goroutine uses the store yet
	// The view may have read bytes that the writer has not synced yet. Sync them, so that a power
	// loss cannot undo what the view shows.
	active := s.visible.segments[m.Active]
	if err := active.File.Sync(); err != nil && !vfs.CannotSync(err) {
		return nil, fmt.Errorf("sync %s: %w", active.Name, err)
	}
	return s, nil
}

// VerifyReport is the result of Verify.
type VerifyReport = repair.VerifyReport

// Verify reads every byte of a store and checks its CRC: the manifest, the segments up to the last
// frame, and the hints. It also checks that each hint matches its segment. The store may be open in
// another process: Verify takes no lock and changes nothing. The report lists the damage. An error
// means that the check was not possible, for example ErrNoStore.
func Verify(ctx context.Context, dir string, options *Options) (VerifyReport, error) {
	opts, err := options.withDefaults()
	if err != nil {
		return VerifyReport{}, err
	}
	report, err := backup.Verify(ctx, opts.FS, dir)
	if err != nil {
		err = fmt.Errorf("bitcask: verify %s: %w", dir, err)
	}
	return report, err
}

// DumpRecord is one change in a segment, or a damaged place.
// It has these fields:
//
//	File          string
//	Offset, Bytes int64  // the place in the file
//	Op            string // put, delete, clear, entry, void or damage
//	Index, Term   uint64 // of the log entry
//	Kind          Kind   // if Op is entry
//	Type          string // of a put that is no string, such as list
//	Key, Value    []byte
//	ExpireAt      int64  // ms since 1970
//	Reason        string // if Op is damage
type DumpRecord = repair.DumpRecord

// Dump passes every record of a store to fn in the order of the files, including dead records and
// uncommitted entries. Like Verify, it works on an open store, takes no lock and changes nothing.
// The argument of fn is valid only during the call. An error from fn ends the dump. Damage is
// passed as a record too.
func Dump(ctx context.Context, dir string, options *Options, fn func(*DumpRecord) error) error {
	opts, err := options.withDefaults()
	if err != nil {
		return err
	}
	if dir, err = backup.Newest(opts.FS, dir); err != nil {
		return fmt.Errorf("bitcask: dump %s: %w", dir, err)
	}
	return repair.Dump(ctx, opts.FS, dir, fn)
}

// SalvageReport says what Salvage saved and what it could not save.
type SalvageReport = repair.SalvageReport

// LostKey is a key whose newest value Salvage could not read.
type LostKey = repair.LostKey

// Salvage creates a store in dst from everything that can still be read in the store src. Of each
// key it copies the readable value with the highest index, unless a later entry deleted or cleared
// the key. The last entries of a replicated log may have been acknowledged although the files do
// not show that they are committed. Salvage copies the values that they set, ignores their deletes,
// and adds a warning to the report. An entry that changes a collection keeps its deletes, because
// half of it would damage the collection. src is not changed and may be open. dst must be empty or
// missing.
func Salvage(ctx context.Context, src, dst string, options *Options) (SalvageReport, error) {
	opts, err := options.withDefaults()
	if err != nil {
		return SalvageReport{}, err
	}
	if err := disk.CheckEmpty(opts.FS, dst); err != nil {
		return SalvageReport{}, fmt.Errorf("bitcask: salvage into %s: %w", dst, err)
	}
	if src, err = backup.Newest(opts.FS, src); err != nil {
		return SalvageReport{}, fmt.Errorf("bitcask: salvage %s: %w", src, err)
	}
	sv := repair.NewSalvager(ctx, opts.FS, src, opts.Replicated)
	defer sv.Close()
	if err := sv.Load(); err != nil {
		return sv.Report, fmt.Errorf("bitcask: salvage %s: %w", src, err)
	}
	if err := fill(dst, opts, sv.CopyTo); err != nil {
		return sv.Report, fmt.Errorf("bitcask: salvage into %s, which is not complete: %w", dst, err)
	}
	if sv.Collections {
		problems, err := checkCollectionsIn(dst, opts)
		if err != nil {
			return sv.Report, fmt.Errorf("bitcask: check the collections in %s: %w", dst, err)
		}
		sv.Report.Warnings = append(sv.Report.Warnings, problems...)
	}
	return sv.Report, nil
}

func checkCollectionsIn(dir string, opts Options) (problems []string, err error) {
	opts.Replicated = false
	s, err := OpenReadOnly(dir, &opts)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	return s.CheckCollections()
}

// CheckCollections reads all collections at one moment, and describes what is wrong with them: each
// of their nodes must fit its parent, and belong to exactly one collection or to the trash. Only
// Salvage should leave problems. It returns the first hundred, and the number of the others. The
// check needs about 200 bytes of memory for each node.
func (s *Store) CheckCollections() (problems []string, err error) {
	sc, err := s.beginScan()
	if err != nil {
		return nil, err
	}
	defer sc.end()
	sc.now = math.MinInt64 // an expired head keeps its nodes until it is deleted
	var check repair.Collections
	if err := sc.each(nil, func(kind keyspace.Kind) bool { return kind != keyspace.String }, func([]byte, keydir.Item) {}, check.Add); err != nil {
		return nil, err
	}
	return check.Problems(), nil
}

// fillBatchBytes is how much the function fill writes at a time.
const fillBatchBytes = mib

// fill creates a store in dir from the records that copyTo passes on. It does not sync each write,
// because half a copy is useless.
func fill(dir string, opts Options, copyTo func(put func(key, value []byte, expireAt int64, kind keyspace.Kind) error) error) (err error) {
	opts.Replicated, opts.Durability, opts.Merge.Disabled, opts.Scrub.Disabled = false, Never, true, true
	opts.MaxValueBytes = disk.MaxValueBytes
	out, err := Open(dir, &opts)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, out.Close()) }()
	var batch Batch
	flush := func() error {
		err := out.Write(&batch)
		batch.Reset(0, 0)
		return err
	}
	err = copyTo(func(key, value []byte, expireAt int64, kind keyspace.Kind) error {
		if err := batch.PutKind(key, value, expireAt, kind); err != nil || batch.Size() < fillBatchBytes {
			return err
		}
		return flush()
	})
	if err == nil {
		err = flush()
	}
	return err
}
