package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync/atomic"
)

// measureCosts compares two builds. The reads of the sorted set follow its ZADD, which fills the
// write buffer.
func measureCosts(ctx context.Context, o options, w io.Writer) error {
	if o.before == "" {
		return errors.New("-costs needs -before")
	}
	heading(ctx, o, w, "Costs of single commands beside an earlier build", "costs")
	return inDirectory(o, func(dir string) error {
		list := []system{raftcaskSystem(ctx, "raftcask", o.raftcask, dir, o.port), raftcaskSystem(ctx, "before", o.before, dir, o.port+10)}
		describeSystems(w, list)
		fmt.Fprintln(w)
		beginTable(w, list)
		return runTrials(ctx, o, list, costTrials(ctx, o), "", w)
	})
}

func costTrials(ctx context.Context, o options) []trial {
	members := o.large / 100
	list, zset := collections[0], collections[slices.IndexFunc(collections, func(c collection) bool { return c.key == "zset" })]
	rescore := func() []string { return zset.next(members) }
	var due atomic.Int64
	trials := []trial{
		commandTrial(ctx, o, "GET", 1, func() []string { return []string{"GET", key(0)} }),
		commandTrial(ctx, o, "GET", 64, func() []string { return []string{"GET", key(0)} }),
		commandTrial(ctx, o, "SET", 64, func() []string { return []string{"SET", key(rand.IntN(members)), job[:valueBytes]} }),
		commandTrial(ctx, o, list.about, 64, func() []string { return list.next(members) }),
		commandTrial(ctx, o, "zset: ZADD", 64, rescore),
		commandTrial(ctx, o, "zset: ZADD", 1, rescore),
		commandTrial(ctx, o, "zset: ZRANK", 64, func() []string { return []string{"ZRANK", "zset", member(rand.IntN(members))} }),
		commandTrial(ctx, o, "zset: ZRANGE of 100", 64, func() []string {
			from := rand.IntN(members)
			return []string{"ZRANGE", "zset", strconv.Itoa(from), strconv.Itoa(from + 99)}
		}),
		commandTrial(ctx, o, "zset: delayed jobs, ZADD and ZPOPMIN", 64, func() []string {
			n := members + int(due.Add(1))
			return either([]string{"ZADD", "zset", strconv.Itoa(n), member(n)}, []string{"ZPOPMIN", "zset"})
		}),
		wideTrial(ctx, "HINCRBY", "1"),
		wideTrial(ctx, "HGET"),
	}
	trials[3].prepare = onEach(func(addr string) error { return list.grow(ctx, addr, 0, members) })
	trials[4].prepare = onEach(func(addr string) error { return zset.grow(ctx, addr, 0, members) })
	return trials
}

// wideTrial sends transactions as a spam filter does: one command for each of many small hashes.
func wideTrial(ctx context.Context, name string, rest ...string) trial {
	const hashes, width, transactions = 1 << 17, 1200, 20
	run := func(c contender) ([]float64, error) {
		client, err := dial(ctx, c.addr)
		if err != nil {
			return nil, err
		}
		defer client.close()
		spent, err := c.spends(func() (err error) {
			for range transactions {
				err = errors.Join(err, client.send("MULTI"))
				for range width {
					err = errors.Join(err, client.send(append([]string{name, member(rand.IntN(hashes)), "S"}, rest...)...))
				}
				err = errors.Join(err, client.send("EXEC"))
				for i := 0; i < width+2 && err == nil; i++ {
					_, err = client.leaves()
				}
			}
			return err
		})
		return []float64{millis(spent) / transactions}, err
	}
	return trial{name: fmt.Sprintf("transaction of %d %s", width, name), units: []string{"leader's ms"}, run: run}
}
