package integration

import (
	"fmt"
	"net"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/tests/integration/harness"
)

// TestRedisClients runs clients of Redis against every node of a cluster.
func TestRedisClients(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	c.Nodes[0].Ask("CONFIG", "SET", "redis-mode", "cluster")
	for _, n := range c.Nodes {
		t.Run("redis-cli/"+n.ID, func(t *testing.T) { useRedisCLI(t, n) })
		t.Run("SENTINEL and CLUSTER/"+n.ID, func(t *testing.T) {
			harness.Eventually(t, harness.ReadyTimeout, "they agree with who leads", func() error { return checkTopology(c, n) })
		})
		t.Run("ROLE/"+n.ID, func(t *testing.T) {
			// A leader learns within a second what its followers say of themselves.
			harness.Eventually(t, harness.ReadyTimeout, "ROLE and INFO agree with who leads", func() error { return checkRole(c, n) })
		})
	}
}

func TestLargestKeyAndValuePassEveryNode(t *testing.T) {
	key, value := strings.Repeat("k", command.MaxKeyBytes), strings.Repeat("v", 16<<20) // the default where there is room
	for _, n := range harness.StartCluster(t, 3).Nodes {
		wantReply(t, n.Ask("SET", key, value), harness.OK)
		wantReply(t, n.Ask("APPEND", key, "w"), int64(len(value)+1)) // a string in chunks has a limit of its own
		if got := fmt.Sprint(n.Ask("SETRANGE", key, strconv.Itoa(64<<20), "v")); !strings.Contains(got, "exceeds maximum allowed size") {
			t.Errorf("SETRANGE beyond that limit: %v", got)
		}
		if got := n.Ask("GET", key); got != value+"w" {
			t.Errorf("GET returns another value: %.100v", got)
		}
	}
}

func useRedisCLI(t *testing.T, n *harness.Node) {
	host, port, err := net.SplitHostPort(n.Resp)
	if err != nil {
		t.Fatal(err)
	}
	key := "redis-cli-" + n.ID
	tests := [][2]string{ // the command, and how its reply begins
		{"set " + key + " hello", "OK"}, {"get " + key, "hello"}, {"--scan --pattern " + key, key}, {"config get appendonly", "appendonly\nyes"},
		{"select 16", "ERR DB index is out of range"}, {"wait 1 0", "1"}, {"wait 2 10000", "2"}, {"info", "# Server\r\nredis_version:"},
	}
	for _, spec := range command.All() {
		if strings.Contains(spec.Syntax, "subcommand") {
			tests = append(tests, [2]string{spec.Name + " help", strings.ToUpper(spec.Name) + " <subcommand>"})
		}
	}
	for _, test := range tests {
		args := append([]string{"-h", host, "-p", port}, strings.Fields(test[0])...)
		if out, err := exec.CommandContext(t.Context(), "redis-cli", args...).CombinedOutput(); err != nil || !strings.HasPrefix(string(out), test[1]) {
			t.Errorf("redis-cli %s: %s, %v; want %q", test[0], out, err, test[1])
		}
	}
}

// checkRole checks that a node names the right leader in ROLE, and its own role in ROLE and INFO.
func checkRole(c *harness.Cluster, n *harness.Node) error {
	leader := c.Leader()
	role, _ := n.Ask("ROLE").([]any)
	info := fmt.Sprint(n.Ask("INFO", "replication"))
	said := fmt.Sprint(role...)
	if n == leader {
		if len(role) != 3 || role[0] != "master" || len(role[2].([]any)) != 2 || !strings.Contains(info, "role:master") {
			return fmt.Errorf("ROLE of the leader: %v\n%s", said, info)
		}
		return nil
	}
	if len(role) < 3 || role[0] != "slave" || fmt.Sprint(role[1], ":", role[2]) != leader.Resp || !strings.Contains(info, "role:slave") {
		return fmt.Errorf("ROLE of a follower: %v, want slave of %s\n%s", said, leader.Resp, info)
	}
	return nil
}
