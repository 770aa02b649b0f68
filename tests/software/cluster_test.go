package software

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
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
	mustSucceed(t, startAt(t, buildProgram(t), port, env))
	var addrs []string
	for i := range 3 {
		addrs = append(addrs, fmt.Sprintf("127.0.0.1:%d", port+i))
	}
	return addrs
}

// startAt starts a cluster, and returns when the cluster is ready. After an error, the cluster has
// ended.
func startAt(t *testing.T, binary string, port int, env []string) error {
	cmd := exec.Command(binary, "dev", "--restart", "--resp-port", strconv.Itoa(port), "--dir", t.TempDir())
	cmd.Env = append(cmd.Environ(), "RAFTCASK_SENTINEL_ADDR=127.0.0.1:0")
	cmd.Env = append(cmd.Env, env...)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	runtime.LockOSThread() // Linux sends Pdeathsig when the thread that called Start ends
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGTERM}
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	lines := bufio.NewScanner(stdout)
	for lines.Scan() {
		if !strings.HasPrefix(lines.Text(), "ready") {
			continue
		}
		t.Cleanup(func() {
			if err := cmd.Process.Signal(syscall.SIGTERM); err != nil {
				t.Errorf("stop the cluster: %v", err)
			}
			for lines.Scan() { // until the cluster has ended
			}
			if err := cmd.Wait(); err != nil {
				t.Errorf("the cluster ended with %v:\n%s", err, stderr.String())
			}
		})
		return nil
	}
	return fmt.Errorf("raftcask dev: %w: %s", cmd.Wait(), stderr.String())
}
