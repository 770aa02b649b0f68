package engine

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/raftcask/raftcask/internal/sys/vfs/vfstest"
)

// TestMappedPutsSurviveAKill kills a real process, which prints how many of its puts have returned.
func TestMappedPutsSurviveAKill(t *testing.T) {
	const childDir = "RAFTCASK_KILLED_STORE"
	o := mappedOptions(nil)
	if dir := os.Getenv(childDir); dir != "" {
		s, err := Open(dir, o)
		must(t, err)
		for n := s.Len(); n < 1_000_000; n++ {
			must(t, s.Put(numbered(n)))
			fmt.Println(n + 1)
		}
	}
	if testing.Short() {
		t.Skip("starts processes")
	}
	dir, rng := t.TempDir(), seeded(t)
	for range 5 {
		child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		child.Env = append(os.Environ(), childDir+"="+dir)
		out, err := child.StdoutPipe()
		must(t, errors.Join(err, child.Start()))
		done := 0
		for lines, left := bufio.NewScanner(out), 500+rng.IntN(2000); lines.Scan(); left-- {
			if _, err := fmt.Sscan(lines.Text(), &done); err != nil {
				t.Fatalf("the process says %q", lines.Text())
			}
			if left == 0 {
				must(t, child.Process.Kill())
			}
		}
		_ = child.Wait() // reports the kill
		s, err := Open(dir, o)
		must(t, err)
		wantNumbered(t, s, max(done, 500))
		must(t, s.Close())
	}
}

// TestMappedPutsOnAFullDisk: ext2 cannot allocate ahead, so the window lies in a hole of the file.
func TestMappedPutsOnAFullDisk(t *testing.T) {
	for _, kind := range []string{"ext4", "ext2"} {
		dir, o := filepath.Join(vfstest.SmallDiskOf(t, kind, 6<<20), "db"), mappedOptions(nil)
		s, err := Open(dir, o)
		must(t, err)
		n := 0
		for ; err == nil; n++ {
			err = s.Put(numbered(n))
		}
		if must(t, s.Close()); !errors.Is(err, ErrNoSpace) {
			t.Fatalf("%s: %v", kind, err)
		}
		s, err = Open(dir, o)
		must(t, err)
		wantNumbered(t, s, n-1)
		wantNoValue(t, s, fmt.Sprint("k", n-1))
		must(t, s.Close())
	}
}

// TestFaultInTheWindowEndsNoProcess: a file that is cut under the map causes the same signal as a
// disk that fails.
func TestFaultInTheWindowEndsNoProcess(t *testing.T) {
	s := openOnDisk(t, Options{MapWrites: true})
	putNumbered(t, s, 400)
	if s.appender.window.mapped == nil {
		t.Fatal("there is no window")
	}
	must(t, os.Truncate(s.appender.active.Name, 4096))
	must(t, s.Put([]byte("after"), []byte("the fault")))
	wantValue(t, s, "after", "the fault")
	if value, err := s.Get([]byte("k300")); !errors.Is(err, ErrCorrupt) {
		t.Errorf("a value that was cut off reads as %.20q, %v", value, err)
	}
}

func TestNoWindowOutlivesItsStore(t *testing.T) {
	s := openOnDisk(t, Options{MapWrites: true, SegmentBytes: mib})
	windows := func() int {
		maps, err := os.ReadFile("/proc/self/maps")
		must(t, err)
		return bytes.Count(maps, []byte(s.path))
	}
	putNumbered(t, s, 4000)
	open := windows()
	if must(t, s.Close()); open != 1 || windows() != 0 {
		t.Errorf("%d windows before Close, and %d after it", open, windows())
	}
}
