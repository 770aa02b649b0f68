package simdisk

// The engine's tests trust Mem. So what the engine assumes of a disk is tested here on Mem and on
// real file systems alike.

import (
	"errors"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/vfs/vfstest"
)

type anyDisk struct {
	vfs.FS
	dir            string
	fill, cutPower func()
}

func onEachDisk(t *testing.T, test func(t *testing.T, d *anyDisk), kinds ...string) {
	t.Run("mem", func(t *testing.T) {
		mem := NewMem()
		d := &anyDisk{FS: mem, dir: "/d", fill: func() { mem.SetLimit(mem.Used()) }}
		d.cutPower = func() { d.FS = mem.CrashClone(nil) }
		must(t, errors.Join(mem.MkdirAll(d.dir), mem.SyncDir("/")))
		test(t, d)
	})
	for _, kind := range kinds {
		t.Run(kind, func(t *testing.T) {
			v := vfstest.NewVolume(t, kind, vfstest.LeastBytes)
			d := &anyDisk{FS: vfs.OS(), dir: filepath.Join(v.Root, "d"), fill: v.Fill}
			d.cutPower = func() {
				v.CutPower()
				v.Remount()
			}
			must(t, errors.Join(d.MkdirAll(d.dir), d.SyncDir(v.Root)))
			test(t, d)
		})
	}
}

func (d *anyDisk) path(name string) string { return filepath.Join(d.dir, name) }

func (d *anyDisk) create(t *testing.T, name string) vfs.File {
	f, err := d.Create(d.path(name))
	must(t, err)
	t.Cleanup(func() { _ = f.Close() })
	return f
}

func writeText(f vfs.File, text string, at int64) error {
	_, err := f.WriteAt([]byte(text), at)
	return err
}

func TestEachDiskAnswersRandomOperationsAlike(t *testing.T) {
	onEachDisk(t, func(t *testing.T, d *anyDisk) { compareWithMem(t, d.FS, d.dir, 2000) }, "ext4", "xfs", "btrfs")
}

func TestEachFullDiskHonorsAllocationsAndReserves(t *testing.T) {
	const size, part = 32 << 20, 1 << 20
	onEachDisk(t, func(t *testing.T, d *anyDisk) {
		log, reserve := d.create(t, "log"), d.create(t, "reserve")
		vfs.WriteInPlace(log)
		must(t, reserve.Truncate(size)) // a hole, as in a copy of the file
		must(t, errors.Join(log.Preallocate(size), vfs.Reserve(reserve, size), log.Sync(), reserve.Sync()))
		d.fill()
		if err := log.Preallocate(size + part); !errors.Is(err, syscall.ENOSPC) {
			t.Fatalf("a file grows on a full disk: %v", err)
		}
		if got, err := log.Size(); got != size {
			t.Errorf("after the failure, the file has %d bytes: %v", got, err)
		}
		for at := range int64(20) {
			must(t, errors.Join(writeText(log, "x", at), log.Sync()))
		}
		must(t, reserve.Truncate(size-2*part))
		if err := log.Preallocate(size + part); err != nil {
			t.Errorf("a part of the reserve makes no room: %v", err)
		}
	}, "ext4", "xfs", "btrfs")
}

func TestEachDiskKeepsWhatWasSyncedOverAPowerCut(t *testing.T) {
	onEachDisk(t, func(t *testing.T, d *anyDisk) {
		log, sealed := d.create(t, "log"), d.create(t, "sealed")
		must(t, vfs.WriteFileSync(d, d.path("removed"), []byte("x")))
		must(t, vfs.WriteFileAtomic(d, d.dir, "manifest", []byte("old")))
		must(t, d.Remove(d.path("removed")))
		must(t, vfs.WriteFileAtomic(d, d.dir, "manifest", []byte("new")))
		must(t, errors.Join(writeText(sealed, "kept, cut", 0), sealed.Sync(), sealed.Truncate(4), sealed.Sync(), sealed.Close()))
		must(t, errors.Join(log.Preallocate(8), writeText(log, "synced", 0), log.Sync(), log.Close()))
		d.cutPower()
		if names, err := d.List(d.dir); !slices.Equal(names, []string{"log", "manifest", "sealed"}) {
			t.Errorf("the files are %q: %v", names, err)
		}
		for name, want := range map[string]string{"log": "synced\x00\x00", "manifest": "new", "sealed": "kept"} {
			if got, err := vfs.ReadFile(d, d.path(name)); string(got) != want {
				t.Errorf("%s has %q, want %q: %v", name, got, want, err)
			}
		}
	}, "ext4", "xfs")
}

// Otherwise the tests of power cuts would prove nothing.
func TestEachDiskLosesUnsyncedWritesInAPowerCut(t *testing.T) {
	onEachDisk(t, func(t *testing.T, d *anyDisk) {
		for _, name := range []string{"a", "b", "c"} { // the kernel may write a file at any time
			f := d.create(t, name)
			must(t, errors.Join(d.SyncDir(d.dir), writeText(f, "unsynced", 0), f.Close()))
			d.cutPower()
			if got, _ := vfs.ReadFile(d, d.path(name)); string(got) != "unsynced" {
				return
			}
		}
		t.Error("nothing was lost")
	}, "ext4", "xfs")
}
