package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/hibiken/asynq"
)

const asynqWorkers = 16

// asynqTrial measures a real queue library. Producers add jobs, and then workers do them all.
func asynqTrial(ctx context.Context, o options) trial {
	perProducer := max(1, int(40*o.round.Seconds()))
	return trial{
		name:  fmt.Sprintf("asynq, %d producers and workers", asynqWorkers),
		units: []string{"jobs added/s", "jobs done/s"},
		run: func(c contender) ([]float64, error) {
			name, jobs := uniqueName(), perProducer*asynqWorkers
			added, err := addAsynqJobs(ctx, c.addr, name, jobs)
			if err != nil {
				return nil, err
			}
			done, err := doAsynqJobs(ctx, c.addr, name, jobs)
			if err != nil {
				return nil, err
			}
			return []float64{added, done}, verifyAsynq(ctx, c.addr, name, jobs)
		},
	}
}

// addAsynqJobs adds jobs with the numbers 0 … jobs-1, and returns how many it added in a second.
func addAsynqJobs(ctx context.Context, addr, name string, jobs int) (float64, error) {
	client := asynq.NewClient(asynq.RedisClientOpt{Addr: addr, PoolSize: asynqWorkers})
	var added atomic.Int64
	s, err := runClients(asynqWorkers, func() (took []time.Duration, err error) {
		for range jobs / asynqWorkers {
			began := time.Now()
			task := asynq.NewTask(strconv.FormatInt(added.Add(1)-1, 10), []byte(job[:100]))
			if _, err := client.EnqueueContext(ctx, task, asynq.Queue(name)); err != nil {
				return nil, err
			}
			took = append(took, time.Since(began))
		}
		return took, nil
	})
	return s.opsPerSecond, errors.Join(err, client.Close())
}

// doAsynqJobs runs workers until each job has run once, and returns how many ran in a second.
func doAsynqJobs(ctx context.Context, addr, name string, jobs int) (float64, error) {
	server := asynq.NewServer(asynq.RedisClientOpt{Addr: addr, PoolSize: asynqWorkers + 4}, asynq.Config{
		Concurrency: asynqWorkers, Queues: map[string]int{name: 1}, LogLevel: asynq.ErrorLevel,
		TaskCheckInterval: 10 * time.Millisecond, // Shutdown waits for this pause
	})
	ran, begin := make(chan string, 2*jobs), time.Now()
	err := server.Start(asynq.HandlerFunc(func(_ context.Context, task *asynq.Task) error {
		ran <- task.Type()
		return nil
	}))
	if err != nil {
		return 0, err
	}
	defer server.Shutdown()
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for seen := make(map[string]bool); len(seen) < jobs; {
		select {
		case id := <-ran:
			if seen[id] {
				return 0, fmt.Errorf("job %s ran twice", id)
			}
			seen[id] = true
		case <-ctx.Done():
			return 0, fmt.Errorf("only %d of %d jobs ran: %w", len(seen), jobs, ctx.Err())
		}
	}
	return float64(jobs) / time.Since(begin).Seconds(), nil
}

// verifyAsynq checks that the server has counted each job as done.
func verifyAsynq(ctx context.Context, addr, name string, jobs int) error {
	c, err := dial(ctx, addr)
	if err != nil {
		return err
	}
	defer c.close()
	if err := expect(strconv.Itoa(jobs))(c.do("GET", "asynq:{"+name+"}:processed")); err != nil {
		return fmt.Errorf("count the finished jobs: %w", err)
	}
	return nil
}
