package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/raftcask/raftcask/internal/rig"
	"github.com/raftcask/raftcask/tests/integration/netfault"
)

// cluster is three nodes of one system (systems.go).
type cluster struct {
	system
	dir      string
	port     int
	nodes    []*node
	monitors []*node           // Redis's Sentinels
	network  *netfault.Network // nil if the nodes reach each other directly
}

// system is what differs between raftcask, etcd and Redis.
type system interface {
	// start starts the nodes of a new cluster.
	start(ctx context.Context, c *cluster) error
	// ready returns nil if the cluster can lose its leader.
	ready(ctx context.Context) error
	leader(ctx context.Context) (*node, error)
	connect(n *node) (writer, error)
}

type node struct {
	id, addr string // addr is for clients
	command  []string
	log      string
	proc     atomic.Pointer[rig.Process]
}

// withCluster calls a function while a new cluster runs. If proxied is true, the nodes reach each
// other through a network that can be cut.
func withCluster(ctx context.Context, o *options, name string, proxied bool, use func(*cluster) error) (err error) {
	c := &cluster{port: o.port, system: map[string]system{
		"raftcask": &raftcaskSystem{bin: o.raftcask}, sdk: &sdkSystem{raftcaskSystem{bin: o.raftcask}},
		"etcd": &etcdSystem{bin: o.etcd}, "redis": &redisSystem{bin: o.redis},
	}[name]}
	if c.dir, err = os.MkdirTemp(o.dir, name); err != nil {
		return err
	}
	for i := range 3 {
		c.nodes = append(c.nodes, c.newNode(fmt.Sprint("n", i+1), c.addr(i, 0)))
	}
	if proxied {
		c.network = netfault.New(c.callerOf)
		defer c.network.Close()
	}
	defer func() {
		for _, n := range slices.Concat(c.monitors, c.nodes) {
			n.kill()
		}
		err = errors.Join(err, os.RemoveAll(c.dir))
	}()
	if err := c.start(ctx, c); err != nil {
		return err
	}
	if err := await(ctx, func() error { return c.ready(ctx) }); err != nil {
		return err
	}
	return use(c)
}

func (c *cluster) newNode(id, addr string) *node {
	return &node{id: id, addr: addr, log: filepath.Join(c.dir, id+".log")}
}

// addr returns one of the six addresses of a node. The first is for clients.
func (c *cluster) addr(node, i int) string {
	return net.JoinHostPort("127.0.0.1", strconv.Itoa(c.port+6*node+i))
}

// advertise returns the address at which the others reach address i of a node, which is 2 or 3.
func (c *cluster) advertise(node, i int) (string, error) {
	if c.network == nil {
		return c.addr(node, i), nil
	}
	return c.addr(node, i+2), c.network.Add(c.nodes[node].id, c.addr(node, i), c.addr(node, i+2))
}

// callerOf names the node that has opened an accepted connection.
func (c *cluster) callerOf(conn net.Conn) (string, error) {
	socket, err := netfault.OtherEnd(conn)
	if err != nil {
		return "", err
	}
	for _, n := range c.nodes {
		if p := n.proc.Load(); p != nil && socket.OpenIn(fmt.Sprint("/proc/", p.PID())) {
			return n.id, nil
		}
	}
	return "", fmt.Errorf("no node has a socket at %s", conn.RemoteAddr())
}

func (c *cluster) others(n *node) []*node {
	return slices.DeleteFunc(slices.Clone(c.nodes), func(o *node) bool { return o == n })
}

// inject begins a fault.
func (c *cluster) inject(f fault, n *node) error {
	if f == cut {
		for _, other := range c.others(n) {
			c.network.Set(n.id, other.id, netfault.Rule{Cut: true})
			c.network.Set(other.id, n.id, netfault.Rule{Cut: true})
		}
		return nil
	}
	p := n.proc.Load()
	err := p.Signal(f.signal)
	if err == nil && f == stop {
		_, _ = p.Wait(time.Minute) // the next start fails if it still runs
	}
	return err
}

// restart ends a fault. A node that had only been frozen or cut off would remember the delay, and
// wait longer in the next run.
func (c *cluster) restart(ctx context.Context, n *node) error {
	n.kill()
	if c.network != nil {
		for _, other := range c.others(n) {
			c.network.Reset(n.id, other.id)
		}
		c.network.Heal()
	}
	if err := n.start(); err != nil {
		return err
	}
	return await(ctx, func() error { return c.ready(ctx) })
}

// start runs the node. If this program dies, the kernel kills the node.
func (n *node) start() error {
	cmd := exec.Command(n.command[0], n.command[1:]...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} // it may be frozen
	p, err := rig.StartLogged(cmd, n.log)
	n.proc.Store(p)
	return err
}

func (n *node) kill() {
	if p := n.proc.Load(); p != nil {
		_ = p.Kill() // it may have ended already
	}
}
