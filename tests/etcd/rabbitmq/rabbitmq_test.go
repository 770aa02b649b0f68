// Package rabbitmq lets Debian's RabbitMQ form a cluster through the port for etcd's API. Its
// client is written in Erlang, and needs the health check and the service Lock.
package rabbitmq

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

const (
	server      = "/usr/lib/rabbitmq/bin/rabbitmq-server" // Debian's wrapper would change the user
	testTimeout = 5 * time.Minute
)

func TestRabbitMQFormsItsCluster(t *testing.T) {
	harness.Need(t, "test", "-x", server)
	cluster := harness.NewCluster(t, 1)
	addr, epmd := harness.FreeAddr(t), freePort(t)
	cluster.Nodes[0].Flags = append(cluster.Nodes[0].Flags, "--etcd-addr", addr)
	cluster.StartAll()
	cluster.WaitReady()
	run(t, exec.Command("epmd", "-address", "127.0.0.1", "-port", epmd))
	startRabbit(t, "first", addr, epmd, "Server startup complete")
	startRabbit(t, "second", addr, epmd, "Server startup complete", "rabbit on node first@localhost up")
}

func freePort(t *testing.T) string {
	_, port, _ := net.SplitHostPort(harness.FreeAddr(t))
	return port
}

// run runs a program and its children until the test ends.
func run(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL), cmd.Wait() })
}

// startRabbit returns when the node has logged some lines.
func startRabbit(t *testing.T, name, etcd, epmd string, lines ...string) {
	t.Helper()
	dir := t.TempDir()
	for file, text := range map[string]string{
		"plugins": "[rabbitmq_peer_discovery_etcd].\n",
		"rabbitmq.conf": "listeners.tcp = none\ndistribution.listener.interface = 127.0.0.1\n" +
			"cluster_formation.peer_discovery_backend = etcd\ncluster_formation.etcd.endpoints.1 = " + etcd + "\n",
	} {
		if err := os.WriteFile(filepath.Join(dir, file), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	cmd, log := exec.Command(server), filepath.Join(dir, "log")
	cmd.Dir, cmd.Env = dir, []string{
		"PATH=" + os.Getenv("PATH"), "HOME=" + dir, "LANG=C.UTF-8", "ERL_EPMD_PORT=" + epmd, "ERL_EPMD_ADDRESS=127.0.0.1",
		"RABBITMQ_NODENAME=" + name + "@localhost", "RABBITMQ_DIST_PORT=" + freePort(t), "RABBITMQ_LOGS=" + log, "RABBITMQ_LOG_BASE=" + dir,
		"RABBITMQ_CONFIG_FILE=" + dir + "/rabbitmq.conf", "RABBITMQ_ENABLED_PLUGINS_FILE=" + dir + "/plugins", "RABBITMQ_MNESIA_BASE=" + dir + "/data",
		"RABBITMQ_ALLOW_INPUT=", "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS=-setcookie test +S 1 +sbwt none -kernel inet_dist_use_interface {127,0,0,1}",
	}
	run(t, cmd)
	harness.Eventually(t, testTimeout, "RabbitMQ's node "+name, func() error {
		text, err := os.ReadFile(log)
		for _, line := range lines {
			if err == nil && !strings.Contains(string(text), line) {
				err = fmt.Errorf("its log lacks %q:\n%s", line, text[max(len(text)-4000, 0):])
			}
		}
		return err
	})
}
