package program

import (
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/rig"
)

func TestDevPortInUse(t *testing.T) {
	port := rig.FreeDevPort(t, 3)
	for _, tc := range []struct {
		port int
		node string
	}{
		{port + 1, "n2"},
		{port + httpPortOffset, "n1"},
		{port + peerPortOffset + 2, "n3"},
		{port + gossipPortOffset, "n1"},
	} {
		t.Run(strconv.Itoa(tc.port-port), func(t *testing.T) {
			taken, err := net.Listen("tcp", loopback(tc.port))
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = taken.Close() }()
			code, stdout, stderr := raftcask(t, "", "dev", "--resp-port", strconv.Itoa(port))
			if code != cli.ExitFailed || stdout != "" || strings.Count(stderr, "\n") != 1 {
				t.Errorf("exit code %d, stdout %q, stderr %q", code, stdout, stderr)
			}
			for _, want := range []string{strconv.Itoa(tc.port), tc.node, "in use", "--resp-port"} {
				if !strings.Contains(stderr, want) {
					t.Errorf("got %q, want %q in it", stderr, want)
				}
			}
		})
	}
}

var readyForm = regexp.MustCompile(`^ready nodes=3 dir=(\S+)( n\d resp=127\.0\.0\.1:\d+ http=127\.0\.0\.1:\d+ peer=127\.0\.0\.1:\d+ gossip=127\.0\.0\.1:\d+ pid=\d+){3}\n$`)

func TestDevRunsAClusterAndStopsIt(t *testing.T) {
	dev, ports := startDev(t, 3)
	line := readyForm.FindStringSubmatch(dev.stdout.text())
	if line == nil {
		t.Fatalf("stdout is not one ready line: %q", dev.stdout.text())
	}
	dir := line[1]

	for i, port := range ports {
		key, addr := fmt.Sprintf("key%d", i), loopback(port)
		if code, _, stderr := raftcask(t, "", "set", key, "value", "--addr", addr); code != cli.ExitDone {
			t.Errorf("set through n%d: %s", i+1, stderr)
		}
		pid, err := os.ReadFile(filepath.Join(dir, fmt.Sprintf("n%d", i+1), "pid"))
		if err != nil || strings.TrimSpace(string(pid)) != strconv.Itoa(dev.pids(t)[i]) {
			t.Errorf("pid file %q, %v, want %d", pid, err, dev.pids(t)[i])
		}
	}
	for _, port := range ports {
		if code, stdout, stderr := raftcask(t, "", "get", "key0", "--addr", loopback(port)); code != cli.ExitDone || stdout != "value" {
			t.Errorf("get through %d: %q, %s", port, stdout, stderr)
		}
	}
	eventually(t, "the status has a leader and two followers", func() bool {
		status, roles := clusterStatus(t, ports[0]), map[cluster.Role]int{}
		for _, n := range status.Nodes {
			roles[n.Role]++
		}
		return status.ClusterID != "" && roles[cluster.RoleLeader] == 1 && roles[cluster.RoleFollower] == 2
	})
	pids := dev.pids(t)
	if code := dev.stop(t); code != cli.ExitDone {
		t.Errorf("exit code %d", code)
	}
	for _, pid := range pids {
		if alive(pid) {
			t.Errorf("process %d is left", pid)
		}
	}
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the temporary directory %s is left: %v", dir, err)
	}
}

func TestDevReportsAKilledNodeAndGoesOn(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}
	dir := t.TempDir()
	dev, ports := startDev(t, 3, "--dir", dir)
	victim := dev.pids(t)[0]
	if err := syscall.Kill(victim, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	report := fmt.Sprintf("n1 (pid %d) ended: signal: killed", victim)
	eventually(t, report, func() bool { return strings.Contains(dev.stderr.text(), report) })
	if _, err := os.Stat(filepath.Join(dir, "n1", "pid")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the pid file of a dead process is left: %v", err)
	}
	for _, port := range ports[1:] {
		if code, _, stderr := raftcask(t, "", "set", "k", "v", "--addr", loopback(port)); code != cli.ExitDone {
			t.Errorf("set through port %d: %s", port, stderr)
		}
	}
	for _, n := range clusterStatus(t, ports[1]).Nodes {
		if n.ID == "n1" && n.Role != cluster.RoleUnreachable {
			t.Errorf("the killed node is shown as %s", n.Role)
		}
	}
	code, stdout, stderr := raftcask(t, "", "cluster", "status", "--addr", loopback(ports[1]))
	if code != cli.ExitDone || !strings.Contains(stdout, "unreachable") || !strings.Contains(stdout, "CONTACT") {
		t.Errorf("exit code %d, stdout:\n%s\nstderr: %s", code, stdout, stderr)
	}

	if code, _, stderr := raftcask(t, "", "verify", "cli", "--addr", loopback(ports[0]), "--timeout", "1s"); code != cli.ExitFailed || !strings.Contains(stderr, loopback(ports[0])) {
		t.Errorf("exit code %d, %q: a dead node was verified", code, stderr)
	}

	// Only one node of three is left. It takes no writes, and every command says so.
	if err := syscall.Kill(dev.pids(t)[1], syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	for _, command := range []string{"status", "members"} {
		eventually(t, "cluster "+command+" fails", func() bool {
			code, stdout, _ := raftcask(t, "", "cluster", command, "--addr", loopback(ports[2]))
			return code == cli.ExitFailed && strings.Contains(stdout, "takes no writes") && strings.Contains(stdout, "leader none")
		})
	}
	for _, args := range []string{"set k v", "cluster remove n1"} {
		code, _, stderr := raftcask(t, "", append(strings.Fields(args), "--addr", loopback(ports[2]), "--timeout", "9s")...)
		if code != cli.ExitFailed || !strings.Contains(stderr, "not applied: no leader is known") || strings.Contains(stderr, "may or may not") {
			t.Errorf("%s without a majority: exit code %d, %s", args, code, stderr)
		}
		if strings.HasPrefix(args, "cluster") && !strings.Contains(stderr, "raftcask recover") {
			t.Errorf("%s without a majority does not point to recover: %s", args, stderr)
		}
	}
	if code := dev.stop(t); code != cli.ExitDone {
		t.Errorf("exit code %d", code)
	}
	if _, err := os.Stat(filepath.Join(dir, "n2")); err != nil {
		t.Errorf("the directory that was given is gone: %v", err)
	}
}

func TestDevRestartsANode(t *testing.T) {
	dir := t.TempDir()
	dev, ports := startDev(t, 3, "--dir", dir, "--restart")
	if code, _, stderr := raftcask(t, "", "set", "k", "v", "--addr", loopback(ports[0])); code != cli.ExitDone {
		t.Fatal(stderr)
	}
	victim := dev.pids(t)[2]
	if err := syscall.Kill(victim, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	eventually(t, "another process of n3", func() bool {
		pid, err := os.ReadFile(filepath.Join(dir, "n3", "pid"))
		return err == nil && strings.TrimSpace(string(pid)) != strconv.Itoa(victim)
	})
	eventually(t, "n3 serves", func() bool {
		s, err := (&cli.Connection{Timeout: testTimeout}).Dial(loopback(ports[2]))
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = s.Close() }()
		_, err = s.Get(t.Context(), "k")
		return err == nil
	})
	if code := dev.stop(t); code != cli.ExitDone {
		t.Errorf("exit code %d", code)
	}
}

func TestNodesDieWithDev(t *testing.T) {
	dev, _ := startDev(t, 3, "--dir", t.TempDir())
	pids := dev.pids(t)
	dev.signal(syscall.SIGKILL)
	dev.exit(t)
	eventually(t, "all nodes are dead", func() bool {
		return !slices.ContainsFunc(pids, alive)
	})
}

func TestDevSaysWhyANodeDoesNotStart(t *testing.T) {
	dir := t.TempDir()
	if err := os.MkdirAll(filepath.Join(dir, "n2"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "n2", "identity.json"), []byte(`{"node_id":"somebody"}`), 0o644); err != nil {
		t.Fatal(err)
	}
	for _, restart := range []string{"--restart=false", "--restart"} {
		dev := start(t, "", "dev", restart, "--dir", dir, "--resp-port", strconv.Itoa(rig.FreeDevPort(t, 3)))
		if code := dev.exit(t); code != cli.ExitFailed {
			t.Errorf("exit code %d", code)
		}
		last := lastLine(dev.stderr.text())
		if !strings.Contains(last, "n2 did not start") || !strings.Contains(last, `"somebody"`) || dev.stdout.text() != "" {
			t.Errorf("stderr %q, stdout %q", last, dev.stdout.text())
		}
	}
}

// TestDevIsReadyHoweverItsNodesAreReached: with a password, TLS or another address, "raftcask dev"
// must still see that its cluster works.
func TestDevIsReadyHoweverItsNodesAreReached(t *testing.T) {
	cert, key := certificate(t)
	for name, tc := range map[string]struct{ env, args []string }{
		"a password":      {env: []string{"RAFTCASK_PASSWORD=secret"}},
		"TLS":             {env: []string{"RAFTCASK_TLS_CERT=" + cert, "RAFTCASK_TLS_KEY=" + key}},
		"another address": {args: []string{"--bind", ownAddress(t)}},
	} {
		t.Run(name, func(t *testing.T) {
			cmd := exec.Command(program, append([]string{"dev", "--nodes", "1", "--resp-port", strconv.Itoa(rig.FreeDevPort(t, 1))}, tc.args...)...)
			cmd.Env = append(os.Environ(), tc.env...)
			startCommand(t, "ready ", cmd).stdout.wait(t)
		})
	}
}

// certificate writes some certificate and its key to files, and returns their paths.
func certificate(t *testing.T) (cert, key string) {
	t.Helper()
	server := httptest.NewTLSServer(nil)
	defer server.Close()
	pair := server.TLS.Certificates[0]
	private, err := x509.MarshalPKCS8PrivateKey(pair.PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	cert, key = filepath.Join(t.TempDir(), "cert"), filepath.Join(t.TempDir(), "key")
	for path, block := range map[string]*pem.Block{
		cert: {Type: "CERTIFICATE", Bytes: pair.Certificate[0]}, key: {Type: "PRIVATE KEY", Bytes: private},
	} {
		if err := os.WriteFile(path, pem.EncodeToMemory(block), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return cert, key
}

// ownAddress returns an address of this machine: a loopback address only if there is no other.
func ownAddress(t *testing.T) string {
	t.Helper()
	addrs, err := net.InterfaceAddrs()
	if err != nil {
		t.Fatal(err)
	}
	for _, a := range addrs {
		if n, ok := a.(*net.IPNet); ok && n.IP.To4() != nil && !n.IP.IsLoopback() {
			return n.IP.String()
		}
	}
	return "127.0.0.1"
}

// TestDevKeepsTheLogsOfAFailure: the directory that the error names must still exist.
func TestDevKeepsTheLogsOfAFailure(t *testing.T) {
	dev, _ := startDev(t, 1)
	dir := readyDir.FindStringSubmatch(dev.stdout.text())[1]
	if err := syscall.Kill(dev.pids(t)[0], syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	if code := dev.exit(t); code != cli.ExitFailed || !strings.Contains(dev.stderr.text(), "the nodes' logs are in "+dir) {
		t.Errorf("exit code %d, %s", code, dev.stderr.text())
	}
	if _, err := os.Stat(filepath.Join(dir, "n1", "node.log")); err != nil {
		t.Error(err)
	}
	if err := os.RemoveAll(dir); err != nil {
		t.Error(err)
	}
}

// TestSecondDevLeavesTheFirstAlone: a second "raftcask dev" in the same directory must not
// remove the pid files of the first.
func TestSecondDevLeavesTheFirstAlone(t *testing.T) {
	dir := t.TempDir()
	startDev(t, 1, "--dir", dir)
	code, _, stderr := raftcask(t, "", "dev", "--nodes", "1", "--dir", dir, "--resp-port", strconv.Itoa(rig.FreeDevPort(t, 1)))
	if code != cli.ExitFailed || !strings.Contains(stderr, "in use") {
		t.Errorf("exit code %d, %s", code, stderr)
	}
	if _, err := os.Stat(filepath.Join(dir, "n1", "pid")); err != nil {
		t.Error(err)
	}
}

var readyDir = regexp.MustCompile(`dir=(\S+)`)
