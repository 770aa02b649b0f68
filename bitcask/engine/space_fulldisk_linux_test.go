package engine

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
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

func TestSmallStoreFreesItselfOnAVolumeThatOthersHaveFilled(t *testing.T) {
	for _, shortage := range vfstest.Shortages() {
		t.Run(shortage.Name, func(t *testing.T) {
			v := shortage.New(t)
			open := func() *Store {
				s, err := Open(filepath.Join(v.Root, "db"), &Options{Logger: slog.New(slog.NewTextHandler(t.Output(), nil))})
				must(t, err)
				t.Cleanup(func() { _ = s.Close() })
				return s
			}
			s, value, keys := open(), make([]byte, 100_000), 0
			var err error
			for ; err == nil; keys++ {
				if keys == 50 {
					shortage.Begin(v)
				}
				err = s.Put(fmt.Append(nil, keys), value)
			}
			if !errors.Is(err, ErrNoSpace) {
				t.Fatal(err)
			}
			must(t, s.Close())
			s = open()
			for i := 20; i < keys; i++ {
				must(t, s.Delete(fmt.Append(nil, i)))
			}
			must(t, s.Merge(t.Context()))
			must(t, s.Put([]byte("again"), value))
			if got, err := s.Get([]byte("0")); len(got) != len(value) || s.Len() != 21 {
				t.Errorf("%d keys, and the first has %d bytes: %v", s.Len(), len(got), err)
			}
		})
	}
}

// No merge can free an inode here, because the store has no garbage.
func TestWritesResumeWhenOnlyHintsHoldTheLastInodes(t *testing.T) {
	v := vfstest.NewVolume(t, "ext4", vfstest.LeastBytes, "-b", "4096", "-N", "128")
	t.Chdir(v.Root)
	o := replicatedOptions(nil)
	o.SegmentBytes = 2 * mib
	s, index, value := mustOpen(t, o), uint64(0), strings.Repeat("v", 100_000)
	write := func(entries int) {
		for range entries {
			index++
			must(t, s.Append([]Entry{dataEntry(index, 1, 1, fmt.Sprint(index), value)}))
			must(t, s.Commit(index))
			if err := s.merges.maintainOnce(); !errors.Is(err, ErrNoSpace) {
				must(t, err)
			}
			if s.Fullness() != HasRoom {
				t.Fatalf("no more writes after entry %d", index)
			}
		}
	}
	hints := func() int {
		names, err := filepath.Glob("db/*.hint")
		must(t, err)
		return len(names)
	}
	write(170) // eight full segments
	v.UseUpInodes()
	write(80)
	must(t, s.merges.buildHints(t.Context())) // as Merge does at its end

	others, err := filepath.Glob("empty*")
	must(t, err)
	for _, name := range others {
		must(t, os.Remove(name))
	}
	write(1)
	if got, want := hints(), len(s.visible.liveSegments())-1; got != want {
		t.Errorf("with inodes again, %d of %d sealed segments have a hint", got, want)
	}
}
