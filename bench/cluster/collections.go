package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"

	"github.com/raftcask/raftcask/bench/internal/machine"
	"github.com/raftcask/raftcask/bench/internal/rounds"
	"github.com/raftcask/raftcask/bench/internal/testbed"
)

// collection is one type under load.
type collection struct {
	key, about string
	// grow adds the members from … to-1.
	grow func(ctx context.Context, server testbed.Endpoint, from, to int) error
	// next returns a write that keeps the number of members at about n.
	next func(n int) []string
}

var job = strings.Repeat("j", 300)

func member(i int) string { return fmt.Sprintf("m:%010d", i) }

func anyNumber() string { return strconv.Itoa(rand.IntN(1e9)) }

func growBy(command, key string, item func(i int) []string) func(context.Context, testbed.Endpoint, int, int) error {
	return func(ctx context.Context, server testbed.Endpoint, from, to int) error {
		return fill(ctx, server, from, to, []string{command, key}, item)
	}
}

func either(a, b []string) []string { return [][]string{a, b}[rand.IntN(2)] }

var collections = []collection{
	{"list", "LPUSH and RPOP, 300 bytes", growBy("LPUSH", "list", func(int) []string { return []string{job} }),
		func(int) []string { return either([]string{"LPUSH", "list", job}, []string{"RPOP", "list"}) }},
	{"stream", "XADD with MAXLEN ~, 60 bytes", growStream,
		func(n int) []string {
			return []string{"XADD", "stream", "MAXLEN", "~", strconv.Itoa(n), "*", "job", job[:60]}
		}},
	{"hash", "HSET of a random field, 32 bytes", growBy("HSET", "hash", func(i int) []string { return []string{member(i), job[:32]} }),
		func(n int) []string { return []string{"HSET", "hash", member(rand.IntN(n)), (anyNumber() + job)[:32]} }},
	{"set", "SADD and SPOP", growBy("SADD", "set", func(i int) []string { return []string{member(i)} }),
		func(int) []string {
			return either([]string{"SADD", "set", "new:" + anyNumber()}, []string{"SPOP", "set"})
		}},
	{"zset", "ZADD of a random member and score", growBy("ZADD", "zset", func(i int) []string { return []string{strconv.Itoa(i), member(i)} }),
		func(n int) []string {
			return []string{"ZADD", "zset", strconv.Itoa(rand.IntN(n)), member(rand.IntN(n))}
		}},
}

func growStream(ctx context.Context, server testbed.Endpoint, from, to int) error {
	c, err := dial(ctx, server)
	if err != nil {
		return err
	}
	defer c.close()
	for ; from < to && err == nil; from += 1000 {
		for range 1000 {
			err = errors.Join(err, c.send("XADD", "stream", "*", "job", job[:60]))
		}
		for i := 0; i < 1000 && err == nil; i++ {
			_, err = c.leaves()
		}
	}
	return err
}

// measureCollections measures the five types beside one Redis that syncs every write.
func measureCollections(ctx context.Context, o options, w io.Writer) error {
	heading(ctx, o, w, "Collections beside Redis")
	if err := besideValkey(ctx, o, false, collectionTrials(ctx, o), w); err != nil {
		return err
	}
	fmt.Fprintf(w, "- %s; one node, `appendfsync always`. One load generator drives both.\n\n", redisVersion(ctx))
	return withRedis(ctx, o, func(ours *testbed.Cluster, redis *testbed.Node) error {
		// Memory comes first, while the servers have held no other data.
		if err := backlog(ctx, o, ours.Leader, redis, w); err != nil {
			return err
		}
		if err := popDelay(ctx, ours.Leader.Endpoint(), ours.Followers()[0].Endpoint(), w); err != nil {
			return err
		}
		fmt.Fprint(w, "\n| requests a second, 64 clients | members | raftcask | Redis | × Redis |\n|---|---:|---:|---:|---:|\n")
		for _, c := range collections {
			if err := c.compare(ctx, o, ours.Leader.Endpoint(), redis.Endpoint(), w); err != nil {
				return fmt.Errorf("%s: %w", c.key, err)
			}
		}
		return nil
	})
}

// compare writes a row for a small collection, and one for a large collection.
func (c collection) compare(ctx context.Context, o options, ours, redis testbed.Endpoint, w io.Writer) error {
	loaded := 0
	for _, members := range []int{o.large / 100, o.large} {
		if err := errors.Join(c.grow(ctx, ours, loaded, members), c.grow(ctx, redis, loaded, members)); err != nil {
			return err
		}
		loaded = members
		next := func() []string { return c.next(members) }
		servers := []testbed.Endpoint{ours, redis}
		r, err := rounds.Take(o.plan(false), len(servers), func(i int, length time.Duration) (float64, error) {
			return commandRate(ctx, servers[i], 64, length, next)
		})
		if err != nil {
			return err
		}
		fmt.Fprintf(w, "| %s: %s | %d | %s |\n", c.key, c.about, members, strings.Join(cells([]rounds.Figures{r[0], r[1]}, []ratio{{to: 1}}), " | "))
	}
	return errors.Join(flush(ctx, ours), flush(ctx, redis))
}

func flush(ctx context.Context, server testbed.Endpoint) error {
	c, err := dial(ctx, server)
	if err != nil {
		return err
	}
	defer c.close()
	return expect("OK")(c.do("FLUSHALL"))
}

func popDelay(ctx context.Context, leader, follower testbed.Endpoint, w io.Writer) error {
	producer, err := dial(ctx, leader)
	if err != nil {
		return err
	}
	defer producer.close()
	worker, err := dial(ctx, follower)
	if err != nil {
		return err
	}
	defer worker.close()
	ms, err := delay(
		func() error { _, err := producer.ask("LPUSH", "jobs", job); return err },
		func() error { _, err := worker.ask("BRPOP", "jobs", "0"); return err })
	fmt.Fprintf(w, "\nFrom the OK of an LPUSH to the answer of a BRPOP on a follower: %.2f ms, the median of 200.\n", ms)
	return err
}

// backlog compares the memory for a long list.
func backlog(ctx context.Context, o options, leader, redis *testbed.Node, w io.Writer) error {
	var bytes []float64
	for _, n := range []*testbed.Node{leader, redis} {
		if err := collections[0].grow(ctx, n.Endpoint(), 0, o.large); err != nil {
			return err
		}
		bytes = append(bytes, float64(machine.MemoryBytes(n.PID())))
		if err := flush(ctx, n.Endpoint()); err != nil {
			return err
		}
	}
	fmt.Fprintf(w, "A list of %d jobs of 300 bytes: the leader has %.0f MB of memory (`RssAnon`), Redis %.0f MB; the ratio is %.2f.\n",
		o.large, bytes[0]/1e6, bytes[1]/1e6, bytes[0]/bytes[1])
	return nil
}
