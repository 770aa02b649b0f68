package testbed

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/raftcask/raftcask/bench/internal/netns"
	"github.com/raftcask/raftcask/internal/rig"
)

// System is a kind of server.
type System int

const (
	// Raftcask has its default settings, and a port for etcd's API.
	Raftcask System = iota
	// Etcd has its default settings, except for a quota of 8 GiB, which bulk writers need.
	Etcd
	// Redis syncs every write. The first node is the primary, and the others are its replicas.
	Redis
)

func (c *Cluster) newNode(id string, index int) *Node {
	o := c.options
	n := &Node{ID: id, Dir: filepath.Join(o.Dir, id), port: o.Port + index*nodePorts, wrapped: o.Wrapper != nil, security: c.security}
	n.machines = o.Machines
	n.Host = netns.Host(index)
	n.peer, n.gossip = n.addr(peerPort), n.addr(gossipPort)
	switch o.System {
	case Raftcask:
		n.RespAddr, n.EtcdAddr, n.httpAddr = n.addr(respPort), n.addr(etcdPort), n.addr(httpPort)
		if o.Secured {
			n.SentinelAddr = n.addr(sentinelPort)
		}
	case Etcd:
		n.EtcdAddr, n.httpAddr = n.addr(etcdPort), n.addr(etcdPort)
		if o.Secured {
			n.httpAddr = n.addr(httpPort)
		}
	case Redis:
		n.RespAddr = n.addr(respPort)
	}
	return n
}

func (c *Cluster) command(n *Node) []string {
	var wrapper, args []string
	if n.wrapped {
		wrapper = c.options.Wrapper(n.ID)
	}
	if c.options.Debian13 {
		wrapper = rig.Debian13()
	}
	switch c.options.System {
	case Raftcask:
		args = c.raftcaskArgs(n)
	case Etcd:
		args = c.etcdArgs(n)
	case Redis:
		args = c.redisArgs(n)
	}
	return slices.Concat(wrapper, []string{c.options.Bin}, args, c.options.Flags)
}

func (c *Cluster) raftcaskArgs(n *Node) []string {
	args := []string{
		"serve", "--id", n.ID, "--data", n.Dir,
		"--resp-addr", n.RespAddr, "--http-addr", n.httpAddr, "--etcd-addr", n.EtcdAddr,
		"--peer-addr", n.addr(peerPort), "--peer-advertise", n.peer,
		"--gossip-addr", n.addr(gossipPort), "--gossip-advertise", n.gossip,
	}
	if c.security != nil {
		args = append(args, c.security.files.Flags(n.SentinelAddr)...)
	}
	var others []string
	for _, other := range c.Nodes {
		if other != n {
			others = append(others, other.gossip)
		}
	}
	if len(others) > 0 {
		args = append(args, "--join", strings.Join(others, ","))
	}
	if slices.Contains(c.Nodes, n) {
		args = append(args, "--bootstrap-expect", strconv.Itoa(len(c.Nodes)))
	}
	return args
}

func (c *Cluster) etcdArgs(n *Node) []string {
	var members []string
	for _, member := range c.Nodes {
		members = append(members, member.ID+"="+n.url(member.peer))
	}
	args := []string{
		"--name", n.ID, "--data-dir", n.Dir, "--quota-backend-bytes", "8589934592",
		"--listen-client-urls", n.url(n.EtcdAddr), "--advertise-client-urls", n.url(n.EtcdAddr),
		"--listen-peer-urls", n.url(n.addr(peerPort)), "--initial-advertise-peer-urls", n.url(n.peer),
		"--initial-cluster", strings.Join(members, ","),
	}
	if c.security != nil {
		args = append(args, c.security.etcdArgs(n)...)
	}
	return args
}

func (c *Cluster) redisArgs(n *Node) []string {
	args := []string{
		"--bind", n.ip(), "--port", strconv.Itoa(n.portOf(respPort)), "--dir", n.Dir,
		"--appendonly", "yes", "--appendfsync", "always", "--save", "", "--repl-diskless-sync-delay", "0",
	}
	if c.security != nil {
		args = append(args, c.security.redisArgs(n)...)
	}
	if primary := c.Nodes[0]; n != primary {
		args = append(args, "--replicaof", primary.ip(), strconv.Itoa(primary.portOf(respPort)))
	}
	return args
}

func (c *Cluster) ready(ctx context.Context, n *Node) error {
	if c.options.System != Redis {
		_, err := n.Get("/readyz")
		return err
	}
	// The id shows that no other server has taken the port since wantFree.
	want := []string{fmt.Sprint("process_id:", n.PID()), "loading:0"}
	if n != c.Nodes[0] {
		// A replica that has just received the data syncs no write until it has rewritten its log.
		want = append(want, "master_link_status:up", "aof_rewrite_in_progress:0", "aof_rewrite_scheduled:0")
	}
	return wantInfo(ctx, n.Admin(n.RespAddr), want)
}

// wantInfo fails unless the INFO of a server has all these lines.
func wantInfo(ctx context.Context, server Endpoint, lines []string) error {
	info, err := server.Do(ctx, "INFO")
	if err != nil {
		return err
	}
	for _, line := range lines {
		if !strings.Contains(info.Text, "\n"+line+"\r") {
			return fmt.Errorf("INFO of %s lacks %s", server.Addr, line)
		}
	}
	return nil
}

func (c *Cluster) findLeader(ctx context.Context) error {
	if c.options.System == Redis {
		c.Leader = c.Nodes[0]
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	for _, n := range c.Nodes {
		client, err := n.Admin(n.EtcdAddr).DialEtcd()
		if err != nil {
			return err
		}
		status, err := client.Status(ctx, n.EtcdAddr)
		_ = client.Close() // all requests were answered
		if err != nil {
			return err
		}
		if status.Leader == status.Header.MemberId {
			c.Leader = n
			return nil
		}
	}
	return errors.New("no node leads")
}
