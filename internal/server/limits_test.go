package server

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/raftcask/raftcask/internal/sys/native"
)

// TestMemoryLimitIsThatOfTheContainer: the machine may have much more memory.
func TestMemoryLimitIsThatOfTheContainer(t *testing.T) {
	root := t.TempDir()
	for _, step := range []struct {
		file, text string
		want       int64
	}{
		{"none", "", native.TotalMemory()},
		{"proc/meminfo", "MemTotal:       16384 kB\nMemFree:  1 kB\n", 16 << 20},
		{"proc/self/cgroup", "0::/a/b\n", 16 << 20},
		{"sys/fs/cgroup/a/b/memory.max", "max\n", 16 << 20},
		{"sys/fs/cgroup/a/memory.max", "8388608\n", 8 << 20},
		{"sys/fs/cgroup/memory/memory.limit_in_bytes", "4194304\n", 4 << 20},
		{"proc/self/limits", "Max address space         unlimited            unlimited            bytes\n", 4 << 20},
		{"proc/self/limits", "Max address space         2097152              unlimited            bytes\n", 2 << 20},
	} {
		name := filepath.Join(root, step.file)
		if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(step.text), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := memoryLimit(root); got != step.want {
			t.Errorf("with %s: %d, want %d", step.file, got, step.want)
		}
	}
}
