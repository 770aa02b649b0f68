package testbed

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"
)

// TestSlowSyncsReachOtherPrograms runs in a process of its own, because slow syncs cannot be
// undone.
func TestSlowSyncsReachOtherPrograms(t *testing.T) {
	const delay, own = time.Second, "BENCH_SLOW_SYNCS"
	if os.Getenv(own) == "" {
		cmd := exec.Command(os.Args[0], "-test.run", "^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), own+"=1")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return
	}
	if err := SlowSyncs(Always(delay)); err != nil {
		t.Fatal(err)
	}
	for _, call := range []string{"fsync", "fdatasync"} {
		begin := time.Now()
		out, err := exec.Command("dd", "if=/dev/zero", "of="+filepath.Join(t.TempDir(), "file"), "count=1", "conv="+call).CombinedOutput()
		if err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		if took := time.Since(begin); took < delay {
			t.Errorf("a program with one %s ended after %v", call, took)
		}
	}
}
