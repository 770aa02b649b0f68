package disk

import (
	"errors"
	"fmt"
	iofs "io/fs"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// Operators keep files of their own beside those of a store, such as a copy of a segment before a
// repair. So the engine removes a file only if it could have made exactly that name.

// BackupStaging is the directory in which a single backup becomes a generation.
const BackupStaging = StagingPrefix + "backup"

// SegmentID returns the id in the base name of a segment. It returns false for any other name.
func SegmentID(name string) (uint32, bool) { return idBetween("", name, ".seg") }

// idBetween parses a name that consists of a prefix, an id as SegmentName writes it, and a suffix.
func idBetween(prefix, name, suffix string) (uint32, bool) {
	id, err := strconv.ParseUint(strings.TrimSuffix(strings.TrimPrefix(name, prefix), suffix), 10, 32)
	return uint32(id), err == nil && id > 0 && name == fmt.Sprintf("%s%08d%s", prefix, id, suffix)
}

// isDisposable reports whether name is that of a segment, a hint or a temporary file.
func isDisposable(name string) bool {
	for _, suffix := range []string{".seg", ".hint", ".hint.tmp"} {
		if _, ok := idBetween("", name, suffix); ok {
			return true
		}
	}
	return name == ManifestName+".tmp"
}

func isStaging(name string) bool {
	_, ok := idBetween(StagingPrefix, name, "")
	return ok || name == BackupStaging
}

// RemoveUnnamed removes the segments, hints, temporary files and staging directories that the
// manifest m does not name, and returns their names. A crash may have left them. m may be nil. The
// argument keep is the name of a file or directory that must stay.
func RemoveUnnamed(fs vfs.FS, dir string, m *Manifest, keep string) (removed []string, err error) {
	known := map[string]bool{keep: true}
	if m != nil {
		for _, sm := range m.AllSegments() {
			known[SegmentName("", sm.ID)], known[HintName("", sm.ID)] = true, true
		}
	}
	names, err := vfs.Look(func() ([]string, error) { return fs.List(dir) })
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		switch {
		case known[name]:
			continue
		case isStaging(name):
			err = RemoveStaging(fs, filepath.Join(dir, name))
		case isDisposable(name):
			err = fs.Remove(filepath.Join(dir, name))
		default:
			continue
		}
		switch {
		case err == nil:
			removed = append(removed, name)
		case errors.Is(err, iofs.ErrNotExist):
		case errors.Is(err, iofs.ErrExist), errors.Is(err, syscall.ENOTDIR): // not empty, or no directory: it is somebody else's
		default:
			return removed, fmt.Errorf("remove left-over %s: %w", name, err)
		}
	}
	return removed, nil
}

// RemoveStaging removes a staging directory. If it holds files that the engine did not make, they
// stay, and the error matches fs.ErrExist.
func RemoveStaging(fs vfs.FS, dir string) error {
	if _, err := RemoveUnnamed(fs, dir, nil, ""); err != nil {
		return err
	}
	return fs.Remove(dir)
}

// CheckEmpty refuses a directory that has contents (vfs.Contents).
func CheckEmpty(fs vfs.FS, dir string) error {
	names, err := vfs.Contents(fs, dir)
	if err == nil && len(names) > 0 {
		err = fmt.Errorf("%w: it holds %s", ErrNotEmpty, names[0])
	}
	return err
}
