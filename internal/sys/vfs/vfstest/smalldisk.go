// Package vfstest gives a test a small disk of its own, so that the test can fill it without
// disturbing others.
package vfstest

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// SmallDisk mounts a new ext4 file system, of a few MiB less than the given size, and returns its
// root. It is unmounted when the test ends. Mounting needs root, loop devices and mkfs.ext4.
// So go test -short skips the test.
func SmallDisk(t *testing.T, bytes int64) string {
	t.Helper()
	return SmallDiskOf(t, "ext4", bytes)
}

// SmallDiskOf is SmallDisk with a choice of ext2, ext3 or ext4.
func SmallDiskOf(t *testing.T, kind string, bytes int64) string {
	t.Helper()
	if testing.Short() {
		t.Skip("needs root, to mount a small disk")
	}
	image, root := filepath.Join(t.TempDir(), "image"), t.TempDir()
	if err := os.WriteFile(image, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(image, bytes); err != nil {
		t.Fatal(err)
	}
	for _, command := range [][]string{
		{"mkfs." + kind, "-q", "-m", "0", image}, // reserve no blocks for root, because the test runs as root
		{"mount", "-o", "loop", image, root},
	} {
		if out, err := exec.CommandContext(t.Context(), command[0], command[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("a small disk cannot be made here (go test -short needs none): %s: %v: %s", command[0], err, out)
		}
	}
	t.Cleanup(func() {
		if out, err := exec.Command("umount", root).CombinedOutput(); err != nil {
			t.Errorf("umount %s: %v: %s", root, err, out)
		}
	})
	return root
}
