package harness

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/tests/integration/netfault"
)

// StartOnNetwork starts n nodes whose peer and gossip traffic passes through a network that can be
// broken. Clients reach the nodes directly.
func StartOnNetwork(t testing.TB, n int, flags ...string) (*Cluster, *netfault.Network) {
	t.Helper()
	c, network := NewOnNetwork(t, n, flags...)
	c.StartAll()
	c.WaitReady()
	return c, network
}

// NewOnNetwork is StartOnNetwork without the start of the nodes.
func NewOnNetwork(t testing.TB, n int, flags ...string) (*Cluster, *netfault.Network) {
	t.Helper()
	if runtime.GOOS != "linux" {
		t.Skip("needs /proc, to tell which node has opened a connection")
	}
	c := newNodes(t, n)
	network := netfault.New(func(conn net.Conn) (string, error) { return callerOf(c, conn) })
	t.Cleanup(network.Close)
	var gossips []string
	for _, node := range c.Nodes {
		node.Flags = append(node.Flags, PutOnNetwork(network, node)...)
		gossips = append(gossips, AdvertisedGossip(node))
	}
	c.joinThrough(gossips, flags...)
	return c, network
}

// PutOnNetwork lets other nodes reach a node through the network only. It returns the flags with
// which the node advertises addresses of the network.
func PutOnNetwork(network *netfault.Network, n *Node) (flags []string) {
	n.T.Helper()
	peer, gossip := FreeAddr(n.T), FreeAddr(n.T)
	for addr, advertised := range map[string]string{n.Peer: peer, n.Gossip: gossip} {
		if err := network.Add(n.ID, addr, advertised); err != nil {
			n.T.Fatal(err)
		}
	}
	return []string{"--peer-advertise", peer, "--gossip-advertise", gossip}
}

// AdvertisedGossip returns the gossip address at which the network takes calls for a node.
func AdvertisedGossip(n *Node) string {
	return n.Flags[slices.Index(n.Flags, "--gossip-advertise")+1]
}

// callerOf returns the id of the node that has opened an accepted connection. The data of the
// connection does not tell that, but the kernel knows.
func callerOf(c *Cluster, conn net.Conn) (string, error) {
	socket, err := netfault.OtherEnd(conn)
	if err != nil {
		return "", err
	}
	processes, _ := filepath.Glob("/proc/[0-9]*") // the pattern is good
	for _, process := range processes {
		// Look at the command line first: the machine may have thousands of open files, and the
		// caller waits for this function. c.Nodes is of no use here, because the test may add a
		// node at the same time.
		line, err := os.ReadFile(filepath.Join(process, "cmdline"))
		if err != nil {
			continue // the process has ended
		}
		_, args, isServe := strings.Cut(string(line), "\x00--id\x00")
		id, args, _ := strings.Cut(args, "\x00")
		if isServe && strings.HasPrefix(args, "--data\x00"+filepath.Join(c.Dir, id)+"\x00") && socket.OpenIn(process) {
			return id, nil
		}
	}
	return "", fmt.Errorf("no node has a socket at %s", conn.RemoteAddr())
}

// Partition sets the rules for the traffic between the given nodes and all other nodes. The first
// rule applies to what the given nodes send, the second one to what they receive. If all nodes are
// given, the rules hold between every two of them.
func Partition(c *Cluster, network *netfault.Network, some []*Node, out, in netfault.Rule) {
	others := c.Others(some...)
	if len(others) == 0 {
		others = c.Nodes
	}
	for _, a := range some {
		for _, b := range others {
			if a != b {
				network.Set(a.ID, b.ID, out)
				network.Set(b.ID, a.ID, in)
			}
		}
	}
}
