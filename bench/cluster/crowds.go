package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	etcd "go.etcd.io/etcd/client/v3"

	"github.com/raftcask/raftcask/bench/internal/testbed"
)

// The last part of -greedy wakes a crowd of waiting clients with one write.

const (
	crowdSize = 10_000
	// etcd's clients have a stream each, and share connections, as behind a proxy.
	streamsPerConn = 100
)

// crowd is one way to wait.
type crowd struct {
	name    string
	blocked bool // its clients count in blocked_clients
	// join makes client i wait at a node, and returns a function that waits for its answer.
	join func(g *gathering, node, i int) (answer func() error, err error)
	wake func(g *gathering) error
}

// gathering has the connections of one crowd.
type gathering struct {
	ctx     context.Context
	port    int
	admin   []*conn // one for each node
	closers []io.Closer
	etcd    [3]*etcd.Client
}

func crowds() []crowd {
	command := func(args ...string) func(*gathering) error {
		return func(g *gathering) error { _, err := g.admin[0].ask(args...); return err }
	}
	waitIn := func(args ...string) func(*gathering, int, int) (func() error, error) {
		return func(g *gathering, node, _ int) (func() error, error) { return g.waitIn(node, args) }
	}
	ownKeys := []string{"MSET"}
	for i := range crowdSize {
		ownKeys = append(ownKeys, "own/"+strconv.Itoa(i)+"/key", shortValue)
	}
	return []crowd{
		{"Consul: queries of one prefix", true, func(g *gathering, node, _ int) (func() error, error) {
			return g.query(node, "config/")
		}, command("SET", "config/0", "changed")},
		{"Consul: a prefix each", true, func(g *gathering, node, i int) (func() error, error) {
			return g.query(node, "own/"+strconv.Itoa(i)+"/")
		}, command(ownKeys...)},
		{"etcd: watches", false, (*gathering).watch, func(g *gathering) error { _, err := g.etcd[0].Put(g.ctx, "config", shortValue); return err }},
		{"CHANGES", true, waitIn("CHANGES", "PREFIX", "config/", "BLOCK", "0"), command("SET", "config/1", "changed")},
		{"XREAD", true, waitIn("XREAD", "BLOCK", "0", "STREAMS", "events", "$"), command("XADD", "events", "*", "field", shortValue)},
		{"BLPOP", true, waitIn("BLPOP", "jobs", "0"), command(append([]string{"RPUSH", "jobs"}, slices.Repeat([]string{shortValue}, crowdSize)...)...)},
		{"SUBSCRIBE", false, waitIn("SUBSCRIBE", "news"), command("PUBLISH", "news", shortValue)},
	}
}

func (g *gathering) dial(port int) (*conn, error) {
	c, err := dial(g.ctx, testbed.Loopback(port))
	if err == nil {
		g.closers = append(g.closers, c)
	}
	return c, err
}

func (g *gathering) waitIn(node int, args []string) (func() error, error) {
	c, err := g.dial(g.port + node)
	if err != nil {
		return nil, err
	}
	answer := func() error { _, err := c.leaves(); return err }
	if err = errors.Join(c.send(args...), c.w.Flush()); err == nil && args[0] == "SUBSCRIBE" {
		err = answer()
	}
	return answer, err
}

// query reads a prefix, and then waits for a change, as Consul's watchers do.
func (g *gathering) query(node int, prefix string) (func() error, error) {
	c, err := g.dial(g.port + 1000 + node)
	if err != nil {
		return nil, err
	}
	index, status := "0", 0
	ask := func() error {
		fmt.Fprintf(c.w, "GET /v1/kv/%s?recurse&index=%s HTTP/1.1\r\nHost: %s\r\n\r\n", prefix, index, c.RemoteAddr())
		return c.w.Flush()
	}
	read := func() error {
		answer, err := http.ReadResponse(c.r, nil)
		if err != nil {
			return err
		}
		index, status = answer.Header.Get("X-Consul-Index"), answer.StatusCode
		return answer.Body.Close()
	}
	return func() error {
		if err := read(); err != nil || status == http.StatusOK {
			return err
		}
		return fmt.Errorf("status %d", status)
	}, errors.Join(ask(), read(), ask())
}

func (g *gathering) watch(node, i int) (_ func() error, err error) {
	if i/len(g.etcd)%streamsPerConn == 0 {
		if g.etcd[node], err = testbed.DialEtcd(testbed.Loopback(g.port + 4000 + node)); err != nil {
			return nil, err
		}
		g.closers = append(g.closers, g.etcd[node])
	}
	stream, err := pb.NewWatchClient(g.etcd[node].ActiveConnection()).Watch(g.ctx)
	if err != nil {
		return nil, err
	}
	answer := func() error {
		r, err := stream.Recv()
		if r.GetCanceled() {
			return errors.New(r.CancelReason)
		}
		return err
	}
	create := &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("config")}}
	return answer, errors.Join(stream.Send(&pb.WatchRequest{RequestUnion: create}), answer())
}

// sum adds up a field of INFO over all nodes.
func (g *gathering) sum(field string) (sum int, err error) {
	for _, c := range g.admin {
		info, err := c.do("INFO")
		_, rest, _ := strings.Cut(info, "\n"+field+":")
		var n int
		if _, missing := fmt.Sscan(rest, &n); err != nil || missing != nil {
			return 0, fmt.Errorf("%s of INFO: %w", field, errors.Join(err, missing))
		}
		sum += n
	}
	return sum, nil
}

func measureCrowds(ctx context.Context, o options, w io.Writer) error {
	fmt.Fprintf(w, "\n## One write wakes %d clients\n\nThey wait on all three nodes. The aim: no election, no error, and at most 70 µs for one of Consul's equal queries.\n\n", crowdSize)
	fmt.Fprint(w, "| clients | all are answered after | the nodes' processor time for each | errors | election |\n|---|---:|---:|---:|---:|\n")
	for _, kind := range crowds() {
		if !o.selects(kind.name) {
			continue
		}
		err := inDirectory(o, func(dir string) error {
			cluster, err := startDev(ctx, o.raftcask, dir, o.port, nil, "--etcd")
			if err != nil {
				return err
			}
			g := &gathering{ctx: ctx, port: o.port}
			err = g.measure(cluster, kind, w)
			for _, c := range g.closers {
				_ = c.Close() // all that counts was read
			}
			return errors.Join(err, cluster.stop())
		})
		if err != nil {
			return fmt.Errorf("%s: %w", kind.name, err)
		}
	}
	return nil
}

// gather makes the clients wait. Each of them sends its outcome to answers.
func (g *gathering) gather(cluster *raftcaskServer, kind crowd, answers chan<- error) error {
	for node := range cluster.addrs {
		c, err := g.dial(g.port + node)
		if err != nil {
			return err
		}
		g.admin = append(g.admin, c)
	}
	for i := range 10 {
		if err := expect("OK")(g.admin[0].do("SET", "config/"+strconv.Itoa(i), strings.Repeat("x", 100))); err != nil {
			return err
		}
	}
	for i := range crowdSize {
		answer, err := kind.join(g, i%len(g.admin), i)
		if err != nil {
			return err
		}
		go func() { answers <- answer() }()
	}
	return cluster.await(g.ctx, "the clients to wait", func() bool {
		blocked, _ := g.sum("blocked_clients") // after an error, the wait goes on
		return !kind.blocked || blocked >= crowdSize
	})
}

func (g *gathering) measure(cluster *raftcaskServer, kind crowd, w io.Writer) error {
	answers := make(chan error, crowdSize)
	if err := g.gather(cluster, kind, answers); err != nil {
		return err
	}
	var errs []error
	look := func() (used time.Duration, terms int) {
		for _, addr := range cluster.addrs {
			pid, pidErr := cluster.pid(addr)
			own, err := processorTime(pid)
			used, errs = used+own, append(errs, pidErr, err)
		}
		terms, err := g.sum("raft_term")
		errs = append(errs, err)
		return used, terms
	}
	usedBefore, termsBefore := look()
	began, failed := time.Now(), 0
	if err := kind.wake(g); err != nil {
		return err
	}
	for range crowdSize {
		if <-answers != nil {
			failed++
		}
	}
	took := time.Since(began)
	used, terms := look()
	fmt.Fprintf(w, "| %s | %.2f s | %d µs | %d | %t |\n", kind.name, took.Seconds(), (used-usedBefore).Microseconds()/crowdSize, failed, terms != termsBefore)
	return errors.Join(errs...)
}
