package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sync/errgroup"

	"github.com/raftcask/raftcask/bench/internal/machine"
	"github.com/raftcask/raftcask/bench/internal/testbed"
)

// The part cost must show a difference of a few percent on a machine that has other work. So it
// counts the processor time of the servers, and compares only short rounds that follow each other.
// Two clusters of the same program differ a little too, so it replaces the clusters several times.
const (
	roundLength = 250 * time.Millisecond
	generations = 4
)

// workload is a unit of work whose cost is measured.
type workload struct {
	title   string
	systems []system
	target  float64 // The processor time may be this many times that of the earlier release; 0 sets no target.
	do      func(ctx context.Context, client *redis.Client, n int64) error
}

var workloads = [...]workload{
	{"a job of Sidekiq: push and pop", []system{raftcask, before, sentinel}, 1.25, pushAndPop},
	{"an element of another list: push and pop", []system{raftcask, before}, 1.25, passThroughList},
	{"a member of a sorted set: add and pop", []system{raftcask, before}, 1.25, passThroughSortedSet},
	{"a scheduled job of Sidekiq: add, poll, push and pop", []system{raftcask, before}, 0, scheduleAndPop},
	{"a job of RQ 2: enqueue, move, begin and finish", []system{raftcask, before}, 0, passThroughRQ},
	{"another move: push, move and remove", []system{raftcask, before}, 1, pushAndMove},
	{"another script: a rate limiter on a sorted set", []system{raftcask, before}, 1, limitRate},
	{"another script: one read", []system{raftcask, before}, 1, readInScript},
	{"SET", []system{raftcask, before}, 1, setKey},
	{"GET", []system{raftcask, before}, 1, getKey},
}

var (
	// pollScript does what the poller of Sidekiq does.
	pollScript = redis.NewScript(`local key, now = KEYS[1], ARGV[1]
local jobs = redis.call("zrangebyscore", key, "-inf", now, "limit", 0, 1)
if jobs[1] then
  redis.call("zrem", key, jobs[1])
  return jobs[1]
end
`)
	limitScript = redis.NewScript(`redis.call("zremrangebyscore", KEYS[1], "-inf", ARGV[1] - 100)
redis.call("zadd", KEYS[1], ARGV[1], ARGV[1])
return redis.call("zcard", KEYS[1])`)
	readScript = redis.NewScript(`return redis.call("exists", KEYS[1])`)
)

func pushAndPop(ctx context.Context, client *redis.Client, n int64) error {
	return passThroughQueue(ctx, client, plainJob(n))
}

func passThroughList(ctx context.Context, client *redis.Client, n int64) error {
	if err := client.LPush(ctx, "mail", plainJob(n)).Err(); err != nil {
		return err
	}
	return client.BRPop(ctx, stepTimeout, "mail").Err()
}

func passThroughSortedSet(ctx context.Context, client *redis.Client, n int64) error {
	if err := client.ZAdd(ctx, "mail:sorted", redis.Z{Score: float64(n), Member: plainJob(n)}).Err(); err != nil {
		return err
	}
	return client.BZPopMin(ctx, stepTimeout, "mail:sorted").Err()
}

func scheduleAndPop(ctx context.Context, client *redis.Client, n int64) error {
	if err := client.ZAdd(ctx, "schedule", redis.Z{Score: 1, Member: plainJob(n)}).Err(); err != nil {
		return err
	}
	job, err := pollScript.Run(ctx, client, []string{"schedule"}, time.Now().Unix()).Text()
	if err != nil {
		return err
	}
	return passThroughQueue(ctx, client, job)
}

func passThroughQueue(ctx context.Context, client *redis.Client, job string) error {
	if err := client.LPush(ctx, plainQueue, job).Err(); err != nil {
		return err
	}
	return client.BRPop(ctx, stepTimeout, plainQueue).Err()
}

// passThroughRQ has four of the ten or so writes that RQ 2 makes for a job, so the move weighs more
// than with the real library.
func passThroughRQ(ctx context.Context, client *redis.Client, n int64) error {
	const queue, intermediate, started = "rq:queue:default", "rq:queue:default:intermediate", "rq:wip:default"
	_, err := client.TxPipelined(ctx, func(tx redis.Pipeliner) error {
		tx.HSet(ctx, fmt.Sprint("rq:job:", n), "status", "queued", "data", plainJob(n))
		return tx.RPush(ctx, queue, n).Err()
	})
	if err != nil {
		return err
	}
	id, err := client.BLMove(ctx, queue, intermediate, "LEFT", "RIGHT", stepTimeout).Result()
	if err != nil {
		return err
	}
	_, err = client.TxPipelined(ctx, func(tx redis.Pipeliner) error {
		tx.ZAdd(ctx, started, redis.Z{Score: 1, Member: id})
		tx.HSet(ctx, "rq:job:"+id, "status", "started")
		return tx.LRem(ctx, intermediate, 1, id).Err()
	})
	if err != nil {
		return err
	}
	_, err = client.TxPipelined(ctx, func(tx redis.Pipeliner) error {
		tx.ZRem(ctx, started, id)
		return tx.Del(ctx, "rq:job:"+id).Err()
	})
	return err
}

func pushAndMove(ctx context.Context, client *redis.Client, n int64) error {
	const working = plainQueue + ":working"
	if err := client.LPush(ctx, plainQueue, plainJob(n)).Err(); err != nil {
		return err
	}
	job, err := client.BLMove(ctx, plainQueue, working, "RIGHT", "LEFT", stepTimeout).Result()
	if err != nil {
		return err
	}
	return client.LRem(ctx, working, 1, job).Err()
}

func limitRate(ctx context.Context, client *redis.Client, n int64) error {
	return limitScript.Run(ctx, client, []string{"limit"}, n).Err()
}

func readInScript(ctx context.Context, client *redis.Client, _ int64) error {
	return readScript.Run(ctx, client, []string{"limit"}).Err()
}

func keyOf(n int64) string { return fmt.Sprint("key:", n%100) }

func setKey(ctx context.Context, client *redis.Client, n int64) error {
	return client.Set(ctx, keyOf(n), plainJob(n), 0).Err()
}

// getKey reads the keys that setKey has written.
func getKey(ctx context.Context, client *redis.Client, n int64) error {
	if err := client.Get(ctx, keyOf(n)).Err(); !errors.Is(err, redis.Nil) {
		return err
	}
	return nil
}

// cost has one value for each round of a workload on a system.
type cost struct{ rates, micros []float64 }

type costKey struct {
	workload string
	system   system
}

type costs map[costKey]cost

func measureCosts(ctx context.Context, o *options, dir string) (costs, error) {
	all := costs{}
	for i := range generations {
		if err := all.addGeneration(ctx, o, filepath.Join(dir, fmt.Sprint(i))); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// addGeneration runs all workloads on new clusters.
func (all costs) addGeneration(ctx context.Context, o *options, dir string) error {
	meters := map[system]*meter{}
	defer func() {
		for _, m := range meters {
			m.close()
		}
	}()
	for i, s := range workloads[0].systems {
		c, err := startPlain(ctx, o, s, dir, o.port+i*testbed.Ports)
		if err != nil {
			return err
		}
		meters[s] = newMeter(c)
	}
	for _, w := range workloads {
		order := slices.Clone(w.systems)
		for round := range o.rounds + 1 {
			slices.Reverse(order) // so that no system always follows the same other one
			for _, s := range order {
				rate, micros, err := meters[s].round(ctx, w)
				if err != nil {
					return fmt.Errorf("%s, %s: %w", s.name, w.title, err)
				}
				if round > 0 { // the first one connects, and warms up
					key := costKey{w.title, s}
					all[key] = cost{append(all[key].rates, rate), append(all[key].micros, micros)}
				}
			}
		}
	}
	for _, m := range meters {
		if err := m.checkLeader(ctx); err != nil {
			return err
		}
	}
	return nil
}

// meter is a cluster with clients of its leader. They stay connected, so no round pays for a
// handshake.
type meter struct {
	cluster *testbed.Cluster
	clients [plainClients]*redis.Client
	units   atomic.Int64
}

func newMeter(c *testbed.Cluster) *meter {
	m := &meter{cluster: c}
	for i := range m.clients {
		m.clients[i] = dialPlain(c.Leader)
	}
	return m
}

func (m *meter) close() {
	for _, client := range m.clients {
		_ = client.Close() // all replies were read
	}
	m.cluster.Close()
}

// round returns the units of work per second, and the processor time of all servers for one unit.
func (m *meter) round(ctx context.Context, w workload) (rate, micros float64, err error) {
	unitsBefore := m.units.Load()
	usedBefore := m.processorTime()
	began := time.Now()
	var all errgroup.Group
	for _, client := range m.clients {
		all.Go(func() error {
			for {
				err := w.do(ctx, client, m.units.Add(1))
				if err != nil || time.Since(began) > roundLength {
					return err
				}
			}
		})
	}
	err = all.Wait()
	used := m.processorTime() - usedBefore
	done := float64(m.units.Load() - unitsBefore)
	return done / time.Since(began).Seconds(), float64(used.Microseconds()) / done, err
}

func (m *meter) processorTime() (sum time.Duration) {
	for _, n := range m.cluster.Nodes {
		sum += machine.ProcessorTime(n.PID())
	}
	return sum
}

// checkLeader fails if the clients' node no longer leads, because forwarded commands cost more.
func (m *meter) checkLeader(ctx context.Context) error {
	first := m.cluster.Leader
	if err := m.cluster.AwaitReady(ctx); err != nil {
		return err
	}
	if m.cluster.Leader != first {
		return errors.New("the leader has changed; run the part again when the machine has less load")
	}
	return nil
}
