package releases

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/raftcask/raftcask/internal/rig"
	"github.com/raftcask/raftcask/tests/integration/harness"
)

// checkout is the root of the code under test.
const checkout = "../.."

// waitTimeout limits everything that takes a second or two on a quiet machine.
const waitTimeout = time.Minute

// binDir holds the program under test.
var binDir string

func TestMain(m *testing.M) {
	var err error
	if binDir, err = os.MkdirTemp("", "raftcask-releases-"); err != nil {
		panic(err)
	}
	defer os.RemoveAll(binDir)
	m.Run()
}

// program is the path of a build of raftcask.
type program string

var buildCurrent = sync.OnceValues(func() (program, error) { return build(checkout, "./cmd/node", binDir) })

func current(t *testing.T) program {
	t.Helper()
	if testing.Short() {
		t.Skip("builds and runs the program")
	}
	p, err := buildCurrent()
	must(t, err)
	return p
}

func build(source, pkg, dir string) (program, error) {
	path := filepath.Join(dir, "program")
	_, err := goTool(source, nil, "build", "-buildvcs=false", "-o", path, pkg)
	return program(path), err
}

func goTool(dir string, env []string, args ...string) (string, error) {
	var stderr bytes.Buffer
	cmd := exec.Command("go", args...)
	cmd.Dir, cmd.Env, cmd.Stderr = dir, append(os.Environ(), env...), &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s", cmd, err, &stderr)
	}
	return string(out), err
}

// command keeps the settings of the person who runs the tests away from the program.
func (p program) command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, string(p), args...)
	cmd.Env = []string{"HOME=" + binDir}
	return cmd
}

// try returns what the program prints, whatever its exit code is.
func (p program) try(t *testing.T, args ...string) (stdout, stderr string, err error) {
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	var out, errs bytes.Buffer
	cmd := p.command(ctx, args...)
	cmd.Stdout, cmd.Stderr = &out, &errs
	err = cmd.Run()
	return out.String(), errs.String(), err
}

func (p program) run(t *testing.T, args ...string) string {
	t.Helper()
	stdout, stderr, err := p.try(t, args...)
	if err != nil {
		t.Fatalf("raftcask %q: %v\n%s%s", args, err, stdout, stderr)
	}
	return stdout
}

// node is a process that serves on loopback. The harness of the integration tests cannot start the
// programs of other releases.
type node struct {
	dir                            string
	resp, http, peer, gossip, etcd string
	flags                          []string // for this node alone
	process                        *rig.Process
}

// newNodes returns nodes with the directories home/n1, home/n2 and so on, and with free addresses.
func newNodes(t *testing.T, home string, count int) (nodes []*node) {
	for i := range count {
		n := &node{dir: filepath.Join(home, fmt.Sprint("n", i+1))}
		for _, addr := range []*string{&n.resp, &n.http, &n.peer, &n.gossip, &n.etcd} {
			*addr = harness.FreeAddr(t)
		}
		nodes = append(nodes, n)
	}
	return nodes
}

// serve starts the nodes, and waits until each of them answers reads.
func (p program) serve(t *testing.T, nodes []*node, flags ...string) {
	t.Helper()
	if len(nodes) > 1 {
		for _, n := range nodes {
			flags = append(flags, "--join", n.gossip)
		}
	}
	for _, n := range nodes {
		cmd := p.command(t.Context(), slices.Concat([]string{
			"serve", "--id", filepath.Base(n.dir), "--data", n.dir,
			"--resp-addr", n.resp, "--http-addr", n.http, "--peer-addr", n.peer, "--gossip-addr", n.gossip, "--etcd-addr", n.etcd,
		}, flags, n.flags)...)
		process, err := rig.StartLogged(cmd, filepath.Join(t.TempDir(), "node.log"))
		must(t, err)
		n.process = process
		t.Cleanup(func() {
			must(t, process.Kill())
			if t.Failed() {
				t.Logf("the log of %s:\n%s", n.dir, process.Output())
			}
		})
	}
	for _, n := range nodes {
		c := n.client(t)
		eventually(t, func() error { return c.DBSize(t.Context()).Err() })
	}
}

// stop may be called again.
func (n *node) stop(t *testing.T, signal syscall.Signal) {
	t.Helper()
	must(t, n.process.Signal(signal))
	_, err := n.process.Wait(waitTimeout)
	must(t, err)
}

// client has a single connection.
func (n *node) client(t *testing.T) *redis.Client {
	c := redis.NewClient(&redis.Options{Addr: n.resp, Protocol: 2, DisableIdentity: true, PoolSize: 1, ReadTimeout: waitTimeout, Dialer: dialUntilReady})
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// dialUntilReady waits for a node that is starting.
func dialUntilReady(ctx context.Context, network, addr string) (net.Conn, error) {
	for {
		conn, err := new(net.Dialer).DialContext(ctx, network, addr)
		if !errors.Is(err, syscall.ECONNREFUSED) {
			return conn, err
		}
		time.Sleep(20 * time.Millisecond)
	}
}

var eventually = rig.Eventually

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// releases returns the names of the recorded releases.
func releases(t *testing.T) (names []string) {
	t.Helper()
	archives, err := filepath.Glob("testdata/*/data.tar.gz")
	if err != nil || len(archives) == 0 {
		t.Fatal("no release is recorded", err)
	}
	for _, archive := range archives {
		names = append(names, filepath.Base(filepath.Dir(archive)))
	}
	return names
}
