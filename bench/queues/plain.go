package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sync/errgroup"

	"github.com/raftcask/raftcask/bench/internal/machine"
	"github.com/raftcask/raftcask/bench/internal/testbed"
)

// The parts in this file use plain clients: a library would add its own retries and processor time.
const (
	plainClients = 16
	jobBytes     = 300
	plainQueue   = "queue:default"
	roundLength  = time.Second
)

// startPlain starts a system on loopback, and waits until it can hold lists.
func startPlain(ctx context.Context, o *options, s system, dir string, port int) (*testbed.Cluster, error) {
	setup := testbed.Options{Bin: o.Bin, Dir: filepath.Join(dir, s.name), Port: port, Flags: s.flags()}
	switch s {
	case before:
		setup.Bin = o.before
	case sentinel:
		setup.System, setup.Bin, setup.Flags = testbed.Redis, "redis-server", []string{"--appendfsync", "everysec"}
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
	return redis.NewClient(&redis.Options{Addr: n.RespAddr, PoolSize: 1, MaxRetries: -1, ReadTimeout: stepTimeout})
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

// cost has one value for each round of a system.
type cost struct{ rates, micros []float64 }

var costSystems = []system{redeliver, plain, before, sentinel}

// measureCosts lets the systems take turns, after a round that warms them up.
func measureCosts(ctx context.Context, o *options, dir string) (map[system]cost, error) {
	var clusters []*testbed.Cluster
	defer func() {
		for _, c := range clusters {
			c.Close()
		}
	}()
	for i, s := range costSystems {
		c, err := startPlain(ctx, o, s, dir, o.port+i*testbed.Ports)
		if err != nil {
			return nil, err
		}
		clusters = append(clusters, c)
	}
	costs := map[system]cost{}
	for round := range o.rounds + 1 {
		for i := range clusters {
			if round%2 == 1 { // so that no system always follows the same other one
				i = len(clusters) - 1 - i
			}
			s := costSystems[i]
			rate, micros, err := costRound(ctx, clusters[i])
			if err != nil {
				return nil, fmt.Errorf("%s: %w", s.name, err)
			}
			if round > 0 {
				costs[s] = cost{append(costs[s].rates, rate), append(costs[s].micros, micros)}
			}
		}
	}
	return costs, nil
}

// costRound returns the jobs per second, and the processor time of all servers for one job.
func costRound(ctx context.Context, c *testbed.Cluster) (rate, micros float64, err error) {
	if err := c.AwaitReady(ctx); err != nil {
		return 0, 0, err
	}
	used := func() (sum time.Duration) {
		for _, n := range c.Nodes {
			sum += machine.ProcessorTime(n.PID())
		}
		return sum
	}
	var jobs atomic.Int64
	began, usedBefore := time.Now(), used()
	err = onAllClients(c.Leader, func(client *redis.Client) (err error) {
		for err == nil && time.Since(began) < roundLength {
			err = errors.Join(
				client.LPush(ctx, plainQueue, plainJob(jobs.Add(1))).Err(),
				client.BRPop(ctx, time.Second, plainQueue).Err())
		}
		return err
	})
	done := float64(jobs.Load())
	return done / time.Since(began).Seconds(), float64((used() - usedBefore).Microseconds()) / done, err
}

func plainJob(n int64) string { return fmt.Sprintf("%0*d", jobBytes, n) }

// returns is what has become of the jobs that were being popped when their node was killed.
type returns struct {
	kills, lost, twice int
	delays             []time.Duration // for each job that has returned, since the kill
}

func measureReturns(ctx context.Context, o *options, dir string) (r returns, err error) {
	c, err := startPlain(ctx, o, redeliver, dir, o.port)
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
