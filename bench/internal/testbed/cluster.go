// Package testbed starts the clusters of all benchmarks. It runs raftcask, etcd or Redis on
// loopback, bare or secured, and can slow down their links and disks.
//
//	c, err := testbed.Start(ctx, testbed.Options{Bin: bin, Dir: dir, Port: port})
//	defer c.Close()
//	conn, err := c.Leader.Endpoint().Dial(ctx)
//
// systems.go has what differs between the systems, security.go their TLS and users, endpoint.go the
// connections of clients, relays.go the slow links, and slow.go the slow disks. Only one goroutine
// at a time may start, await or stop the nodes of a cluster.
package testbed

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/raftcask/raftcask/bench/internal/netns"
	"github.com/raftcask/raftcask/internal/rig"
	"github.com/raftcask/raftcask/tests/integration/netfault"
)

const (
	nodes        = 3
	startTimeout = 2 * time.Minute
	// readyTimeout allows for a node that restarts with many keys.
	readyTimeout = 20 * time.Minute
)

// The ports of a node, counted from its first one.
const (
	respPort = iota
	httpPort
	etcdPort
	peerPort
	gossipPort
	peerProxyPort
	gossipProxyPort
	sentinelPort
	nodePorts
)

// manualPorts are the ports of a node that has a machine to itself.
var manualPorts = [nodePorts]int{respPort: 7379, httpPort: 8379, etcdPort: 2379, peerPort: 9379, gossipPort: 10379, sentinelPort: 26379}

// Ports is how many ports a cluster takes, including those of one node that joins.
const Ports = (nodes + 1) * nodePorts

// Options describe a cluster. Bin and Dir are required, and so is Port on loopback.
type Options struct {
	System System // the default is Raftcask
	Bin    string
	Dir    string   // holds the data and the logs; a cluster resumes from the data that it finds there
	Port   int      // the first of Ports ports
	Single bool     // one node instead of three
	Flags  []string // further arguments of each node

	// Debian13 takes Bin from the system of tests/debian13.
	Debian13 bool

	// Secured sets raftcask up as package checklist says. etcd and Redis get TLS, for clients and
	// between the nodes, and the same user. That user may use only keys and channels that begin
	// with one of Prefixes.
	Secured  bool
	Prefixes []string

	// Link slows down the traffic between the nodes. Cuttable routes it through a proxy instead, so
	// that CutOff works. Set at most one of the two.
	Link     Link
	Cuttable bool

	// Machines, if set, puts each node on a server of this network instead of loopback, with the
	// ports of the manual. Endpoints connect from its last host. It excludes Link and Cuttable.
	Machines *netns.Network

	// Wrapper, if set, returns the command that runs Bin for a node, such as "docker run".
	Wrapper func(id string) []string
}

// Cluster is the running nodes of one system.
type Cluster struct {
	Nodes  []*Node
	Leader *Node // as of the last call of Start or AwaitReady

	options  Options
	security *security         // nil without Options.Secured
	relays   *relays           // nil without Options.Link
	network  *netfault.Network // nil without Options.Cuttable
}

// Start returns a cluster whose nodes are all ready.
func Start(ctx context.Context, o Options) (*Cluster, error) {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	c, count := &Cluster{options: o}, nodes
	if o.Single {
		count = 1
	}
	if o.Secured {
		var err error
		c.security, err = newSecurity(o)
		if err != nil {
			return nil, err
		}
	}
	for i := range count {
		c.Nodes = append(c.Nodes, c.newNode(fmt.Sprint("n", i+1), i))
	}
	if err := c.setUp(ctx); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// AwaitReady waits until all nodes are ready, and updates Leader. It fails if a node has ended.
func (c *Cluster) AwaitReady(ctx context.Context) error {
	if err := c.awaitNodes(ctx); err != nil {
		return err
	}
	return c.logIn(ctx)
}

// Followers returns all nodes except Leader.
func (c *Cluster) Followers() []*Node {
	return slices.DeleteFunc(slices.Clone(c.Nodes), func(n *Node) bool { return n == c.Leader })
}

// Addrs returns the Addr of each node.
func (c *Cluster) Addrs() (addrs []string) {
	for _, n := range c.Nodes {
		addrs = append(addrs, n.Addr())
	}
	return addrs
}

// Join starts a fourth node of raftcask, and does not wait for it. The node is not added to Nodes:
// the caller must kill it.
func (c *Cluster) Join(id string) (*Node, error) {
	n := c.newNode(id, nodes)
	n.command = c.command(n)
	return n, n.Start()
}

// CutOff stops all traffic between a node and the others.
func (c *Cluster) CutOff(n *Node) {
	for _, other := range c.Nodes {
		c.network.Set(n.ID, other.ID, netfault.Rule{Cut: true})
		c.network.Set(other.ID, n.ID, netfault.Rule{Cut: true})
	}
}

// Restart kills a node, undoes CutOff, starts the node again, and calls AwaitReady.
func (c *Cluster) Restart(ctx context.Context, n *Node) error {
	if err := n.Kill(); err != nil {
		return err
	}
	if c.network != nil {
		for _, other := range c.Nodes {
			c.network.Reset(n.ID, other.ID)
		}
		c.network.Heal()
	}
	if err := n.Start(); err != nil {
		return err
	}
	return c.AwaitReady(ctx)
}

// Close kills the nodes, and ends their links. It leaves their data in place.
func (c *Cluster) Close() {
	for _, n := range c.Nodes {
		if n.Process != nil {
			_ = n.Kill() // it is a child of this process
		}
	}
	if c.relays != nil {
		c.relays.close()
	}
	if c.network != nil {
		c.network.Close()
	}
}

func (c *Cluster) setUp(ctx context.Context) error {
	if err := c.launch(); err != nil {
		return err
	}
	if err := c.awaitNodes(ctx); err != nil {
		return err
	}
	if err := c.createUser(ctx); err != nil {
		return fmt.Errorf("create the user: %w", err)
	}
	return c.logIn(ctx)
}

func (c *Cluster) awaitNodes(ctx context.Context) error {
	for _, n := range c.Nodes {
		if err := n.Await(ctx, readyTimeout, func() error { return c.ready(ctx, n) }); err != nil {
			return err
		}
	}
	return rig.Until(ctx, time.Minute, func() error { return c.findLeader(ctx) })
}

// launching lets one cluster launch at a time. Until a new process runs its program, it shares all
// sockets of this one, and would keep a port that wantFree has just tried.
var launching sync.Mutex

func (c *Cluster) launch() error {
	launching.Lock()
	defer launching.Unlock()
	for _, n := range c.Nodes {
		if err := n.wantFree(); err != nil {
			return err
		}
	}
	if err := c.startProxies(); err != nil {
		return err
	}
	for _, n := range c.Nodes {
		n.command = c.command(n)
		if err := n.Start(); err != nil {
			return err
		}
	}
	return nil
}

// startProxies makes each node advertise a proxy, if the options need one.
func (c *Cluster) startProxies() (err error) {
	switch {
	case c.options.Cuttable:
		c.network = netfault.New(func(conn net.Conn) (string, error) {
			i, err := c.callerOf(conn)
			return c.Nodes[i].ID, err
		})
		for _, n := range c.Nodes {
			n.peer, n.gossip = n.addr(peerProxyPort), n.addr(gossipProxyPort)
			err = errors.Join(err, c.network.Add(n.ID, n.addr(peerPort), n.peer))
			err = errors.Join(err, c.network.Add(n.ID, n.addr(gossipPort), n.gossip))
		}
	case c.options.Link != Link{}:
		c.relays = newRelays(c.options.Link, c.callerOf)
		for i, n := range c.Nodes {
			n.peer = n.addr(peerProxyPort)
			err = errors.Join(err, c.relays.add(i, n.peer, n.addr(peerPort)))
		}
	}
	return err
}

// callerOf returns the index of the node that has opened an accepted connection.
func (c *Cluster) callerOf(conn net.Conn) (int, error) {
	socket, err := netfault.OtherEnd(conn)
	if err != nil {
		return 0, err
	}
	for i, n := range c.Nodes {
		if socket.OpenIn(fmt.Sprint("/proc/", n.pid.Load())) {
			return i, nil
		}
	}
	return 0, fmt.Errorf("no node has a socket at %s", conn.RemoteAddr())
}
