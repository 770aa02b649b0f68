package software

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/internal/rig"
)

// buildProgram builds raftcask, unless make has done so, and returns its path.
func buildProgram(t *testing.T) string {
	t.Helper()
	if dir := os.Getenv("RAFTCASK_BUILT"); dir != "" {
		return filepath.Join(dir, "raftcask")
	}
	binary := filepath.Join(t.TempDir(), "raftcask")
	build := exec.Command("go", "build", "-buildvcs=false", "-o", binary, "./cmd/node")
	build.Dir = "../.."
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build raftcask: %v\n%s", err, out)
	}
	return binary
}

// startCluster builds raftcask, runs a cluster until the test ends, and returns the addresses of
// its nodes. env has further settings.
func startCluster(t *testing.T, env ...string) []string {
	t.Helper()
	port := rig.FreeDevPort(t, 3)
	cmd := exec.Command(buildProgram(t), "dev", "--restart", "--resp-port", strconv.Itoa(port), "--dir", t.TempDir())
	cmd.Env = append(cmd.Environ(), "RAFTCASK_SENTINEL_ADDR=127.0.0.1:0")
	cmd.Env = append(cmd.Env, env...)
	dev, err := rig.StartLogged(cmd, filepath.Join(t.TempDir(), "dev.log"))
	mustSucceed(t, err)
	t.Cleanup(func() {
		mustSucceed(t, dev.Stop(rig.TestTimeout))
		if !cmd.ProcessState.Success() {
			t.Errorf("the cluster ended with %v:\n%s", cmd.ProcessState, dev.Output())
		}
	})
	mustSucceed(t, dev.Await(t.Context(), rig.TestTimeout, func() error {
		if !strings.Contains(dev.Output(), "\nready") {
			return errors.New("the cluster is not ready")
		}
		return nil
	}))
	var addrs []string
	for i := range 3 {
		addrs = append(addrs, fmt.Sprintf("127.0.0.1:%d", port+i))
	}
	return addrs
}
