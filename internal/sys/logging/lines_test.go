package logging

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// smallDisk takes bytes until it has no room.
type smallDisk struct {
	text string
	room int
}

func (d *smallDisk) Write(p []byte) (int, error) {
	n := min(len(p), d.room)
	d.text, d.room = d.text+string(p[:n]), d.room-n
	if n < len(p) {
		return n, syscall.ENOSPC
	}
	return n, nil
}

func TestFullDiskSpoilsNoLaterLine(t *testing.T) {
	for rooms, want := range map[[2]int]string{
		{0, 0}: "last\n", {2, 0}: "on\nlast\n", {4, 0}: "one\nlast\n", {2, 1}: "on\nlast\n", {2, 2}: "on\nt\nlast\n", {2, 5}: "on\ntwo\nlast\n",
	} {
		disk := new(smallDisk)
		lines := NewLines(disk)
		for i, line := range []string{"one\n", "two\n", "last\n"} {
			disk.room = append(rooms[:], 100)[i]
			if n, err := lines.Write([]byte(line)); (n == len(line)) != (err == nil) {
				t.Errorf("%v: %d bytes of %q are written, with the error %v", rooms, n, line, err)
			}
		}
		if disk.text != want {
			t.Errorf("%v: got %q, want %q", rooms, disk.text, want)
		}
	}
}

func TestLineThatACrashHasTornIsNotContinued(t *testing.T) {
	for before, want := range map[string]string{"": "a\nb\n", "whole\n": "whole\na\nb\n", "tor": "tor\na\nb\n"} {
		path := filepath.Join(t.TempDir(), "log")
		file, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
		if err != nil {
			t.Fatal(err)
		}
		_, _ = file.WriteString(before) // the comparison notices a failure
		lines := NewLines(file)
		_, _ = lines.Write([]byte("a\n"))
		_, _ = lines.Write([]byte("b\n"))
		_ = file.Close()
		if got, _ := os.ReadFile(path); string(got) != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
