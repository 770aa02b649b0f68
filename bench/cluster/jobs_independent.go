package main

import (
	"context"
	"math"
	"math/rand/v2"
	"time"

	"golang.org/x/sys/unix"

	"github.com/raftcask/raftcask/bench/internal/testbed"
)

// Clients that write again as soon as they have an answer fall into step with the server's batches.
// That flatters a server that waits to fill a batch. Independent requests show what the wait costs.

// independentClients is the number of connections, and so of requests that can be under way.
const independentClients = 256

// requests prepares a server, passes a function that makes one request to work, and then checks
// the server.
type requests func(ctx context.Context, server testbed.Endpoint, work func(request func(*conn) error) error) error

func withSets(_ context.Context, _ testbed.Endpoint, work func(request func(*conn) error) error) error {
	return work(func(c *conn) error { return expect("OK")(c.do("SET", key(rand.IntN(keyCount)), job[:valueBytes])) })
}

func independentTrials(ctx context.Context, o options) []trial {
	return []trial{independentTrial(ctx, o, "independent SETs", withSets), independentTrial(ctx, o, "independent jobs", withQueue)}
}

// independentTrial measures latencies at half the rate that the slowest contender can reach.
func independentTrial(ctx context.Context, o options, name string, with requests) trial {
	perSecond := math.Inf(1)
	prepare := func(all []contender) (err error) {
		for i := 0; i < len(all) && err == nil; i++ {
			err = with(ctx, all[i].server, func(request func(*conn) error) error {
				most, err := all[i].saturate(ctx, 64, o.round/2, request)
				perSecond = min(perSecond, most.opsPerSecond/2)
				return err
			})
		}
		return err
	}
	run := func(c contender, length time.Duration) ([]float64, error) {
		var s sample
		err := with(ctx, c.server, func(request func(*conn) error) error {
			return withConns(ctx, c.server, independentClients, func(conns <-chan *conn) (err error) {
				s, err = atRate(conns, perSecond, length, request)
				return err
			})
		})
		return []float64{s.opsPerSecond, s.p50Ms, s.p99Ms}, err
	}
	return trial{name: name, units: []string{"requests/s", "median ms", "p99 ms"}, prepare: prepare, run: run}
}

// atRate makes requests at random moments, perSecond on average. A latency counts from the planned
// moment, so it includes the wait for a free connection.
func atRate(conns <-chan *conn, perSecond float64, d time.Duration, request func(*conn) error) (sample, error) {
	arrivals := make(chan time.Time, max(1, int(perSecond*d.Seconds())))
	go arrive(arrivals, perSecond)
	return runClients(len(conns), func() (took []time.Duration, err error) {
		c := <-conns
		for planned := range arrivals {
			if err := request(c); err != nil {
				return nil, err
			}
			took = append(took, time.Since(planned))
		}
		return took, nil
	})
}

// arrive sends as many moments of a Poisson process as the channel holds, each when it has come.
// Then it closes the channel.
func arrive(arrivals chan<- time.Time, perSecond float64) {
	defer close(arrivals)
	next := time.Now()
	for range cap(arrivals) {
		next = next.Add(time.Duration(rand.ExpFloat64() / perSecond * float64(time.Second)))
		for wait := time.Until(next); wait > 0; wait = time.Until(next) {
			pause := unix.NsecToTimespec(wait.Nanoseconds())
			_ = unix.Nanosleep(&pause, nil) // time.Sleep can take a millisecond longer
		}
		arrivals <- next
	}
}
