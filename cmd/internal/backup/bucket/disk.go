package bucket

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/raftcask/raftcask/cmd/internal/backup/s3"
)

// Dir is the Source for a prefix, or a cluster's folder, that was copied to a directory.
type Dir string

// IsCopy reports whether the directory has the objects of a bucket.
func (d Dir) IsCopy() bool {
	entries, _ := os.ReadDir(string(d)) // the reader of other backups reports the error
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		return e.Name() == markerName || strings.HasPrefix(e.Name(), basePrefix) && objectName.MatchString(e.Name())
	})
}

// Address returns the path of an object.
func (d Dir) Address(name string) string { return filepath.Join(string(d), filepath.FromSlash(name)) }

// Get is like s3.Store.Get.
func (d Dir) Get(ctx context.Context, name string) ([]byte, error) {
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	if !filepath.IsLocal(name) { // the name comes from an index
		return nil, s3.ErrNotFound
	}
	f, err := os.Open(d.Address(name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, s3.ErrNotFound
	}
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // it was only read
	return io.ReadAll(io.LimitReader(f, s3.MaxObjectBytes))
}

// List is like s3.Store.List, within one folder.
func (d Dir) List(_ context.Context, prefix, after string, visit func(s3.Object) bool) error {
	folder, _ := path.Split(prefix)
	entries, err := os.ReadDir(d.Address(folder))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, e := range entries {
		name := folder + e.Name()
		if !strings.HasPrefix(name, prefix) || name < prefix+after {
			continue
		}
		info, err := os.Stat(d.Address(name))
		if err != nil {
			return err
		}
		if !visit(s3.Object{Name: name, Size: info.Size()}) {
			break
		}
	}
	return nil
}
