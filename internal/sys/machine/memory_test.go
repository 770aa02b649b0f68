package machine

import (
	"os"
	"path/filepath"
	"testing"
)

// TestFreeMemoryIsThatOfTheTightestLimit: other processes count, and the page cache does not.
func TestFreeMemoryIsThatOfTheTightestLimit(t *testing.T) {
	root := t.TempDir()
	for _, step := range []struct {
		file, text string
		wantKiB    int64
	}{
		{"proc/meminfo", "MemTotal: 900 kB\nMemFree: 1 kB\nMemAvailable: 700 kB\nSwapFree: 100 kB\n", 800},
		{"proc/self/cgroup", "0::/a/b\n", 800},
		{"sys/fs/cgroup/a/memory.max", "512000\n", 500},
		{"proc/self/status", "VmSize: 990 kB\nRssAnon: 10 kB\n", 490},
		{"sys/fs/cgroup/a/memory.stat", "anon 102400\nfile 307200\nshmem 20480\n", 380},
		{"sys/fs/cgroup/a/b/memory.high", "max\n", 380},
		{"sys/fs/cgroup/a/b/memory.high", "358400\n", 340},
		{"sys/fs/cgroup/memory/memory.limit_in_bytes", "9223372036854771712\n", 340},
		{"sys/fs/cgroup/memory/memory.stat", "cache 9\nhierarchical_memory_limit 327680\n", 310},
		{"sys/fs/cgroup/memory/memory.limit_in_bytes", "307200\n", 290},
		{"sys/fs/cgroup/memory/memory.stat", "cache 9\nrss 1\ntotal_rss 204800\ntotal_shmem 0\n", 100},
		{"proc/self/limits", "Max address space 1024000 unlimited bytes\n", 10},
	} {
		name := filepath.Join(root, step.file)
		if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(step.text), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := FreeMemory(root); got != step.wantKiB<<10 {
			t.Errorf("with %s: %d bytes, want %d KiB", step.file, got, step.wantKiB)
		}
	}
}

func TestMemoryIsKnownWithoutProc(t *testing.T) {
	root := t.TempDir()
	if limit, free := MemoryLimit(root), FreeMemory(root); limit < 256<<20 || free >= limit || free < limit/2 {
		t.Errorf("%d of %d bytes are free", free, limit)
	}
}
