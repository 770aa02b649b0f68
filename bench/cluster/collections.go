package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/raftcask/raftcask/bench/internal/machine"
)

// collection is one type under load.
type collection struct {
	key, about string
	// grow adds the members from … to-1.
	grow func(ctx context.Context, addr string, from, to int) error
	// next returns a write that keeps the number of members at about n.
	next func(n int) []string
}

var job = strings.Repeat("j", 300)

func member(i int) string { return fmt.Sprintf("m:%010d", i) }

func anyNumber() string { return strconv.Itoa(rand.IntN(1e9)) }

func growBy(command, key string, item func(i int) []string) func(context.Context, string, int, int) error {
	return func(ctx context.Context, addr string, from, to int) error {
		return fill(ctx, addr, from, to, []string{command, key}, item)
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

func growStream(ctx context.Context, addr string, from, to int) error {
	c, err := dial(ctx, addr)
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
	heading(ctx, o, w, "Collections beside Redis", "collections")
	if err := besideValkey(ctx, o, collectionTrials(ctx, o), w); err != nil {
		return err
	}
	fmt.Fprintf(w, "- %s; one node, `appendfsync always`. One load generator drives both.\n\n", machine.Output(ctx, "redis-server", "--version"))
	return withCluster(ctx, o, func(ours *raftcaskServer, leader string) (err error) {
		redis, err := startRedis(ctx, filepath.Join(ours.dir, "..", "redis"), o.port+200)
		if err != nil {
			return err
		}
		err = besideRedis(ctx, o, leader, redis.addr, w)
		if err == nil {
			err = popDelay(ctx, leader, follower(ours.addrs, leader), w)
		}
		if err == nil {
			err = backlog(ctx, o, ours, leader, redis, w)
		}
		if err = errors.Join(err, redis.stop()); err != nil {
			return err
		}
		return growth(ctx, o, leader, w)
	})
}

func besideRedis(ctx context.Context, o options, ours, redis string, w io.Writer) error {
	members, value := o.large/100, strings.Repeat("x", valueBytes)
	set := func() []string { return []string{"SET", key(rand.IntN(members)), value} }
	fmt.Fprintf(w, "Requests a second at %d members. The last column divides by the same ratio of SET, measured in the same rounds.\n\n", members)
	fmt.Fprintf(w, "| | clients | raftcask | Redis | ratio | to SET's ratio |\n|---|---:|---:|---:|---:|---:|\n")
	for _, c := range collections {
		if err := errors.Join(c.grow(ctx, ours, 0, members), c.grow(ctx, redis, 0, members)); err != nil {
			return fmt.Errorf("%s: %w", c.key, err)
		}
		for _, clients := range []int{1, 64} {
			at := func(addr string, next func() []string) func() (float64, error) {
				return func() (float64, error) { return commandRate(ctx, addr, clients, o.round, next) }
			}
			next := func() []string { return c.next(members) }
			r, err := inTurn(o.rounds, at(ours, next), at(redis, next), at(ours, set), at(redis, set))
			if err != nil {
				return fmt.Errorf("%s: %w", c.key, err)
			}
			fmt.Fprintf(w, "| %s: %s | %d | %.0f | %.0f | %.2f | **%.2f** |\n", c.key, c.about, clients, r[0], r[1], r[0]/r[1], r[0]/r[1]/(r[2]/r[3]))
		}
	}
	return errors.Join(flush(ctx, ours), flush(ctx, redis))
}

func flush(ctx context.Context, addr string) error {
	c, err := dial(ctx, addr)
	if err != nil {
		return err
	}
	defer c.close()
	return expect("OK")(c.do("FLUSHALL"))
}

func popDelay(ctx context.Context, leader, follower string, w io.Writer) error {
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
func backlog(ctx context.Context, o options, ours *raftcaskServer, leader string, redis *server, w io.Writer) error {
	pid, err := ours.pid(leader)
	if err != nil {
		return err
	}
	var bytes []float64
	for _, s := range []struct {
		addr string
		pid  int
	}{{leader, pid}, {redis.addr, redis.PID()}} {
		if err := collections[0].grow(ctx, s.addr, 0, o.large); err != nil {
			return err
		}
		n, err := anonymousBytes(s.pid)
		if err = errors.Join(err, flush(ctx, s.addr)); err != nil {
			return err
		}
		bytes = append(bytes, n)
	}
	fmt.Fprintf(w, "\nA list of %d jobs of 300 bytes: the leader has %.0f MB of memory (`RssAnon`), Redis %.0f MB; the ratio is %.2f.\n",
		o.large, bytes[0]/1e6, bytes[1]/1e6, bytes[0]/bytes[1])
	return nil
}

// growth compares the rates at two sizes. It divides each by that of SET in the same rounds,
// because minutes pass in between.
func growth(ctx context.Context, o options, leader string, w io.Writer) error {
	small := o.large / 10
	fmt.Fprintf(w, "\nRequests a second with 64 clients, by size. The last column divides each by the rate of SET in the same rounds first.\n\n")
	fmt.Fprintf(w, "| | %d members | %d members | ratio | corrected |\n|---|---:|---:|---:|---:|\n", small, o.large)
	for _, c := range collections {
		var rates [][]float64
		for _, size := range [][2]int{{0, small}, {small, o.large}} {
			if err := c.grow(ctx, leader, size[0], size[1]); err != nil {
				return fmt.Errorf("%s: %w", c.key, err)
			}
			r, err := inTurn(o.rounds, func() (float64, error) {
				return commandRate(ctx, leader, 64, o.round, func() []string { return c.next(size[1]) })
			}, func() (float64, error) {
				return commandRate(ctx, leader, 64, o.round, func() []string { return []string{"SET", key(rand.IntN(1000)), job} })
			})
			if err != nil {
				return fmt.Errorf("%s: %w", c.key, err)
			}
			rates = append(rates, r)
		}
		ratio := rates[1][0] / rates[0][0]
		fmt.Fprintf(w, "| %s | %.0f | %.0f | %.2f | %.2f |\n", c.key, rates[0][0], rates[1][0], ratio, ratio*rates[0][1]/rates[1][1])
		if err := flush(ctx, leader); err != nil {
			return err
		}
	}
	return nil
}
