package program

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/rig"
)

// program is the built binary: the tests below run real processes.
var program string

func TestMain(m *testing.M) {
	// "lock" starts its own executable as the guard, which must not run the tests again.
	if len(os.Args) > 1 && os.Args[1] == "lock-guard" {
		os.Exit(run(context.Background(), os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
	}
	os.Exit(func() int {
		if dir := os.Getenv("RAFTCASK_BUILT"); dir != "" {
			program = filepath.Join(dir, "raftcask")
			return m.Run()
		}
		dir, err := os.MkdirTemp("", "raftcask-test-")
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
		defer func() { _ = os.RemoveAll(dir) }() // at worst, the directory is left behind
		program = filepath.Join(dir, "raftcask")
		if out, err := exec.Command("go", "build", "-buildvcs=false", "-o", program, "../../raftcask").CombinedOutput(); err != nil {
			fmt.Fprintf(os.Stderr, "build: %v\n%s", err, out)
			return 1
		}
		return m.Run()
	}())
}

// process is a running raftcask.
type process struct {
	cmd            *exec.Cmd
	stdout, stderr *lineWaiter
	child          *rig.Process
}

func start(t *testing.T, ready string, args ...string) *process {
	t.Helper()
	return startCommand(t, ready, exec.Command(program, args...))
}

func startCommand(t *testing.T, ready string, cmd *exec.Cmd) *process {
	t.Helper()
	p := &process{cmd: cmd, stdout: newLineWaiter(ready), stderr: newLineWaiter(ready)}
	p.cmd.Stdout, p.cmd.Stderr = p.stdout, p.stderr
	var err error
	if p.child, err = rig.Start(cmd); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		p.signal(syscall.SIGTERM) // dev removes its temporary directory
		if _, err := p.child.Wait(testTimeout); err != nil {
			t.Error(err, p.child.Kill())
		}
		if t.Failed() {
			t.Logf("%v\nstdout:\n%s\nstderr:\n%s", cmd.Args, p.stdout.text(), p.stderr.text())
		}
	})
	return p
}

func (p *process) signal(sig syscall.Signal) { _ = p.cmd.Process.Signal(sig) } // fails when it has ended

// stop asks the process to end and returns its exit code.
func (p *process) stop(t *testing.T) int {
	t.Helper()
	p.signal(syscall.SIGTERM)
	return p.exit(t)
}

func (p *process) exit(t *testing.T) int {
	t.Helper()
	code, err := p.child.Wait(testTimeout)
	if err != nil {
		t.Fatal(err)
	}
	return code
}

// Distances of a node's other ports from its RESP port.
const (
	httpPortOffset   = 1000
	peerPortOffset   = 2000
	gossipPortOffset = 3000
)

func loopback(port int) string { return fmt.Sprintf("127.0.0.1:%d", port) }

// startDev starts a cluster and waits until it is ready.
func startDev(t *testing.T, nodes int, args ...string) (p *process, ports []int) {
	t.Helper()
	port := rig.FreeDevPort(t, nodes)
	p = start(t, "ready ", append([]string{"dev", "--nodes", strconv.Itoa(nodes), "--resp-port", strconv.Itoa(port)}, args...)...)
	p.stdout.wait(t)
	for i := range nodes {
		ports = append(ports, port+i)
	}
	return p, ports
}

var pidWord = regexp.MustCompile(`\bpid=(\d+)`)

// pids are the process ids in the ready line.
func (p *process) pids(t *testing.T) []int {
	t.Helper()
	var pids []int
	for _, m := range pidWord.FindAllStringSubmatch(p.stdout.text(), -1) {
		pid, err := strconv.Atoi(m[1])
		if err != nil {
			t.Fatal(err)
		}
		pids = append(pids, pid)
	}
	return pids
}

func alive(pid int) bool {
	// Signal 0 also reaches a dead process whose parent has not waited for it. Its state is Z.
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return syscall.Kill(pid, 0) == nil
	}
	_, rest, _ := bytes.Cut(stat, []byte(") "))
	return !bytes.HasPrefix(rest, []byte("Z"))
}

// clusterStatus returns what "raftcask cluster status" prints, once it names a leader and says that
// writes are possible. The command itself waits for neither.
func clusterStatus(t *testing.T, port int) (status cluster.ClusterStatus) {
	t.Helper()
	rig.Eventually(t, func() error {
		code, stdout, stderr := raftcask(t, "", "cluster", "status", "--output", "json", "--addr", loopback(port))
		status = cluster.ClusterStatus{}
		if err := json.Unmarshal([]byte(stdout), &status); err != nil || code != cli.ExitDone || status.Leader == "" {
			return fmt.Errorf("cluster status: exit code %d, %s%s", code, stdout, stderr)
		}
		return nil
	})
	return status
}

func TestClientCommands(t *testing.T) {
	_, ports := startDev(t, 1)
	addr := loopback(ports[0])
	for _, tc := range []struct {
		args   string
		stdin  string
		code   int
		stdout string
		stderr string // a part of stderr
	}{
		{"get nothing", "", cli.ExitFailed, "", "not found"},
		{"set k hello", "", cli.ExitDone, "OK\n", ""},
		{"get k", "", cli.ExitDone, "hello", ""},
		{"set k other --nx", "", cli.ExitFailed, "", `"k" exists`},
		{"set none x --xx", "", cli.ExitFailed, "", `"none" does not exist`},
		{"set k - --xx", "from\x00stdin\n", cli.ExitDone, "OK\n", ""},
		{"get k", "", cli.ExitDone, "from\x00stdin\n", ""},
		{"set empty -", "", cli.ExitDone, "OK\n", ""},
		{"get empty", "", cli.ExitDone, "", ""},
		{"set soon x --ttl 1ms --nx", "", cli.ExitDone, "OK\n", ""},
		{"del k empty none", "", cli.ExitDone, "2\n", ""},
		{"del k", "", cli.ExitFailed, "0\n", "not found"},
		{"get -- -k", "", cli.ExitFailed, "", "not found"},
		{"import /nowhere", "", cli.ExitFailed, "", "/nowhere"},
	} {
		args := strings.Fields(tc.args)
		args = append([]string{args[0], "--addr", addr}, args[1:]...)
		code, stdout, stderr := raftcask(t, tc.stdin, args...)
		if code != tc.code || stdout != tc.stdout || !strings.Contains(stderr, tc.stderr) || code == cli.ExitDone && stderr != "" {
			t.Errorf("%s: exit code %d, stdout %q, stderr %q", tc.args, code, stdout, stderr)
		}
	}
	eventually(t, "the key with a time to live is gone", func() bool {
		code, _, _ := raftcask(t, "", "get", "soon", "--addr", addr)
		return code == cli.ExitFailed
	})
	long := strings.Repeat("k", 65536)
	if code, _, stderr := raftcask(t, "", "set", long, "v", "--addr", addr); code != cli.ExitFailed || !strings.Contains(stderr, "65535") || strings.Count(stderr, "\n") != 1 {
		t.Errorf("a key that is too long: exit code %d, %.200q", code, stderr)
	}
	if code, _, stderr := raftcask(t, strings.Repeat("v", 16<<20+1), "set", "k", "-", "--addr", addr); code != cli.ExitFailed || !strings.Contains(stderr, "too long") {
		t.Errorf("a value that is too long: exit code %d, %.200q", code, stderr)
	}
}

// TestBenchMeasuresAndLeavesNothing: bench runs with several clients, then at a fixed rate, and
// then until it is interrupted.
func TestBenchMeasuresAndLeavesNothing(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}
	_, ports := startDev(t, 3)
	addr := loopback(ports[0])
	sdk, err := client.New(client.Options{Addrs: []string{addr}})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = sdk.Close() }() // never fails
	stored := func() any {
		n, err := sdk.Do(t.Context(), "DBSIZE")
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	for _, args := range [][]string{{"--clients", "4", "--requests", "set"}, {"--rate", "200"}} {
		var result struct {
			Requests []struct {
				Kind      string
				Succeeded int
				Latency   struct{ P50, Max float64 } `json:"latency_ms"`
			}
		}
		out := mustRun(t, append([]string{"bench", "--addr", addr, "--duration", "1s", "--size", "1KiB", "--output", "json"}, args...)...)
		if err := json.Unmarshal([]byte(out), &result); err != nil {
			t.Fatalf("%v in %s", err, out)
		}
		if len(result.Requests) == 0 {
			t.Errorf("%v measured nothing: %s", args, out)
		}
		for _, r := range result.Requests {
			if r.Succeeded == 0 || r.Latency.P50 <= 0 || r.Latency.Max < r.Latency.P50 {
				t.Errorf("%v: %s", args, out)
			}
		}
		if n := stored(); n != int64(0) {
			t.Errorf("%v left %v keys", args, n)
		}
	}

	endless := start(t, "", "bench", "--addr", addr, "--duration", "1h")
	eventually(t, "the keys are there", func() bool { return stored() != int64(0) })
	endless.signal(syscall.SIGINT)
	endless.exit(t)
	if n := stored(); n != int64(0) {
		t.Errorf("the interrupted one left %v keys", n)
	}
}

// TestIdleClientsDoNotTakeTheFilesOfTheStore: if clients used all file descriptors, the node could
// not create a segment, and would stop.
func TestIdleClientsDoNotTakeTheFilesOfTheStore(t *testing.T) {
	port := rig.FreeDevPort(t, 1)
	p := startCommand(t, "node is up", exec.Command("sh", "-c", `ulimit -n 128 && exec "$0" "$@"`, program, "serve", "--data", t.TempDir(),
		"--resp-addr", loopback(port), "--http-addr", loopback(port+httpPortOffset), "--peer-addr", loopback(port+peerPortOffset),
		"--gossip-addr", loopback(port+gossipPortOffset), "--segment-bytes", "1MiB"))
	p.stderr.wait(t)
	writer, err := client.New(client.Options{Addrs: []string{loopback(port)}})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = writer.Close() }()
	write := func(i int) error { return writer.Set(t.Context(), fmt.Sprint("k", i), make([]byte, 1<<20)) }
	eventually(t, "the node takes writes", func() bool { return write(0) == nil })
	for _, idle := range []int{port, port + httpPortOffset} {
		for range 200 {
			conn, err := net.Dial("tcp", loopback(idle))
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = conn.Close() })
		}
	}
	for i := range 70 { // each value needs a new segment, so the node must close idle clients
		eventually(t, "a write is taken", func() bool { return write(i) == nil })
	}
	if !strings.Contains(p.stderr.text(), "raise its limit") {
		t.Error("nothing in the log says that the limit is low")
	}
	if strings.Contains(p.stderr.text(), "too many open files") {
		t.Errorf("the process ran out of descriptors:\n%s", p.stderr.text())
	}
}

// mustRun runs a command that must succeed and print nothing to stderr.
func mustRun(t *testing.T, args ...string) string {
	t.Helper()
	code, stdout, stderr := raftcask(t, "", args...)
	if code != cli.ExitDone || stderr != "" {
		t.Fatalf("%v: exit code %d, stderr %q, stdout %q", args, code, stderr, stdout)
	}
	return stdout
}

func TestStopEndsAfterItsTimeout(t *testing.T) {
	node := start(t, "node is up", serveLine(t.TempDir(), "--log-level", "info", "--stop-timeout", "1ns")...)
	node.stderr.wait(t)
	if code := node.stop(t); code != cli.ExitFailed || !strings.Contains(node.stderr.text(), "not stopped after 1ns") {
		t.Errorf("exit code %d", code)
	}
}

func TestDamagedTermAndVoteAreRefusedWithoutAStackTrace(t *testing.T) {
	dir := t.TempDir()
	args := serveLine(dir, "--log-level", "info")
	node := start(t, "node is up", args...)
	node.stderr.wait(t)
	if code := node.stop(t); code != cli.ExitDone {
		t.Fatalf("exit code %d", code)
	}
	path := filepath.Join(dir, "groups", "0000", "raft.db")
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	clear(data[2*os.Getpagesize():])
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
	node = start(t, "", args...)
	if code := node.exit(t); code != cli.ExitFailed {
		t.Errorf("exit code %d", code)
	}
	last := lastLine(node.stderr.text())
	for _, want := range []string{"damaged", path, "cluster remove"} {
		if !strings.Contains(last, want) {
			t.Errorf("got %q, want %q in it", last, want)
		}
	}
	if strings.Contains(node.stderr.text(), "goroutine") {
		t.Error("a stack trace")
	}
	if after, err := os.ReadFile(path); err != nil || !bytes.Equal(after, data) {
		t.Errorf("the damaged file was changed, %v", err)
	}
}
