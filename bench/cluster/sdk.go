package main

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/raftcask/raftcask/bench/internal/machine"
	"github.com/raftcask/raftcask/client"
)

// library is a Go client that is measured. Each has a connection pool of its own.
type library struct {
	name string
	get  func(ctx context.Context, key string) error
	set  func(ctx context.Context, key string, value []byte) error
}

// compareLibraries measures how many calls a second the Go SDK and go-redis make. Both run in this
// process and use the leader. Each goroutine makes one call after another.
func compareLibraries(ctx context.Context, o options, stdout io.Writer) error {
	about := machine.Describe(ctx, o.dir)
	fmt.Fprintf(stdout, "# The Go SDK beside go-redis\n\n- Command: `cluster -sdk -rounds %d -seconds %v`; requests go to the leader.\n", o.rounds, o.round.Seconds())
	fmt.Fprintf(stdout, "- Both libraries run in the benchmark's process. The three nodes share %d cores with it.\n", runtime.NumCPU())
	fmt.Fprintf(stdout, "- raftcask: commit %s. Machine: %s, %s, %s; load average before: %s.\n\n", about.Commit, about.CPU, about.Kernel, about.Disk, about.Load)
	return withCluster(ctx, o, func(raftcask *raftcaskServer, leader string) error {
		if err := load(ctx, leader); err != nil {
			return err
		}
		if err := compareAt(ctx, o, leader, stdout); err != nil {
			return err
		}
		after, err := raftcask.leader(ctx)
		if err == nil && after != leader {
			err = fmt.Errorf("the leader moved from %s to %s during the run: run it again", leader, after)
		}
		return err
	})
}

func compareAt(ctx context.Context, o options, leader string, stdout io.Writer) error {
	sdk, err := client.New(client.Options{Addrs: []string{leader}})
	if err != nil {
		return err
	}
	defer func() { _ = sdk.Close() }() // never fails
	libraries := []library{{
		name: "SDK",
		get:  func(ctx context.Context, key string) error { _, err := sdk.Get(ctx, key); return err },
		set:  func(ctx context.Context, key string, value []byte) error { return sdk.Set(ctx, key, value) },
	}}
	small, large := redis.NewClient(&redis.Options{Addr: leader}), redis.NewClient(&redis.Options{Addr: leader, PoolSize: 256, MinIdleConns: 256})
	defer func() { _, _ = small.Close(), large.Close() }() // all calls have returned
	for _, rdb := range []*redis.Client{small, large} {
		name := fmt.Sprintf("go-redis, its own pool of %d", rdb.Options().PoolSize)
		libraries = append(libraries, library{
			name: name,
			get:  func(ctx context.Context, key string) error { return rdb.Get(ctx, key).Err() },
			set: func(ctx context.Context, key string, value []byte) error {
				return rdb.Set(ctx, key, value, 0).Err()
			},
		})
	}

	fmt.Fprintf(stdout, "calls a second, median of %d interleaved rounds of %v, values of %d bytes\n\n",
		o.rounds, o.round, valueBytes)
	fmt.Fprintf(stdout, "| command, goroutines | %s | SDK / the faster other |\n|---|%s\n",
		names(libraries), strings.Repeat("---|", len(libraries)+1))
	for _, command := range []string{"GET", "SET"} {
		for _, goroutines := range []int{1, 16, 256} {
			if err := compareOnce(ctx, o, command, goroutines, libraries, stdout); err != nil {
				return err
			}
		}
	}
	return nil
}

func names(libraries []library) string {
	var list []string
	for _, l := range libraries {
		list = append(list, l.name)
	}
	return strings.Join(list, " | ")
}

// compareOnce measures one row of the table.
func compareOnce(
	ctx context.Context, o options, command string, goroutines int, libraries []library, stdout io.Writer,
) error {
	rates := make([][]float64, len(libraries))
	for round := range o.rounds {
		for i := range libraries {
			i = (i + round) % len(libraries) // each round begins with another library
			rate, err := drive(ctx, libraries[i], command, goroutines, o.round)
			if err != nil {
				return fmt.Errorf("%s, %s: %w", libraries[i].name, command, err)
			}
			rates[i] = append(rates[i], rate)
		}
	}
	fmt.Fprintf(stdout, "| %s, %d |", command, goroutines)
	best := 0.0
	for i := range rates {
		slices.Sort(rates[i])
		median := rates[i][len(rates[i])/2]
		fmt.Fprintf(stdout, " %.0f |", median)
		if i > 0 {
			best = max(best, median)
		}
	}
	fmt.Fprintf(stdout, " %.2f |\n", rates[0][len(rates[0])/2]/best)
	return nil
}

// drive returns how many calls a second a library makes.
func drive(ctx context.Context, l library, command string, goroutines int, d time.Duration) (float64, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	value := []byte(strings.Repeat("x", valueBytes))
	var calls atomic.Int64
	var callers sync.WaitGroup
	begin := time.Now()
	for range goroutines {
		callers.Go(func() {
			for n := int64(0); ; n++ {
				if time.Since(begin) >= d || ctx.Err() != nil {
					calls.Add(n)
					return
				}
				var err error
				if k := key(rand.IntN(keyCount)); command == "GET" {
					err = l.get(ctx, k)
				} else {
					err = l.set(ctx, k, value)
				}
				if err != nil {
					cancel(err)
				}
			}
		})
	}
	callers.Wait()
	return float64(calls.Load()) / time.Since(begin).Seconds(), context.Cause(ctx)
}
