package disk

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"reflect"
	"slices"

	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// MaxRereads limits how often a directory is read again because another process changes it.
const MaxRereads = 100

// UntilStable calls look, which reads a directory that another process may be changing. If the
// other process truncates the log meanwhile, look may report damage that does not exist. So
// UntilStable calls look again, until there is no damage, or two calls in a row report the same
// damage.
func UntilStable(look func() error) error {
	var before *CorruptError
	for try := 1; ; try++ {
		err := look()
		var damage *CorruptError
		if !errors.As(err, &damage) || try == MaxRereads || (before != nil && before.Error() == damage.Error()) {
			return err
		}
		before = damage
	}
}

// ReadOnly wraps fs so that it refuses all changes.
func ReadOnly(fs vfs.FS) vfs.FS { return readOnlyFS{fs} }

// IsReadOnly reports whether fs comes from ReadOnly.
func IsReadOnly(fs vfs.FS) bool {
	_, ok := fs.(readOnlyFS)
	return ok
}

type readOnlyFS struct{ vfs.FS }

func (r readOnlyFS) Open(name string) (vfs.File, error)   { return r.OpenRead(name) }
func (readOnlyFS) Create(string) (vfs.File, error)        { return nil, ErrReadOnly }
func (readOnlyFS) Remove(string) error                    { return ErrReadOnly }
func (readOnlyFS) Rename(string, string) error            { return ErrReadOnly }
func (readOnlyFS) MkdirAll(string) error                  { return ErrReadOnly }
func (readOnlyFS) SyncDir(string) error                   { return ErrReadOnly }
func (readOnlyFS) Lock(string, string) (io.Closer, error) { return nil, ErrReadOnly }

// Writable undoes ReadOnly, for writing files outside the store.
func Writable(fs vfs.FS) vfs.FS {
	if r, ok := fs.(readOnlyFS); ok {
		return r.FS
	}
	return fs
}

// FileSet contains the open segments of a manifest.
type FileSet struct {
	Manifest *Manifest
	Segments []*Segment // in the order of the manifest
	Damage   []Damage   // files that cannot be opened
	err      error      // the error from the first of these files
}

// Close closes all files.
func (set *FileSet) Close() {
	for _, seg := range set.Segments {
		_ = seg.File.Close() // the file was only read
	}
	set.Segments = nil
}

// OpenWhole is like OpenFiles, but fails if any file is missing or damaged.
func OpenWhole(fs vfs.FS, dir string, list func(*Manifest) ([]SegmentMeta, error)) (*FileSet, error) {
	set, err := OpenFiles(fs, dir, list)
	if err == nil && set.err != nil {
		set.Close()
		err = set.err
	}
	return set, err
}

// OpenFiles opens segments of the store in dir. The function list selects them from the manifest,
// which is nil if there is none. FileSet.Damage lists those that cannot be opened.
//
// A merge in another process may remove a file before OpenFiles opens it. Then OpenFiles starts
// again with the new manifest.
func OpenFiles(fs vfs.FS, dir string, list func(*Manifest) ([]SegmentMeta, error)) (*FileSet, error) {
	var seen *Manifest
	for {
		m, err := ReadManifest(fs, dir)
		if err != nil {
			return nil, err
		}
		metas, err := list(m)
		if err != nil {
			return nil, err
		}
		set := &FileSet{Manifest: m}
		for _, sm := range metas {
			seg, err := OpenSegment(fs, dir, sm)
			if vfs.IsOutOfDescriptors(err) {
				set.Close()
				return nil, err
			}
			if err != nil {
				set.Damage = append(set.Damage, DamageOf(SegmentName(dir, sm.ID), err))
				set.err = cmp.Or(set.err, err)
				continue
			}
			set.Segments = append(set.Segments, seg)
		}
		if set.err == nil || reflect.DeepEqual(m, seen) { // the manifest has not changed, so the damage is real
			return set, nil
		}
		set.Close()
		seen = m
	}
}

// AllFiles selects every segment in a manifest: the live ones and those of saved checkpoints.
func AllFiles(m *Manifest) ([]SegmentMeta, error) {
	if m == nil {
		return nil, fmt.Errorf("%w: there is no %s", ErrNoStore, ManifestName)
	}
	return m.AllSegments(), nil
}

// ByID returns the segments in set, ordered by id.
func ByID[S any](set map[uint32]S) []S {
	list := make([]S, 0, len(set))
	for _, id := range slices.Sorted(maps.Keys(set)) {
		list = append(list, set[id])
	}
	return list
}
