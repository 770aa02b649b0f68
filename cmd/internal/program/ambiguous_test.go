package program

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/cmd/internal/cli"
)

func TestAmbiguousCommandChangesNothing(t *testing.T) {
	t.Chdir(t.TempDir())
	_, port := startServe(t, t.TempDir())
	addr := loopback(port)
	mustRun(t, "set", "k", "old", "--addr", addr)
	refused := func(line, want string) {
		t.Helper()
		code, _, stderr := raftcask(t, "", strings.Fields(strings.ReplaceAll(line, "NODE", addr))...)
		if code != cli.ExitUsage || !strings.Contains(stderr, want) {
			t.Errorf("%s: exit code %d, %q; want %q", line, code, stderr, want)
		}
	}
	refused("del k --addr NODE --db 1 --db 0", "--db takes one value")
	refused("do DEL k --addr NODE --db 1 --db 0", "--db takes one value")
	refused("export keys.jsonl --addr NODE --db 1 --db 0", "--db takes one value")
	refused("del k --addr redis://NODE/1 --db 0", "contradicts database 1")
	refused("do DEL k --addr redis://NODE/1 --db 0", "contradicts database 1")
	refused("set k new --addr NODE --ttl 60us", "at least 1ms")

	t.Setenv("RAFTCASK_TLS_CAFILE", "ca.crt")
	refused("set k new --addr NODE", "did you mean RAFTCASK_TLS_CA?")
	t.Setenv("RAFTCASK_TLS_CAFILE", "")
	t.Setenv("RAFTCASK_CLIENT_FILE", fileWith(t, "RAFTCASK_TLS_CAFILE=ca.crt"))
	refused("set k new --addr NODE", "line 1: unknown name RAFTCASK_TLS_CAFILE")
	t.Setenv("RAFTCASK_CLIENT_FILE", "")

	t.Setenv("RAFTCASK_ADDRS", addr) // a script's own variable, which it passes to the flag
	if got := mustRun(t, "get", "k", "--addr", addr); strings.TrimSpace(got) != "old" {
		t.Errorf("the value is %q", got)
	}
}

func TestClientFileThatCannotBeReadIsRefused(t *testing.T) {
	_, port := startServe(t, t.TempDir())
	home := t.TempDir()
	t.Setenv("HOME", home)
	file := filepath.Join(home, ".raftcask")
	if err := os.WriteFile(file, []byte("RAFTCASK_TLS=true"), 0); err != nil {
		t.Fatal(err)
	}
	if _, err := os.ReadFile(file); err == nil {
		t.Skip("this user can read every file")
	}
	code, _, stderr := raftcask(t, "", "set", "k", "v", "--addr", loopback(port))
	if code != cli.ExitUsage || !strings.Contains(stderr, file) {
		t.Errorf("exit code %d: %s", code, stderr)
	}
}

func TestWrapperOverridesTheFlagOfANodeByRepeatingIt(t *testing.T) {
	code, stdout, stderr := raftcask(t, "", serveLine(t.TempDir(), "--check", "--voters=3", "--voters=7")...)
	if code != cli.ExitDone || !strings.Contains(stdout, `voters: "7"`) || stderr != "" {
		t.Errorf("serve: exit code %d, %s, %q", code, stdout, stderr)
	}
	code, _, stderr = raftcask(t, "", "dev", "--restart", "--restart=false", "--help") // as "make dev" may
	if code != cli.ExitDone || stderr != "" {
		t.Errorf("dev: exit code %d, %q", code, stderr)
	}
}
