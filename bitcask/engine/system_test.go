package engine

// These tests use the files and processes of the system, and run on each one.

import (
	"bufio"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"testing"
	"time"
)

func openAt(t *testing.T, dir string) *Store {
	t.Helper()
	s, err := Open(dir, &Options{SegmentBytes: 64 << 10, Logger: slog.New(slog.DiscardHandler)})
	must(t, err)
	t.Cleanup(func() { _ = s.Close() })
	return s
}

// overwrite fills some segments, merges them, and returns the contents.
func overwrite(t *testing.T, s *Store, round int) map[string]string {
	t.Helper()
	want := map[string]string{}
	for i := range 24 {
		key, value := fmt.Sprint("k", i%5), fmt.Sprintf("%d %8000d", round, i)
		must(t, s.Put([]byte(key), []byte(value)))
		want[key] = value
	}
	must(t, s.Merge(t.Context()))
	return want
}

func TestSystemStoreSurvivesAChangeOfDirectory(t *testing.T) {
	first, second := t.TempDir(), t.TempDir()
	t.Chdir(first)
	s := openAt(t, "data")
	t.Chdir(second)
	want := overwrite(t, s, 0)
	must(t, s.Close())
	wantContents(t, openAt(t, filepath.Join(first, "data")), want)
}

// On Windows, a file of os.Open can be neither replaced nor removed.
func TestSystemStoreTakesWritesBesideAVirusScanner(t *testing.T) {
	dir, backup := t.TempDir(), t.TempDir()
	s := openAt(t, dir)
	var want map[string]string
	for round := range 3 {
		var scanner sync.WaitGroup
		names, _ := filepath.Glob(filepath.Join(filepath.Dir(dir), "*", "*"))
		for _, name := range names {
			if file, err := os.Open(name); err == nil {
				scanner.Go(func() {
					time.Sleep(200 * time.Millisecond) // the fault itself
					_ = file.Close()
				})
			}
		}
		want = overwrite(t, s, round)
		_, err := s.Backup(t.Context(), backup)
		must(t, err)
		scanner.Wait()
	}
	copied, err := OpenReadOnly(backup, nil)
	must(t, err)
	defer copied.Close()
	wantContents(t, copied, want)
}

func TestSystemReaderKeepsItsSnapshotThroughMergesAndARestart(t *testing.T) {
	dir := t.TempDir()
	s := openAt(t, dir)
	before := overwrite(t, s, 0)
	reader, err := OpenReadOnly(dir, nil)
	must(t, err)
	defer reader.Close()
	after := overwrite(t, s, 1)
	must(t, s.Close())
	wantContents(t, openAt(t, dir), after)
	wantContents(t, reader, before)
}

func TestSystemKilledProcessLosesNoWriteAndFreesItsLock(t *testing.T) {
	if dir := os.Getenv("BITCASK_WRITER"); dir != "" {
		s := openAt(t, dir)
		for round := range 10_000 {
			overwrite(t, s, round)
			must(t, s.Put([]byte("round"), fmt.Append(nil, round)))
			fmt.Println(round)
		}
	}
	self, err := os.Executable()
	must(t, err)
	dir := t.TempDir()
	for range 3 {
		writer := exec.CommandContext(t.Context(), self, "-test.run=^"+t.Name()+"$")
		writer.Env = append(os.Environ(), "BITCASK_WRITER="+dir)
		out, err := writer.StdoutPipe()
		must(t, errors.Join(err, writer.Start()))
		acknowledged := 0
		for lines := bufio.NewScanner(out); lines.Scan(); {
			acknowledged, err = strconv.Atoi(lines.Text())
			must(t, err)
			if acknowledged != 2 {
				continue
			}
			if _, err := Open(dir, nil); !errors.Is(err, ErrLocked) {
				t.Errorf("a second process gets %v", err)
			}
			must(t, writer.Process.Kill())
		}
		_ = writer.Wait()
		s := openAt(t, dir)
		if got, _ := strconv.Atoi(contents(t, s)["round"]); got < max(acknowledged, 2) {
			t.Fatalf("round %d was acknowledged, and the store has %d", acknowledged, got)
		}
		must(t, s.Close())
	}
}
