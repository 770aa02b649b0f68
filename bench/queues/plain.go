package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sync/errgroup"

	"github.com/raftcask/raftcask/bench/internal/testbed"
	"github.com/raftcask/raftcask/internal/rig"
)

// The parts cost and return use plain clients: a library would add its retries and processor time.
const (
	plainClients = 16
	jobBytes     = 300
	plainQueue   = "queue:default"
)

// startPlain starts a system on loopback, and waits until it can hold lists.
func startPlain(ctx context.Context, o *options, s system, dir string, port int) (*testbed.Cluster, error) {
	setup := testbed.Options{
		Bin: o.Bin, Dir: filepath.Join(dir, s.name), Port: port,
		Secured: true, Prefixes: []string{"queue:", "schedule", "limit", "rq:", "mail", "key:"},
	}
	switch s {
	case before:
		setup.Bin = o.before
	case sentinel:
		setup.System, setup.Bin, setup.Flags = testbed.Redis, "redis-server", []string{"--appendfsync", "everysec"}
		setup.Wrapper = func(string) []string { return rig.Debian13() }
	}
	c, err := testbed.Start(ctx, setup)
	if err != nil {
		return nil, err
	}
	client := dialPlain(c.Leader)
	defer func() { _ = client.Close() }() // all replies were read
	if err := poll(ctx, func() error { return client.LLen(ctx, plainQueue).Err() }); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// dialPlain returns a client with one connection, which repeats no command.
func dialPlain(n *testbed.Node) *redis.Client {
	e := n.Endpoint()
	return redis.NewClient(&redis.Options{
		Addr: e.Addr, TLSConfig: e.TLS, Username: e.User, Password: e.Password,
		PoolSize: 1, MaxRetries: -1, ReadTimeout: stepTimeout,
	})
}

// onAllClients runs work on plainClients connections to a node.
func onAllClients(n *testbed.Node, work func(*redis.Client) error) error {
	var all errgroup.Group
	for range plainClients {
		all.Go(func() error {
			client := dialPlain(n)
			return errors.Join(work(client), client.Close())
		})
	}
	return all.Wait()
}

// plainJob returns a job of jobBytes in Sidekiq's format.
func plainJob(n int64) string {
	head := fmt.Sprintf(`{"retry":true,"queue":"default","class":"Job","jid":"%024x","args":["`, n)
	const tail = `"]}`
	return head + strings.Repeat("x", jobBytes-len(head)-len(tail)) + tail
}

// returns is what has become of the jobs that were being popped when their node was killed.
type returns struct {
	kills, lost, twice int
	delays             []time.Duration // for each job that has returned, since the kill
}

func measureReturns(ctx context.Context, o *options, dir string) (r returns, err error) {
	c, err := startPlain(ctx, o, raftcask, dir, o.port)
	if err != nil {
		return r, err
	}
	defer c.Close()
	for r.kills < o.failures && err == nil {
		err = errors.Join(r.addKill(ctx, c), c.Restart(ctx, c.Leader))
	}
	return r, err
}

// addKill kills the leader when its clients have popped half of a queue. Then it takes the rest
// through another node. Every job that arrives after that has returned.
func (r *returns) addKill(ctx context.Context, c *testbed.Cluster) error {
	jobs := make([]any, 2000)
	for i := range jobs {
		jobs[i] = plainJob(int64(r.kills*len(jobs) + i))
	}
	survivor := dialPlain(c.Followers()[0])
	defer func() { _ = survivor.Close() }() // all replies were read
	if err := survivor.LPush(ctx, plainQueue, jobs...).Err(); err != nil {
		return err
	}
	got, killed, err := popAndKill(ctx, c.Leader, len(jobs)/2)
	if err != nil {
		return err
	}
	rest, err := survivor.RPopCount(ctx, plainQueue, len(jobs)).Result()
	if err != nil {
		return err
	}
	for _, job := range rest {
		got[job]++
	}
	for time.Since(killed) < aftermath {
		reply, err := survivor.BRPop(ctx, time.Second, plainQueue).Result()
		if errors.Is(err, redis.Nil) {
			continue
		}
		if err != nil {
			return err
		}
		got[reply[1]]++
		r.delays = append(r.delays, time.Since(killed))
	}
	for _, job := range jobs {
		arrivals := got[fmt.Sprint(job)]
		r.lost += max(1-arrivals, 0)
		r.twice += max(arrivals-1, 0)
	}
	r.kills++
	return nil
}

// popAndKill kills a node once so many jobs have arrived, and returns how often each has arrived.
func popAndKill(ctx context.Context, n *testbed.Node, jobs int) (got map[string]int, killed time.Time, err error) {
	got = map[string]int{}
	var mu sync.Mutex
	err = onAllClients(n, func(client *redis.Client) error {
		for {
			reply, err := client.BRPop(ctx, time.Second, plainQueue).Result()
			if err != nil {
				return err
			}
			mu.Lock()
			got[reply[1]]++
			due := len(got) == jobs
			if due {
				killed = time.Now()
			}
			mu.Unlock()
			if due {
				return n.Kill()
			}
		}
	})
	if killed.IsZero() {
		return nil, killed, err
	}
	return got, killed, nil
}
