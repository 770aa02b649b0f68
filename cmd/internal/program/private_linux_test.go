package program

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/cmd/internal/cli"
)

func wantMode(t *testing.T, what, path string, want os.FileMode) {
	t.Helper()
	info, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	if info.Mode().Perm() != want || info.Size() == 0 {
		t.Errorf("%s: %d bytes with the mode %v, want %v", what, info.Size(), info.Mode().Perm(), want)
	}
}

func TestOtherUsersCannotReadSecretsOrAllTheData(t *testing.T) {
	_, ports := startDev(t, 1)
	dir := t.TempDir()
	shell := func(line string) {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), "sh", "-c", "umask 022; "+strings.ReplaceAll(line, "raftcask", `"$0"`), program)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "RAFTCASK_ADDR="+loopback(ports[0]))
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", line, err, out)
		}
	}
	shell("raftcask set config/card 4111 && raftcask backup copy --full-speed && raftcask restore copy data --id n1")
	for args, want := range map[string]os.FileMode{
		"secret": 0o600, "backup - --full-speed": 0o600, "export -": 0o600, "cask dump data": 0o600,
		"list --values": 0o600, "watch --existing --count 1": 0o600,
		"list config/ --values": 0o644, "get config/card": 0o644,
	} {
		shell("rm -f out; raftcask " + args + " > out")
		wantMode(t, args, filepath.Join(dir, "out"), want)
	}

	shell("chmod -R go+rX copy data && raftcask backup copy --full-speed")
	wantMode(t, "a backup that was copied", filepath.Join(dir, "copy"), 0o700)
	data := filepath.Join(dir, "data")
	node := start(t, "node is up", serveLine(data, "--log-level", "info")...)
	node.stderr.wait(t)
	wantMode(t, "a data directory that was copied", data, 0o700)
	if code := node.stop(t); code != cli.ExitDone {
		t.Errorf("exit code %d", code)
	}
}
