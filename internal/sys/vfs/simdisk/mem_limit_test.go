package simdisk

import (
	"errors"
	"syscall"
	"testing"

	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// TestLimitedDiskFillsUpAndEmpties: a write past the end of the disk stores what fits, and removing
// a file makes room again.
func TestLimitedDiskFillsUpAndEmpties(t *testing.T) {
	m := NewMem()
	m.SetLimit(3 * sectorBytes)
	a, b := memFileWith(t, m, "a", ""), memFileWith(t, m, "b", "")
	write := func(f vfs.File, bytes, want int) {
		t.Helper()
		if n, err := f.WriteAt(make([]byte, bytes), 0); n != want || errors.Is(err, syscall.ENOSPC) != (n < bytes) {
			t.Errorf("a write of %d bytes, of which there is room for %d: %d, %v", bytes, want, n, err)
		}
	}
	must(t, a.Preallocate(2*sectorBytes))
	write(b, 700, sectorBytes)
	if err := b.Preallocate(700); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("an allocation on a full disk: %v", err)
	}
	if size, err := b.Size(); err != nil || size != sectorBytes || m.Used() != 3*sectorBytes {
		t.Errorf("after a refused allocation the size is %d, %v, and %d bytes are used", size, err, m.Used())
	}
	write(a, 2*sectorBytes, 2*sectorBytes) // this space was allocated before
	must(t, m.Remove("a"))
	write(b, 700, 700)
	m.SetLimit(0)
	write(b, 7000, 7000)
}
