package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"
	etcd "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

type raftcaskSystem struct {
	bin string
	c   *cluster
}

func (s *raftcaskSystem) start(_ context.Context, c *cluster) error {
	s.c = c
	var join []string
	for i, n := range c.nodes {
		peer, err1 := c.advertise(i, 2)
		gossip, err2 := c.advertise(i, 3)
		if err := errors.Join(err1, err2); err != nil {
			return err
		}
		join = append(join, gossip)
		n.command = []string{
			s.bin, "serve", "--id", n.id, "--data", filepath.Join(c.dir, n.id), "--resp-addr", n.addr, "--http-addr", c.addr(i, 1),
			"--peer-addr", c.addr(i, 2), "--gossip-addr", c.addr(i, 3), "--peer-advertise", peer, "--gossip-advertise", gossip, "--bootstrap-expect", "3",
		}
	}
	return startAll(c.nodes, "--join", strings.Join(join, ","))
}

func startAll(nodes []*node, moreArgs ...string) error {
	for _, n := range nodes {
		n.command = append(n.command, moreArgs...)
		if err := n.start(); err != nil {
			return err
		}
	}
	return nil
}

func (s *raftcaskSystem) ready(context.Context) error {
	for i := range s.c.nodes {
		if err := get("http://" + s.c.addr(i, 1) + "/readyz"); err != nil {
			return err
		}
	}
	return nil
}

func get(url string) error {
	client := http.Client{Timeout: time.Second}
	res, err := client.Get(url)
	if err != nil {
		return err
	}
	if res.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s says %s", url, res.Status)
	}
	return errors.Join(err, res.Body.Close())
}

func (s *raftcaskSystem) leader(ctx context.Context) (*node, error) {
	n, _, err := s.status(ctx)
	return n, err
}

// status returns the leader, and the highest term that any node is in.
func (s *raftcaskSystem) status(ctx context.Context) (leader *node, term uint64, err error) {
	out, err := exec.CommandContext(ctx, s.bin, "cluster", "status", "--output", "json", "--addr", s.c.nodes[0].addr).Output()
	var status struct {
		Leader string
		Nodes  []struct{ Term uint64 }
	}
	if err == nil {
		err = json.Unmarshal(out, &status)
	}
	if err != nil {
		return nil, 0, fmt.Errorf("raftcask cluster status: %w", err)
	}
	for _, n := range status.Nodes {
		term = max(term, n.Term)
	}
	i := slices.IndexFunc(s.c.nodes, func(n *node) bool { return n.id == status.Leader })
	if i < 0 {
		return nil, term, fmt.Errorf("raftcask cluster status names no leader: %s", out)
	}
	return s.c.nodes[i], term, nil
}

// connect returns a client that repeats nothing, so that every error is counted.
func (s *raftcaskSystem) connect(n *node) (writer, error) {
	return redisWriter(redis.NewClient(&redis.Options{Addr: n.addr, MaxRetries: -1})), nil
}

func redisWriter(c *redis.Client) writer {
	return writer{func(ctx context.Context, key, value string) error { return c.Set(ctx, key, value, 0).Err() }, c.Close}
}

// etcdWriteTimeout is how long a client of etcd waits before it sends the next write. etcd keeps a
// write that it has passed to a dead leader waiting for 7 s, long after the election.
const etcdWriteTimeout = 100 * time.Millisecond

type etcdSystem struct {
	bin string
	c   *cluster
}

func (s *etcdSystem) start(_ context.Context, c *cluster) error {
	s.c = c
	var all []string
	for i, n := range c.nodes {
		peer, err := c.advertise(i, 2)
		if err != nil {
			return err
		}
		all = append(all, n.id+"=http://"+peer)
		n.command = []string{
			s.bin, "--name", n.id, "--data-dir", filepath.Join(c.dir, n.id), "--listen-client-urls", "http://" + n.addr, "--advertise-client-urls", "http://" + n.addr,
			"--listen-peer-urls", "http://" + c.addr(i, 2), "--initial-advertise-peer-urls", "http://" + peer,
		}
	}
	return startAll(c.nodes, "--initial-cluster", strings.Join(all, ","))
}

func (s *etcdSystem) ready(context.Context) error {
	for _, n := range s.c.nodes {
		if err := get("http://" + n.addr + "/readyz"); err != nil {
			return err
		}
	}
	return nil
}

func (s *etcdSystem) leader(ctx context.Context) (*node, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	for _, n := range s.c.nodes {
		c, err := dialEtcd(n)
		if err != nil {
			return nil, err
		}
		status, err := c.Status(ctx, n.addr)
		if err := errors.Join(err, c.Close()); err != nil {
			return nil, err
		}
		if status.Leader == status.Header.MemberId {
			return n, nil
		}
	}
	return nil, errors.New("etcd has no leader")
}

func dialEtcd(n *node) (*etcd.Client, error) {
	return etcd.New(etcd.Config{Endpoints: []string{n.addr}, Logger: zap.NewNop()})
}

func (s *etcdSystem) connect(n *node) (writer, error) {
	c, err := dialEtcd(n)
	return writer{func(ctx context.Context, key, value string) error {
		ctx, cancel := context.WithTimeout(ctx, etcdWriteTimeout)
		defer cancel()
		_, err := c.Put(ctx, key, value)
		return err
	}, c.Close}, err
}

const (
	masterName = "bench"
	// downAfter is how long the Sentinels wait for the master. Their default is 30 s.
	downAfter = 5 * time.Second
)

// redisSystem is a master, two replicas and three Sentinels. It serves for one run.
type redisSystem struct {
	bin string
	c   *cluster
}

func (s *redisSystem) start(ctx context.Context, c *cluster) error {
	s.c = c
	logging.Disable() // the client would print every failed connection
	host, masterPort, _ := net.SplitHostPort(c.nodes[0].addr)
	for i, n := range c.nodes {
		_, port, _ := net.SplitHostPort(n.addr)
		n.command = []string{s.bin, "--bind", host, "--port", port, "--dir", c.dir, "--dbfilename", n.id + ".rdb", "--repl-diskless-sync-delay", "0"}
		if i > 0 {
			n.command = append(n.command, "--replicaof", host, masterPort)
		}
		m := c.newNode("sentinel-"+n.id, c.addr(i, 1))
		_, port, _ = net.SplitHostPort(m.addr)
		file := filepath.Join(c.dir, m.id+".conf")
		conf := fmt.Appendf(nil, "bind %s\nport %s\nsentinel monitor %s %[1]s %[4]s 2\nsentinel down-after-milliseconds %[3]s %[5]d\n",
			host, port, masterName, masterPort, downAfter.Milliseconds())
		if err := os.WriteFile(file, conf, 0o644); err != nil {
			return err
		}
		m.command = []string{s.bin, file, "--sentinel"}
		c.monitors = append(c.monitors, m)
	}
	if err := startAll(c.nodes); err != nil {
		return err
	}
	// Sentinels look for replicas when they start, and then every ten seconds.
	if err := await(ctx, func() error { return infoHas(ctx, c.nodes[0], "state=online", 2) }); err != nil {
		return err
	}
	return startAll(c.monitors)
}

// infoHas returns nil if a text is in a node's INFO at least that many times.
func infoHas(ctx context.Context, n *node, text string, times int) error {
	c := redis.NewClient(&redis.Options{Addr: n.addr, MaxRetries: -1})
	info, err := c.Info(ctx).Result()
	if err == nil && strings.Count(info, text) < times {
		err = fmt.Errorf("INFO of %s lacks %s", n.id, text)
	}
	return errors.Join(err, c.Close())
}

func (s *redisSystem) ready(ctx context.Context) error {
	for _, m := range s.c.monitors {
		if err := infoHas(ctx, m, "slaves=2,sentinels=3", 1); err != nil {
			return err
		}
	}
	return nil
}

func (s *redisSystem) leader(ctx context.Context) (*node, error) {
	return s.c.nodes[0], infoHas(ctx, s.c.nodes[0], "role:master", 1)
}

// connect returns a client that asks the Sentinels, because a replica takes no writes.
func (s *redisSystem) connect(*node) (writer, error) {
	o := &redis.FailoverOptions{MasterName: masterName, MaxRetries: -1}
	for _, m := range s.c.monitors {
		o.SentinelAddrs = append(o.SentinelAddrs, m.addr)
	}
	return redisWriter(redis.NewFailoverClient(o)), nil
}
