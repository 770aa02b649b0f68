package main

// This file measures how long a job takes to reach one of many idle workers.

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/raftcask/raftcask/bench/internal/testbed"
)

const (
	idleWorkers   = 32
	producers     = 16
	jobsPerSecond = 100
	// idleRounds lengthens a round, which would otherwise have too few jobs for a steady median.
	idleRounds = 3
	// stopJob ends the worker that pops it.
	stopJob = "stop"
)

func aboutIdleWorkers(o options) string {
	return fmt.Sprintf("- %d idle workers wait in `BRPOP` at the leader. "+
		"Jobs arrive at random for %v, %d a second. The time counts from sending `LPUSH` until a worker has the job. "+
		"Commits are its median, divided by that of a lone SET every %v in the same round.\n",
		idleWorkers, idleRounds*o.round, jobsPerSecond, smallSetInterval)
}

func idleTrial(ctx context.Context) trial {
	run := func(c contender, length time.Duration) ([]float64, error) {
		lone, err := smallSetsBeside(ctx, c.server, func() error {
			time.Sleep(length)
			return nil
		})
		if err != nil {
			return nil, err
		}
		jobs, err := newIdleQueue().measure(ctx, c.server, idleRounds*length)
		return []float64{jobs.p50Ms, jobs.p99Ms, lone.p50Ms, jobs.p50Ms / lone.p50Ms}, err
	}
	return trial{name: "from a push to an idle worker", units: []string{"median ms", "p99 ms", "lone SET, median ms", "commits"}, run: run}
}

// idleQueue is a list whose jobs begin with the time of their push, in ns since began.
type idleQueue struct {
	key            string
	began          time.Time
	pushed, popped atomic.Int64
}

func newIdleQueue() *idleQueue { return &idleQueue{key: queuePrefix + uniqueName(), began: time.Now()} }

// measure returns the times from push to pop. It fails unless there are as many pops as pushes.
func (q *idleQueue) measure(ctx context.Context, server testbed.Endpoint, d time.Duration) (s sample, err error) {
	var working errgroup.Group
	err = withConns(ctx, server, idleWorkers, func(workers <-chan *conn) error {
		working.Go(func() (err error) {
			s, err = runClients(idleWorkers, func() ([]time.Duration, error) { return q.work(<-workers) })
			return err
		})
		if err := q.produce(ctx, server, d); err != nil {
			return err
		}
		return working.Wait()
	})
	_ = working.Wait() // after an error of produce, the closed connections have ended the workers
	if err == nil && q.popped.Load() != q.pushed.Load() {
		err = fmt.Errorf("the workers got %d of %d jobs", q.popped.Load(), q.pushed.Load())
	}
	return s, err
}

func (q *idleQueue) work(c *conn) (took []time.Duration, err error) {
	for {
		reply, err := c.ask("BRPOP", q.key, "0")
		if err != nil {
			return nil, err
		}
		if len(reply) != 2 {
			return nil, errors.New("BRPOP has ended without a job")
		}
		if reply[1] == stopJob {
			return took, nil
		}
		stamp, _, _ := strings.Cut(reply[1], " ")
		pushedAt, err := strconv.ParseInt(stamp, 10, 64)
		if err != nil {
			return nil, err
		}
		took = append(took, time.Since(q.began)-time.Duration(pushedAt))
		q.popped.Add(1)
	}
}

// produce pushes jobs for a time, and then a stopJob for each worker.
func (q *idleQueue) produce(ctx context.Context, server testbed.Endpoint, d time.Duration) error {
	err := withConns(ctx, server, producers, func(conns <-chan *conn) error {
		time.Sleep(100 * time.Millisecond) // all workers are waiting by then
		_, err := atRate(conns, jobsPerSecond, d, func(c *conn) error {
			q.pushed.Add(1)
			_, err := c.do("LPUSH", q.key, fmt.Sprintf("%d %s", time.Since(q.began), job))
			return err
		})
		return err
	})
	if err != nil {
		return err
	}
	return fill(ctx, server, 0, idleWorkers, []string{"LPUSH", q.key}, func(int) []string { return []string{stopJob} })
}
