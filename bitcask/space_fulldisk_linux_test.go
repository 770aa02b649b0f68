package bitcask

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/raftcask/raftcask/internal/sys/vfs/vfstest"
)

// TestFullDiskOnARealFileSystem fills a small ext4 file system: writes are refused, reads go on, a
// merge makes room, writes resume, and the store opens again.
func TestFullDiskOnARealFileSystem(t *testing.T) {
	t.Chdir(vfstest.SmallDisk(t, 4<<20))
	o := tinyOptions(nil)
	o.SegmentBytes = 64 << 10
	s := mustOpen(t, o)
	for n := range 1000 {
		must(t, s.Put(fmt.Append(nil, "k", n%7), make([]byte, 200)))
	}
	must(t, s.Merge(context.Background()))
	for range 3 {
		want := fillDisk(t, s, 2000)
		wantContents(t, s, want)
		must(t, s.Close())
		s = mustOpen(t, o)
		must(t, s.Merge(context.Background()))
		must(t, s.Put([]byte("k0"), []byte("there is room")))
		want["k0"] = "there is room"
		must(t, s.Close())
		s = mustOpen(t, o)
		wantContents(t, s, want)
	}
	if err := s.Put([]byte("large"), make([]byte, 4<<20)); !errors.Is(err, ErrNoSpace) {
		t.Fatalf("a value larger than the disk: %v", err)
	}
}
