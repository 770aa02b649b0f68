package engine

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/bitcask/internal/backup"
	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// storeWith returns a store of several segments, with n keys.
func storeWith(t testing.TB, n int) *Store {
	t.Helper()
	s, err := Open("db", tinyOptions(simdisk.NewMem()))
	must(t, err)
	t.Cleanup(func() { must(t, s.Close()) })
	for i := range n {
		must(t, s.Put(fmt.Append(nil, "k", i), bytes.Repeat([]byte("v"), 200)))
	}
	return s
}

// remoteOf returns the present state of a store, and counts the bytes that are read from it.
func remoteOf(t testing.TB, s *Store, cluster string) (r *RemoteCheckpoint, read *int) {
	t.Helper()
	c, err := s.Checkpoint()
	must(t, err)
	t.Cleanup(c.Release)
	description, err := c.Describe()
	must(t, err)
	read = new(int)
	return &RemoteCheckpoint{Origin: BackupOrigin{Cluster: cluster, Addr: "node"}, Description: description, Read: func(id uint32, p []byte, offset int64) error {
		n, err := c.ReadSegment(id, p, offset)
		*read += n
		return err
	}}, read
}

func archiveOf(t testing.TB, s *Store) []byte {
	t.Helper()
	var archive bytes.Buffer
	r, _ := remoteOf(t, s, "c")
	_, err := r.Archive(t.Context(), &archive)
	must(t, err)
	return archive.Bytes()
}

// fromArchive returns the contents of an archive, or the reason why it is refused.
func fromArchive(t *testing.T, archive []byte) (map[string]string, error) {
	t.Helper()
	options := tinyOptions(simdisk.NewMem())
	if _, err := RestoreArchive(t.Context(), bytes.NewReader(archive), "db", options); err != nil {
		if _, err := vfs.ReadFile(options.FS, "db/MANIFEST"); err == nil {
			t.Fatal("a refused archive has become a store")
		}
		return nil, err
	}
	s, err := Open("db", options)
	must(t, err)
	defer func() { must(t, s.Close()) }()
	return contents(t, s), nil
}

func TestArchiveHasValuesOfEverySize(t *testing.T) {
	s := openOnDisk(t, Options{})
	for _, size := range []int{0, 100, 1<<20 - 300, 3<<20 + 1, 200 << 10, 7} {
		must(t, s.Put(fmt.Append(nil, size), bytes.Repeat([]byte{byte(size)}, size)))
		if size == 3<<20+1 {
			must(t, s.Merge(t.Context()))
		}
	}
	if got, err := fromArchive(t, archiveOf(t, s)); err != nil || !maps.Equal(got, contents(t, s)) {
		t.Errorf("%d keys, %v", len(got), err)
	}
}

func TestTruncatedOrDamagedArchiveIsRefused(t *testing.T) {
	archive := archiveOf(t, storeWith(t, 3))
	for i := range archive {
		if i > 512 && i < len(archive)-1 && i%7 > 0 && i%512 > 0 {
			continue // a sample is enough after the first header
		}
		if _, err := fromArchive(t, archive[:i]); err == nil {
			t.Fatalf("the first %d of %d bytes were accepted", i, len(archive))
		}
		archive[i] ^= 0x41
		if _, err := fromArchive(t, archive); err == nil {
			t.Fatalf("damage to byte %d was accepted", i)
		}
		archive[i] ^= 0x41
	}
	if _, err := fromArchive(t, append(archive, archive...)); !errors.Is(err, ErrCorrupt) {
		t.Errorf("two archives in a row: %v", err)
	}
}

func TestArchiveWithOtherFilesIsRefused(t *testing.T) {
	archive := archiveOf(t, storeWith(t, 12))
	for what, change := range map[string]func(*tar.Header){
		"nothing":       func(*tar.Header) {},
		"parent":        func(h *tar.Header) { h.Name = "../" + h.Name },
		"absolute path": func(h *tar.Header) { h.Name = "/" + h.Name },
		"symbolic link": func(h *tar.Header) { h.Typeflag, h.Linkname = tar.TypeSymlink, "elsewhere" },
		"hard link":     func(h *tar.Header) { h.Typeflag, h.Linkname = tar.TypeLink, "MANIFEST" },
		"huge":          func(h *tar.Header) { h.Size = 1<<33 - 1 },
	} {
		for _, at := range []int{0, bytes.Index(archive, []byte("00000001.seg"))} {
			h, err := tar.NewReader(bytes.NewReader(archive[at:])).Next()
			must(t, err)
			change(h)
			var block bytes.Buffer
			must(t, tar.NewWriter(&block).WriteHeader(h))
			changed := bytes.Clone(archive)
			copy(changed[at:], block.Bytes())
			if _, err := fromArchive(t, changed); (err == nil) != (what == "nothing") {
				t.Errorf("%s in the header at %d: %v", what, at, err)
			}
		}
	}
}

// TestArchiveWithAWrongManifestIsRefused: the manifest has a correct checksum, but does not
// describe the segments.
func TestArchiveWithAWrongManifestIsRefused(t *testing.T) {
	archive := archiveOf(t, storeWith(t, 12))
	in := tar.NewReader(bytes.NewReader(archive))
	h, err := in.Next()
	must(t, err)
	manifest, err := io.ReadAll(in)
	must(t, err)
	for what, change := range map[string]func(*disk.Checkpoint){
		"nothing":         func(*disk.Checkpoint) {},
		"no backup":       func(c *disk.Checkpoint) { c.Name = "other" },
		"a segment twice": func(c *disk.Checkpoint) { c.Segments = append(c.Segments, c.Segments[0]) },
		"no segments":     func(c *disk.Checkpoint) { c.Segments = nil },
		"huge segment":    func(c *disk.Checkpoint) { c.Segments[0].Size = 1 << 62 },
		"unknown kind":    func(c *disk.Checkpoint) { c.Segments[0].Kind = 9 },
		"huge index":      func(c *disk.Checkpoint) { c.AppliedIndex = 1<<64 - 1 },
		"early index":     func(c *disk.Checkpoint) { c.AppliedIndex = 1 },
		"huge last entry": func(c *disk.Checkpoint) { c.Segments[0].Last = 1 << 60 },
	} {
		m, err := disk.DecodeManifest(manifest)
		must(t, err)
		change(&m.Checkpoints[0])
		text, err := disk.EncodeManifest(m)
		must(t, err)
		var changed bytes.Buffer
		out := tar.NewWriter(&changed)
		h.Size = int64(len(text))
		must(t, out.WriteHeader(h))
		_, err = out.Write(text)
		must(t, errors.Join(err, out.Flush()))
		changed.Write(archive[max(bytes.Index(archive, []byte("00000001.seg")), 0):])
		if _, err := fromArchive(t, changed.Bytes()); (err == nil) != (what == "nothing") {
			t.Errorf("%s: %v", what, err)
		}
	}
}

// FuzzRestoreArchive: an archive is refused, or gives the data that was backed up.
func FuzzRestoreArchive(f *testing.F) {
	archive := archiveOf(f, storeWith(f, 3))
	f.Add(archive)
	f.Add(archive[:len(archive)-512])
	f.Add(append(bytes.Clone(archive), make([]byte, 9000)...))
	f.Fuzz(func(t *testing.T, data []byte) {
		if got, err := fromArchive(t, data); err == nil && (len(got) != 3 || got["k2"] != strings.Repeat("v", 200)) {
			t.Errorf("got %v", got)
		}
	})
}

// TestFailedReadNeverGivesABackup fails each read in turn, and damages each.
func TestFailedReadNeverGivesABackup(t *testing.T) {
	s, dir := storeWith(t, 12), t.TempDir()
	first, _ := remoteOf(t, s, "c")
	_, err := first.Backup(t.Context(), dir)
	must(t, err)
	must(t, s.Put([]byte("new"), []byte("v")))
	for _, damage := range []bool{false, true} {
		for n, hit := 0, true; hit; n++ {
			r, _ := remoteOf(t, s, "c")
			read, calls := r.Read, 0
			r.Read = func(id uint32, p []byte, offset int64) error {
				err := read(id, p, offset)
				if calls++; calls != n+1 {
					return err
				}
				if p[len(p)-1]++; damage {
					return nil
				}
				return io.ErrClosedPipe
			}
			var archive bytes.Buffer
			_, err := r.Archive(t.Context(), &archive)
			_, refused := fromArchive(t, archive.Bytes())
			if hit = calls > n; (err != nil) != hit || (refused != nil) != hit {
				t.Fatalf("read %d of %d: Archive: %v; RestoreArchive: %v", n, calls, err, refused)
			}
			if calls = 0; damage {
				continue
			}
			if _, err := r.Backup(t.Context(), dir); (err != nil) != (calls > n) {
				t.Fatalf("read %d of %d: Backup: %v", n, calls, err)
			}
			_, err = Restore(t.Context(), dir, filepath.Join(t.TempDir(), "db"), nil)
			must(t, err)
		}
	}
}

func TestRemoteBackupFetchesOnlyWhatASegmentHasGained(t *testing.T) {
	s, dir := openOnDisk(t, Options{}), t.TempDir()
	for _, size := range []int{2 << 20, 100} {
		must(t, s.Put(fmt.Append(nil, size), make([]byte, size)))
		r, read := remoteOf(t, s, "c")
		report, err := r.Backup(t.Context(), dir)
		if err != nil || *read < size || *read > size+1000 || report.CopiedBytes > int64(*read) {
			t.Fatalf("%d new bytes: read %d, %+v, %v", size, *read, report, err)
		}
	}
	copied, err := OpenReadOnly(dir, nil)
	must(t, err)
	wantContents(t, copied, contents(t, s))
	must(t, copied.Close())
}

func TestBackupFitsAgainAfterTheDataHasShrunk(t *testing.T) {
	s, fs := storeWith(t, 200), simdisk.NewMem()
	fs.SetLimit(20 << 10)
	backUp := func() error {
		c, err := s.Checkpoint()
		must(t, err)
		defer c.Release()
		_, err = backup.Make(t.Context(), fs, "backup", &backup.Source{StoreID: s.files.storeID(), Meta: c.meta, Files: filesOf(c)}, 0, time.Now())
		return err
	}
	if err := backUp(); !disk.IsNoSpace(err) {
		t.Fatalf("too much data: %v", err)
	}
	for i := range 190 {
		must(t, s.Delete(fmt.Append(nil, "k", i)))
	}
	must(t, s.Merge(t.Context()))
	must(t, backUp())
}

func filesOf(c *Checkpoint) (files []*disk.Segment) {
	for _, seg := range c.segments {
		files = append(files, seg.Segment)
	}
	return files
}
