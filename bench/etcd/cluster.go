package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	etcd "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/raftcask/raftcask/internal/rig"
)

// cluster is the nodes of one system.
type cluster struct {
	name     string
	commands [][]string
	addrs    []string

	running []*rig.Process
	leader  string
	client  *etcd.Client // connected to the leader
}

func loopback(port int) string { return "127.0.0.1:" + strconv.Itoa(port) }

// newEtcd has etcd's default settings, but the highest quota that it advises.
func newEtcd(o options) *cluster {
	c := &cluster{name: "etcd"}
	peer := func(i int) string { return "http://" + loopback(o.port+2000+i) }
	for i := range 3 {
		name, addr := fmt.Sprint("e", i), loopback(o.port+4000+i)
		c.addrs, c.commands = append(c.addrs, addr), append(c.commands, []string{
			o.etcd, "--name", name, "--data-dir", filepath.Join(o.dir, name), "--quota-backend-bytes", "8589934592",
			"--listen-client-urls", "http://" + addr, "--advertise-client-urls", "http://" + addr, "--listen-peer-urls", peer(i),
			"--initial-advertise-peer-urls", peer(i), "--initial-cluster", "e0=" + peer(0) + ",e1=" + peer(1) + ",e2=" + peer(2),
		})
	}
	return c
}

func newRaftcask(o options, nodes int) *cluster {
	c := &cluster{name: "raftcask"}
	var gossip []string
	for i := range nodes {
		gossip = append(gossip, loopback(o.port+3000+i))
	}
	for i := range nodes {
		name, addr := fmt.Sprint("n", i), loopback(o.port+4000+i)
		c.addrs, c.commands = append(c.addrs, addr), append(c.commands, []string{
			o.raftcask, "serve", "--id", name, "--data", filepath.Join(o.dir, name), "--etcd-addr", addr,
			"--resp-addr", loopback(o.port + i), "--http-addr", loopback(o.port + 1000 + i), "--peer-addr", loopback(o.port + 2000 + i),
			"--gossip-addr", gossip[i], "--join", strings.Join(gossip, ","), "--bootstrap-expect", strconv.Itoa(nodes),
		})
	}
	return c
}

func (c *cluster) start(ctx context.Context) error {
	for _, args := range c.commands {
		node, err := rig.Start(exec.Command(args[0], args[1:]...))
		if err != nil {
			return err
		}
		c.running = append(c.running, node)
	}
	return c.await(ctx, func() error { return c.findLeader(ctx) })
}

func (c *cluster) findLeader(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
	defer cancel()
	for _, addr := range c.addrs {
		client, err := dial(addr)
		if err != nil {
			return err
		}
		if status, err := client.Status(ctx, addr); err == nil && status.Leader == status.Header.MemberId {
			if _, err := client.Get(ctx, "key"); err == nil {
				c.leader, c.client = addr, client
				return nil
			}
		}
		_ = client.Close() // nothing was written
	}
	return errors.New("no node leads")
}

func (c *cluster) await(ctx context.Context, try func() error) error {
	if err := rig.Until(ctx, 5*time.Minute, try); err != nil {
		return fmt.Errorf("%s: %w", c.name, err)
	}
	return nil
}

func (c *cluster) stop() {
	if c.client != nil {
		_ = c.client.Close() // all requests were answered
	}
	for _, node := range c.running {
		_ = node.Kill() // it is a child of this process
	}
	c.running, c.client = nil, nil
}

func dial(addr string) (*etcd.Client, error) {
	return etcd.New(etcd.Config{Endpoints: []string{addr}, Logger: zap.NewNop()})
}
