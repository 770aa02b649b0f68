// Package etcd tests the port for etcd's API with etcd's own clients, and beside etcd itself.
// RAFTCASK_ETCD names a program etcd of the version in go.mod; otherwise it is built.
package etcd

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

// TestMain compiles the tools in go.mod first. With a cold cache that takes minutes, which must not
// count against a test's timeout.
func TestMain(m *testing.M) {
	if flag.Parse(); !testing.Short() {
		if out, err := exec.Command("go", "list", "-export", "tool").CombinedOutput(); err != nil {
			fmt.Fprintf(os.Stderr, "compile the tools: %v\n%s", err, out)
			os.Exit(1)
		}
	}
	os.Exit(harness.Main(m))
}

// testTimeout ends a test that hangs.
const testTimeout = 3 * time.Minute

func testContext(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	t.Cleanup(cancel)
	return ctx
}

// start runs nodes with the port, and waits until they take etcd's requests.
func start(t *testing.T, nodes int, flags ...string) *harness.Cluster {
	t.Helper()
	c := harness.NewCluster(t, nodes, flags...)
	launch(c)
	return c
}

func launch(c *harness.Cluster) {
	c.T.Helper()
	for _, n := range c.Nodes {
		n.Flags = append(n.Flags, "--etcd-addr", harness.FreeAddr(c.T), "--etcd-progress-interval", "200ms")
	}
	c.StartAll()
	c.WaitReady()
	for _, n := range c.Nodes {
		harness.Eventually(c.T, testTimeout, "feature level 4", func() error {
			if level, _ := n.Metric("raftcask_feature_level"); level < 4 {
				return os.ErrNotExist
			}
			return nil
		})
	}
}

func endpoints(nodes ...*harness.Node) (addrs []string) {
	for _, n := range nodes {
		addrs = append(addrs, n.Flags[slices.Index(n.Flags, "--etcd-addr")+1])
	}
	return addrs
}

func connect(t *testing.T, nodes ...*harness.Node) *clientv3.Client {
	t.Helper()
	return dial(t, clientv3.Config{Endpoints: endpoints(nodes...)})
}

func dial(t *testing.T, cfg clientv3.Config) *clientv3.Client {
	t.Helper()
	cfg.Logger, cfg.MaxCallSendMsgSize = zap.NewNop(), 64<<20
	client, err := clientv3.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	return client
}

// must returns a value, and ends the test if it came with an error: must(f())(t).
func must[T any](value T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return value
	}
}

// tool builds one of the tools in go.mod.
func tool(t *testing.T, pkg string) string {
	t.Helper()
	program := filepath.Join(t.TempDir(), "program")
	if out, err := exec.Command("go", "build", "-o", program, pkg).CombinedOutput(); err != nil {
		t.Fatalf("build %s: %v\n%s", pkg, err, out)
	}
	return program
}

// startEtcd runs a real etcd until the test ends.
func startEtcd(t *testing.T) *clientv3.Client {
	t.Helper()
	return startEtcdIn(t, filepath.Join(t.TempDir(), "data"), "http://"+harness.FreeAddr(t))
}

func startEtcdIn(t *testing.T, data, peer string) *clientv3.Client {
	t.Helper()
	addr, _ := startMember(t, etcdProgram(t), "default", data, peer, "default="+peer)
	return awaitEtcd(t, addr)
}

// startEtcdCluster runs a real etcd with several members.
func startEtcdCluster(t *testing.T, size int) (addrs []string, members []*harness.Process) {
	t.Helper()
	var peers []string
	for i := range size {
		peers = append(peers, fmt.Sprintf("e%d=http://%s", i, harness.FreeAddr(t)))
	}
	program := etcdProgram(t)
	for _, member := range peers {
		name, peer, _ := strings.Cut(member, "=")
		addr, process := startMember(t, program, name, filepath.Join(t.TempDir(), "data"), peer, strings.Join(peers, ","))
		addrs, members = append(addrs, addr), append(members, process)
	}
	for _, addr := range addrs {
		awaitEtcd(t, addr)
	}
	return addrs, members
}

func etcdProgram(t *testing.T) string {
	t.Helper()
	if program := os.Getenv("RAFTCASK_ETCD"); program != "" {
		return program
	}
	return tool(t, "go.etcd.io/etcd/server/v3")
}

func startMember(t *testing.T, program, name, data, peer, cluster string, flags ...string) (string, *harness.Process) {
	t.Helper()
	addr := harness.FreeAddr(t)
	flags = append(flags, "--name", name, "--data-dir", data, "--unsafe-no-fsync", "--bcrypt-cost", "4",
		"--listen-client-urls", "http://"+addr, "--advertise-client-urls", "http://"+addr,
		"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--initial-cluster", cluster)
	process := must(harness.StartProcess(exec.Command(program, flags...)))(t)
	t.Cleanup(func() { _ = process.Kill() })
	return addr, process
}

func awaitEtcd(t *testing.T, addr string) *clientv3.Client {
	t.Helper()
	client := dial(t, clientv3.Config{Endpoints: []string{addr}})
	harness.Eventually(t, testTimeout, "etcd serves", func() error {
		_, err := client.Get(testContext(t), "key")
		return err
	})
	return client
}
