package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

const (
	ringClusters = 3
	ringClients  = 120 // for each cluster
)

// Nine nodes with this share leave more than a core to go-redis. See shareLimit.
var ringLimit = []string{"--cpu-period", "10000", "--cpu-quota", "1000"}

// byClusters measures how writes grow with separate clusters, among which go-redis's Ring deals
// the keys.
func byClusters(ctx context.Context, o options, image string, w io.Writer) error {
	sets := workload{command: "set", clients: ringClients, pipeline: 1, keys: 3072, valueBytes: valueBytes}
	crowd := sets
	crowd.clients *= ringClusters
	return inClusters(ctx, o, boxes{image: image, limits: ringLimit}, nil, func(leaders []string) (err error) {
		one, all := newRing(leaders[:1]), newRing(leaders)
		defer func() { err = errors.Join(err, one.Close(), all.Close()) }()
		if err := setAll(ctx, all.connect, "", sets); err != nil {
			return err
		}
		shares, err := keysOf(ctx, leaders)
		if err == nil {
			err = setAll(ctx, one.connect, "", sets)
		}
		if err != nil {
			return err
		}
		o.round *= 3 // the shares are small
		var cores float64
		r, err := inTurn(o.rounds, rateAt(ctx, o, one.connect, sets, ""), rateAt(ctx, o, one.connect, crowd, ""),
			withCores(&cores, rateAt(ctx, o, all.connect, crowd, "")))
		if err != nil {
			return err
		}
		fmt.Fprintf(w, "\n## Growth with clusters\n\nSeparate clusters of three nodes, with 10 %% of a core for each node. go-redis's Ring hashes the keys, and sends each SET to a leader. "+
			"Of %d keys, the clusters got %s. Rounds take %v. The load generator took at most %.2f cores; the result counts only if it could have had more.\n\n", sets.keys, strings.Join(shares, ", "), o.round, cores)
		fmt.Fprintf(w, "| clusters | clients | SETs a second |\n|---:|---:|---:|\n| 1 | %d | %.0f |\n| 1 | %d | %.0f |\n| %d | %d | %.0f |\n\n",
			sets.clients, r[0], crowd.clients, r[1], ringClusters, crowd.clients, r[2])
		fmt.Fprintf(w, "With %d clients each, %d clusters write **%.2f** times as much as one (target 2.5 or more). With %d clients in all, they write **%.2f** times as much.\n",
			sets.clients, ringClusters, r[2]/r[0], crowd.clients, r[2]/r[1])
		return nil
	})
}

// inClusters starts clusters until there are ringClusters, and calls work with their leaders.
func inClusters(ctx context.Context, o options, b boxes, leaders []string, work func(leaders []string) error) error {
	if len(leaders) == ringClusters {
		return work(leaders)
	}
	return inBoxes(ctx, o, b, "raftcask", 3, workload{}, func(_ connector, _ []string, leader string) error {
		o.port += 10
		return inClusters(ctx, o, b, append(leaders, leader), work)
	})
}

// keysOf returns the number of keys at each address.
func keysOf(ctx context.Context, addrs []string) (counts []string, err error) {
	for _, addr := range addrs {
		c, err := dial(ctx, addr)
		if err != nil {
			return nil, err
		}
		count, err := c.do("DBSIZE")
		if c.close(); err != nil {
			return nil, err
		}
		counts = append(counts, count)
	}
	return counts, nil
}

// withCores raises *most to the number of cores that this process uses during a measurement.
func withCores(most *float64, measure func() (float64, error)) func() (float64, error) {
	return func() (float64, error) {
		began := time.Now()
		before, errBefore := processorTime(os.Getpid())
		figure, err := measure()
		after, errAfter := processorTime(os.Getpid())
		*most = max(*most, (after-before).Seconds()/time.Since(began).Seconds())
		return figure, errors.Join(err, errBefore, errAfter)
	}
}

// ring is shared by all clients, as in a program.
type ring struct{ *redis.Ring }

func newRing(addrs []string) ring {
	named := map[string]string{}
	for i, addr := range addrs {
		named[fmt.Sprint("cluster", i+1)] = addr
	}
	return ring{redis.NewRing(&redis.RingOptions{
		Addrs: named, PoolSize: ringClusters * ringClients, ReadTimeout: time.Minute, MaxRetries: -1,
		// By default, a Ring gives the keys of a cluster that does not answer to the others.
		HeartbeatFn: func(context.Context, *redis.Client) bool { return true },
	})}
}

// connect is a connector. It needs no address.
func (r ring) connect(ctx context.Context, _, value string) (driver, error) {
	return ringDriver{ctx, r.Ring, value}, nil
}

type ringDriver struct {
	ctx   context.Context
	ring  *redis.Ring
	value string
}

func (d ringDriver) request(command string, keys []int) (err error) {
	for i := 0; i < len(keys) && err == nil; i++ {
		if command == "get" {
			err = expect(d.value)(d.ring.Get(d.ctx, key(keys[i])).Result())
		} else {
			err = expect("OK")(d.ring.Set(d.ctx, key(keys[i]), d.value, 0).Result())
		}
	}
	return err
}

func (ringDriver) Close() error { return nil }
