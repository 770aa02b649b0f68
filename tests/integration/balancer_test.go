package integration

import (
	"bufio"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

// TestLoadBalancerOfTheManualLeavesAFrozenNode: such a node still accepts connections, so only the
// page's check of /readyz keeps clients away from it.
func TestLoadBalancerOfTheManualLeavesAFrozenNode(t *testing.T) {
	t.Parallel()
	harness.Need(t, "haproxy", "-v")
	c := harness.StartCluster(t, 3)
	addr := startBalancer(t, c, "clients.md", "10.0.0.10:7379")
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

// The holder of Consul's lock learns of a loss only through a blocking query without a timeout.
func TestLoadBalancerOfTheManualEndsTheQueryOfALockAtAFrozenNode(t *testing.T) {
	t.Parallel()
	harness.Need(t, "haproxy", "-v")
	c := harness.StartCluster(t, 3)
	wantReply(t, c.Leader().Ask("SET", "lock", "held"), harness.OK)
	addr := startBalancer(t, c, "from-consul.md", "127.0.0.1:8500")
	ended := make(chan error, len(c.Nodes))
	for range c.Nodes { // new connections go round
		var conn net.Conn
		harness.Eventually(t, harness.ReadyTimeout, "the balancer listens", func() (err error) {
			conn, err = net.Dial("tcp", addr)
			return err
		})
		t.Cleanup(func() { _ = conn.Close() })
		answers := bufio.NewReader(conn)
		get := func(query string) (index string, err error) {
			fmt.Fprintf(conn, "GET /v1/kv/lock?consistent%s HTTP/1.1\r\nHost: %s\r\n\r\n", query, addr)
			answer, err := http.ReadResponse(answers, nil)
			if err != nil {
				return "", err
			}
			return answer.Header.Get("X-Consul-Index"), answer.Body.Close()
		}
		index, err := get("")
		if err != nil || index == "" {
			t.Fatalf("the index is %q, %v", index, err)
		}
		go func() {
			_, err := get("&index=" + index)
			ended <- err
		}()
	}
	frozen := c.Others(c.Leader())[0]
	frozen.Pause()
	defer frozen.Resume()
	select {
	case err := <-ended:
		if err == nil {
			t.Error("a query has an answer, although the key is unchanged")
		}
	case <-time.After(harness.ReadyTimeout):
		t.Error("the query still waits for the frozen node")
	}
}

// startBalancer runs HAProxy as a page of the manual configures it, at a free address instead of bind.
func startBalancer(t *testing.T, c *harness.Cluster, name, bind string) (addr string) {
	t.Helper()
	page, err := os.ReadFile("../../docs/" + name)
	if err != nil {
		t.Fatal(err)
	}
	_, config, _ := strings.Cut(string(page), "```haproxy\n")
	config, _, _ = strings.Cut(config, "```")
	addr = harness.FreeAddr(t)
	config = strings.Replace(config, bind, addr, 1)
	for i, node := range c.Nodes {
		_, port, _ := net.SplitHostPort(node.HTTP) // the harness made the address
		config = strings.Replace(config, fmt.Sprintf("10.0.0.%d:7379 port 8379", i+1), node.Resp+" port "+port, 1)
		config = strings.Replace(config, fmt.Sprintf("10.0.0.%d:8379", i+1), node.HTTP, 1)
	}
	if strings.Contains(config, "10.0.0.") || !strings.Contains(config, addr) {
		t.Fatalf("an address of the page is left:\n%s", config)
	}
	file := filepath.Join(harness.TempDir(t), "haproxy.cfg")
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	harness.StartCommand(t, exec.Command("haproxy", "-db", "-n", "100", "-f", file))
	return addr
}
