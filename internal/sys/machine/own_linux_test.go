package machine

import (
	"bytes"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func TestCachedFilesAreNoUsedMemory(t *testing.T) {
	const size = 64 << 20
	f, err := os.Create(filepath.Join(t.TempDir(), "values"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := f.Truncate(size); err != nil {
		t.Fatal(err)
	}
	mem, err := syscall.Mmap(int(f.Fd()), 0, size, syscall.PROT_READ, syscall.MAP_SHARED)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = syscall.Munmap(mem) }()
	before, _ := OwnBytes()
	read := bytes.Count(mem, []byte{0})
	if now, peak := OwnBytes(); before == 0 || now > before+size/2 || peak < now {
		t.Errorf("%d bytes, and %d with a peak of %d after %d were read through a map", before, now, peak, read)
	}
}
