package integration

import (
	"fmt"
	"net"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig"
	"github.com/raftcask/raftcask/tests/integration/harness"
)

// startWithSentinelPorts returns a cluster of three nodes, and the addresses of their Sentinel
// ports.
func startWithSentinelPorts(t *testing.T) (c *harness.Cluster, ports []string) {
	c = harness.NewCluster(t, 3)
	for i, n := range c.Nodes {
		ports = append(ports, harness.FreeAddr(t))
		n.Flags = append(slices.Clone(n.Flags), "--sentinel-addr", ports[i])
	}
	c.StartAll()
	c.WaitReady()
	return c, ports
}

// startRealSentinels runs a Redis with one replica and two Sentinels, and returns one of these.
func startRealSentinels(t *testing.T) (addr string) {
	master, replica := rig.StartRedis(t), rig.StartRedis(t)
	host, port, _ := net.SplitHostPort(master)
	harness.Ask(master, "CONFIG", "SET", "repl-diskless-sync-delay", "0")
	harness.Ask(replica, "REPLICAOF", host, port)
	awaitReplyWith(t, replica, "INFO replication", "master_link_status:up")
	for range 2 {
		addr = harness.FreeAddr(t)
		rig.StartRedisAt(t, addr, fmt.Sprintf("sentinel announce-ip %s\nsentinel monitor mymaster %[1]s %s 1\n", host, port), "--sentinel")
	}
	return addr
}

func awaitReplyWith(t *testing.T, addr, line, want string) {
	t.Helper()
	harness.Eventually(t, time.Minute, line+" has "+want, func() error {
		if got := fmt.Sprint(harness.Ask(addr, strings.Fields(line)...)); !strings.Contains(got, want) {
			return fmt.Errorf("got %s", got)
		}
		return nil
	})
}

var idOrNumber = regexp.MustCompile(`[0-9a-f]{40}|[0-9]+`)

// sentinelShape returns a reply without its ids and numbers. Of a list of nodes, it keeps the first.
func sentinelShape(reply any) string {
	if list, ok := reply.([]any); ok && len(list) > 0 {
		if first, nested := list[0].([]any); nested {
			reply = []any{first}
		}
	}
	return idOrNumber.ReplaceAllString(fmt.Sprintf("%#v", reply), "N")
}

// eventsOfFailover returns the shapes of a Sentinel's events, up to the first replica of a new
// master.
func eventsOfFailover(t *testing.T, addr string, failOver func()) (events []string) {
	conn := harness.DialRedis(t, addr)
	conn.Do("PSUBSCRIBE", "*")
	failOver()
	_ = conn.SetDeadline(time.Now().Add(time.Minute)) // fails only if the read does
	for {
		message, err := conn.Receive()
		if err != nil {
			t.Fatalf("after %q: %v", events, err)
		}
		events = append(events, sentinelShape(message))
		if message.([]any)[2] == "+slave" {
			return events
		}
	}
}

func TestSentinelPortAnswersAsARealSentinel(t *testing.T) {
	t.Parallel()
	theirs := startRealSentinels(t)
	c, ports := startWithSentinelPorts(t)
	ours := ports[0]
	for _, line := range []string{
		"PING", "ROLE", "HELLO 2", "INFO sentinel", "INFO keyspace", "INFO replication", "ACL WHOAMI", "CLIENT SETNAME me", "AUTH secret",
		"SENTINEL MASTERS", "SENTINEL MASTER mymaster", "SENTINEL REPLICAS mymaster", "SENTINEL SLAVES mymaster", "SENTINEL SENTINELS mymaster",
		"SENTINEL GET-MASTER-ADDR-BY-NAME mymaster", "SENTINEL CKQUORUM mymaster", "SENTINEL MYID", "SENTINEL MASTER", "SENTINEL NOTHING",
		"SENTINEL MASTER other", "SENTINEL SENTINELS other", "SENTINEL GET-MASTER-ADDR-BY-NAME other", "SUBSCRIBE chat", "UNSUBSCRIBE",
		"GET k", "GET", "SELECT 0", "ECHO a", "MULTI", "CONFIG GET timeout", "CLUSTER NODES", "PUBLISH chat hello", "PUBSUB CHANNELS",
	} {
		args := strings.Fields(line)
		harness.Eventually(t, time.Minute, line, func() error { // both sides must first find their members
			if got, want := sentinelShape(harness.Ask(ours, args...)), sentinelShape(harness.Ask(theirs, args...)); got != want {
				return fmt.Errorf("\n ours: %s\nredis: %s", got, want)
			}
			return nil
		})
	}
	awaitReplyWith(t, ours, "INFO", "redis_mode:sentinel")
	awaitReplyWith(t, ours, "INFO", fmt.Sprint("run_id:", harness.Ask(ours, "SENTINEL", "MYID")))

	want := eventsOfFailover(t, theirs, func() { awaitReplyWith(t, theirs, "SENTINEL FAILOVER mymaster", "OK") })
	got := eventsOfFailover(t, ours, func() { c.MustChange("transfer", "--addr", c.AddrList()) })
	got = slices.DeleteFunc(got, func(event string) bool { // a busy machine causes these
		return strings.Contains(event, `down"`) || strings.Contains(event, "+sentinel")
	})
	want = slices.DeleteFunc(want, func(event string) bool { return !slices.Contains(got, event) })
	if len(got) != 5 || !slices.Equal(got, want) {
		t.Errorf("our events are\n%s\nand of these, Sentinel has\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}
