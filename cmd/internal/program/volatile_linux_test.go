package program

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/internal/rig"
)

func TestDataInMemoryGetsAWarning(t *testing.T) {
	const warning = "is on tmpfs"
	memory, err := os.MkdirTemp("/dev/shm", "raftcask")
	if err != nil {
		t.Skip(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(memory) })
	linked := t.TempDir()
	if err := os.Symlink(memory, filepath.Join(linked, "groups")); err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		line  []string
		warns bool
	}{
		{serveLine(filepath.Join(memory, "not", "yet")), true},
		{serveLine(linked), true},
		{serveLine(memory, "--started-by-dev"), false},
		{serveLine("/proc/raftcask"), false},
	} {
		_, _, stderr := raftcask(t, "", append(tc.line, "--check", "--log-level=warn")...)
		if strings.Contains(stderr, warning) != tc.warns {
			t.Errorf("%v: %s", tc.line, stderr)
		}
	}
	node, port := startServe(t, memory, "--segment-bytes=1MiB", "--max-value-bytes=1MiB")
	rig.Holds(t, "the log and doctor warn", func() bool {
		_, report, _ := raftcask(t, "", "doctor", "--addr", loopback(port), "--output=json")
		return strings.Contains(report, warning) && strings.Contains(node.stderr.text(), warning)
	})
}
