// Package testbed runs three nodes of raftcask or of etcd on loopback, and gives them the links and
// disks of other places.
//
//	c, err := testbed.StartEtcd(bin, dir, port, testbed.Link{Trip: 40 * time.Millisecond})
//	defer c.Close()
//	leader, err := testbed.Leader(ctx, c.EtcdAddrs()) // fails until there is one
package testbed

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	etcd "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/raftcask/raftcask/internal/rig"
	"github.com/raftcask/raftcask/tests/integration/netfault"
)

const nodes = 3

// The ports of a cluster, counted from its first one. Each node adds its index.
const (
	respPort = nodes * iota
	httpPort
	peerPort
	relayPort
	gossipPort
	etcdPort
	// Ports is how many ports a cluster takes.
	Ports
)

// Cluster is three nodes that have been started, and may not be ready yet.
type Cluster struct {
	Nodes []*Node

	port   int
	relays *relays             // nil if the nodes reach each other directly
	pids   [nodes]atomic.Int64 // for the relays' goroutines
}

// Node is one process of a cluster.
type Node struct {
	*rig.Process
	// EtcdAddr serves etcd's API, and RespAddr the Redis protocol. etcd has no RespAddr.
	EtcdAddr, RespAddr string
}

// StartRaftcask runs raftcask with its default settings, and with a port for etcd's API.
func StartRaftcask(bin, dir string, port int, link Link) (*Cluster, error) {
	return start(bin, dir, port, link, func(c *Cluster, n *Node, i int, dir string) []string {
		n.RespAddr = c.addr(respPort, i)
		return []string{
			"serve", "--id", fmt.Sprint("n", i+1), "--data", filepath.Join(dir, "data"),
			"--resp-addr", n.RespAddr, "--http-addr", c.addr(httpPort, i), "--etcd-addr", n.EtcdAddr,
			"--peer-addr", c.addr(peerPort, i), "--peer-advertise", c.advertised()[i], "--gossip-addr", c.addr(gossipPort, i),
			"--bootstrap-expect", strconv.Itoa(nodes), "--join", strings.Join(c.addrs(gossipPort), ","),
		}
	})
}

// StartEtcd runs etcd with its default settings, except for the given flags.
func StartEtcd(bin, dir string, port int, link Link, flags ...string) (*Cluster, error) {
	return start(bin, dir, port, link, func(c *Cluster, n *Node, i int, dir string) []string {
		return append(EtcdArgs(dir, i, n.EtcdAddr, c.addr(peerPort, i), c.advertised()), flags...)
	})
}

// EtcdArgs returns the arguments of etcd's node i. It listens for the others at peer, and each node
// is reached at its address in advertised.
func EtcdArgs(dir string, i int, client, peer string, advertised []string) []string {
	var all []string
	for j, addr := range advertised {
		all = append(all, fmt.Sprintf("e%d=http://%s", j+1, addr))
	}
	return []string{
		"--name", fmt.Sprint("e", i+1), "--data-dir", filepath.Join(dir, "data"),
		"--listen-client-urls", "http://" + client, "--advertise-client-urls", "http://" + client,
		"--listen-peer-urls", "http://" + peer, "--initial-advertise-peer-urls", "http://" + advertised[i],
		"--initial-cluster", strings.Join(all, ","),
	}
}

// starting lets one cluster start at a time. Until a new process runs its program, it shares all
// sockets of this one, and would keep a port that WantFree has just tried.
var starting sync.Mutex

func start(bin, dir string, port int, link Link, args func(c *Cluster, n *Node, i int, dir string) []string) (_ *Cluster, err error) {
	starting.Lock()
	defer starting.Unlock()
	if err := WantFree(port, Ports); err != nil {
		return nil, err
	}
	c := &Cluster{port: port}
	defer func() {
		if err != nil {
			c.Close()
		}
	}()
	if link != (Link{}) {
		c.relays = newRelays(link, c.callerOf)
		for i := range nodes {
			if err := c.relays.add(i, c.addr(relayPort, i), c.addr(peerPort, i)); err != nil {
				return nil, err
			}
		}
	}
	for i := range nodes {
		n, own := &Node{EtcdAddr: c.addr(etcdPort, i)}, filepath.Join(dir, fmt.Sprint("n", i+1))
		if err := os.MkdirAll(own, 0o755); err != nil {
			return nil, err
		}
		n.Process, err = rig.StartLogged(exec.Command(bin, args(c, n, i, own)...), filepath.Join(own, "output.log"))
		if err != nil {
			return nil, err
		}
		c.pids[i].Store(int64(n.PID()))
		c.Nodes = append(c.Nodes, n)
	}
	return c, nil
}

// Close kills the nodes, and ends their links.
func (c *Cluster) Close() {
	for _, n := range c.Nodes {
		_ = n.Kill() // it may have ended already
	}
	if c.relays != nil {
		c.relays.close()
	}
}

// EtcdAddrs returns the EtcdAddr of each node.
func (c *Cluster) EtcdAddrs() []string { return c.addrs(etcdPort) }

func (c *Cluster) addr(kind, node int) string { return Loopback(c.port + kind + node) }

func (c *Cluster) addrs(kind int) (addrs []string) {
	for i := range nodes {
		addrs = append(addrs, c.addr(kind, i))
	}
	return addrs
}

// advertised returns the addresses at which the nodes reach each other.
func (c *Cluster) advertised() []string {
	if c.relays != nil {
		return c.addrs(relayPort)
	}
	return c.addrs(peerPort)
}

// callerOf returns the index of the node that has opened an accepted connection.
func (c *Cluster) callerOf(conn net.Conn) (int, error) {
	socket, err := netfault.OtherEnd(conn)
	if err != nil {
		return 0, err
	}
	for i := range c.pids {
		if socket.OpenIn(fmt.Sprint("/proc/", c.pids[i].Load())) {
			return i, nil
		}
	}
	return 0, fmt.Errorf("no node has a socket at %s", conn.RemoteAddr())
}

// Leader returns the one of these addresses of etcd's API whose node leads.
func Leader(ctx context.Context, addrs []string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	for _, addr := range addrs {
		c, err := DialEtcd(addr)
		if err != nil {
			return "", err
		}
		status, err := c.Status(ctx, addr)
		_ = c.Close() // all requests were answered
		if err != nil {
			return "", err
		}
		if status.Leader == status.Header.MemberId {
			return addr, nil
		}
	}
	return "", errors.New("no node leads")
}

// DialEtcd returns a client of etcd's API that uses only one node.
func DialEtcd(addr string) (*etcd.Client, error) {
	return etcd.New(etcd.Config{Endpoints: []string{addr}, Logger: zap.NewNop()})
}

// WantFree fails if one of n ports, from the first on, is taken. Otherwise a server that cannot
// listen would seem ready, and the benchmark would write to somebody else's.
func WantFree(first, n int) error {
	for port := first; port < first+n; port++ {
		l, err := net.Listen("tcp", Loopback(port))
		if err != nil {
			return fmt.Errorf("%w; choose other ports with -port", err)
		}
		if err := l.Close(); err != nil {
			return err
		}
	}
	return nil
}

// Loopback returns the address of a port of this machine.
func Loopback(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }
