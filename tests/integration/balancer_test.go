package integration

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

// TestLoadBalancerOfTheManualLeavesAFrozenNode: such a node still accepts connections, so only the
// page's check of /readyz keeps clients away from it.
func TestLoadBalancerOfTheManualLeavesAFrozenNode(t *testing.T) {
	t.Parallel()
	harness.Need(t, "haproxy", "-v")
	c := harness.StartCluster(t, 3)
	page, err := os.ReadFile("../../docs/clients.md")
	if err != nil {
		t.Fatal(err)
	}
	_, config, _ := strings.Cut(string(page), "```haproxy\n")
	config, _, _ = strings.Cut(config, "```")
	addr := harness.FreeAddr(t)
	config = strings.Replace(config, "10.0.0.10:7379", addr, 1)
	for i, node := range c.Nodes {
		_, port, _ := net.SplitHostPort(node.HTTP) // the harness made the address
		config = strings.Replace(config, fmt.Sprintf("10.0.0.%d:7379 port 8379", i+1), node.Resp+" port "+port, 1)
	}
	if strings.Contains(config, "10.0.0.") {
		t.Fatalf("an address of the page is left:\n%s", config)
	}
	file := filepath.Join(harness.TempDir(t), "haproxy.cfg")
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	harness.StartCommand(t, exec.Command("haproxy", "-db", "-n", "100", "-f", file))
	eachNodeAnswers := func(want string, args ...string) {
		t.Helper()
		harness.Eventually(t, harness.ReadyTimeout, "answers through the balancer", func() error {
			for range c.Nodes { // new connections go round
				if got := harness.Ask(addr, args...); fmt.Sprint(got) != want {
					return fmt.Errorf("%q: %v", args, got)
				}
			}
			return nil
		})
	}
	eachNodeAnswers("OK", "SET", "greeting", "hello")
	leader := c.Leader()
	leader.Pause()
	defer leader.Resume()
	eachNodeAnswers("hello", "GET", "greeting")
}
