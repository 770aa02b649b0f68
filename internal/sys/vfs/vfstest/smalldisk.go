// Package vfstest gives a test a small disk of its own, so that the test can fill it without
// disturbing others.
package vfstest

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"
)

// SmallDisk mounts a new ext4 file system, of a few MiB less than the given size, and returns its
// root. It is unmounted when the test ends. Mounting needs root, loop devices and mkfs.ext4.
// So go test -short skips the test.
func SmallDisk(t *testing.T, bytes int64) string {
	t.Helper()
	return SmallDiskOf(t, "ext4", bytes)
}

// SmallDiskOf is SmallDisk with a choice of the file system.
func SmallDiskOf(t *testing.T, kind string, bytes int64) string {
	t.Helper()
	return NewVolume(t, kind, bytes).Root
}

// LeastBytes is a size that all file systems accept. XFS refuses less than 300 MiB.
const LeastBytes = 320 << 20

// Volume is a file system in a loop device.
type Volume struct {
	Root string

	t           *testing.T
	kind, image string
}

// NewVolume mounts a new file system of a kind such as ext4, xfs or btrfs, until the test ends. The
// options go to mkfs.
func NewVolume(t *testing.T, kind string, bytes int64, options ...string) *Volume {
	t.Helper()
	if testing.Short() {
		t.Skip("needs root, to mount a small disk")
	}
	v := &Volume{t: t, kind: kind, image: filepath.Join(t.TempDir(), "image"), Root: t.TempDir()}
	v.must(os.WriteFile(v.image, nil, 0o600))
	v.must(os.Truncate(v.image, bytes))
	if strings.HasPrefix(kind, "ext") {
		options = append(options, "-m", "0") // reserve no blocks for root, because the test runs as root
	}
	v.run("mkfs."+kind, append(options, "-q", v.image)...)
	v.mount()
	t.Cleanup(v.unmount)
	return v
}

// Remount mounts the volume again, as a reboot would. No file may be open.
func (v *Volume) Remount() {
	v.t.Helper()
	v.unmount()
	v.mount()
}

// Freeze makes each write to the volume hang in the kernel, until thaw is called or the test ends.
// Another process thaws the volume when its input ends, so also if the test is killed.
func (v *Volume) Freeze() (thaw func()) {
	v.t.Helper()
	thawer := exec.Command("sh", "-c", `trap "" INT TERM HUP; cat; fsfreeze --unfreeze "$0"`, v.Root)
	input, err := thawer.StdinPipe()
	v.must(err)
	v.must(thawer.Start())
	thaw = sync.OnceFunc(func() {
		if err := errors.Join(input.Close(), thawer.Wait()); err != nil {
			v.t.Errorf("thaw %s: %v", v.Root, err)
		}
	})
	v.t.Cleanup(thaw)
	v.run("fsfreeze", "--freeze", v.Root)
	return thaw
}

// mount takes a new loop device. A mount namespace that began meanwhile may keep the last one, with
// the file system that has lost its power.
func (v *Volume) mount() {
	device := v.run("losetup", "--find", "--show", v.image)
	defer v.run("losetup", "--detach", device) // takes effect when it is unmounted
	options := "defaults"
	if v.kind == "xfs" {
		options = "nouuid"
	}
	v.run("mount", "-o", options, device, v.Root)
}

// unmount tries again, because a process that another test is starting has a copy of each open file
// for a moment.
func (v *Volume) unmount() {
	for range 100 {
		if err := exec.Command("umount", v.Root).Run(); err == nil {
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
	v.run("umount", v.Root)
}

func (v *Volume) run(program string, args ...string) string {
	v.t.Helper()
	out, err := exec.Command(program, args...).CombinedOutput()
	if err != nil {
		v.t.Fatalf("a small disk does not work here (go test -short needs none): %s: %v: %s", program, err, out)
	}
	return strings.TrimSpace(string(out))
}

func (v *Volume) must(err error) {
	v.t.Helper()
	if err != nil {
		v.t.Fatal(err)
	}
}
