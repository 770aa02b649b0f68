package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"
)

// measureFields measures fields of hashes that expire, and functions.
func measureFields(ctx context.Context, o options, w io.Writer) error {
	heading(ctx, o, w, "Fields that expire, and functions", "fields")
	return withCluster(ctx, o, func(ours *raftcaskServer, leader string) error {
		c, err := dial(ctx, leader)
		if err != nil {
			return err
		}
		defer c.close()
		if err := awaitInfo(ctx, c, "raft", func(info string) bool { return !strings.Contains(info, "raft_feature_level:0") }); err != nil {
			return err
		}
		if o.selects("rates") {
			if err := fieldRates(ctx, o, c, leader, w); err != nil {
				return err
			}
		}
		if !o.selects("at once") {
			return nil
		}
		return expireAtOnce(ctx, o.large/10, c, ours, leader, w)
	})
}

func awaitInfo(ctx context.Context, c *conn, section string, done func(info string) bool) error {
	for ctx.Err() == nil {
		if info, err := c.do("INFO", section); err != nil || done(info) {
			return err
		}
		time.Sleep(20 * time.Millisecond)
	}
	return ctx.Err()
}

// fillHash takes only ten commands, because each rewrites most pages of the hash.
func fillHash(ctx context.Context, addr, key string, n int) error {
	return fillBy(ctx, addr, 0, n, n/10, []string{"HSET", key}, func(i int) []string { return []string{member(i), job[:32]} })
}

// timeFields lets all fields of a hash expire at one time. It names them in their stored order,
// which is fastest. Their number must be a multiple of 1,000.
func timeFields(ctx context.Context, c *conn, addr, key string, at time.Time) error {
	names, err := c.ask("HKEYS", key)
	if err != nil {
		return err
	}
	command := []string{"HPEXPIREAT", key, strconv.FormatInt(at.UnixMilli(), 10), "FIELDS", "1000"}
	return fill(ctx, addr, 0, len(names), command, func(i int) []string { return names[i : i+1] })
}

func fieldRates(ctx context.Context, o options, c *conn, leader string, w io.Writer) error {
	const body = "return redis.call('SET', KEYS[1], ARGV[1])"
	sha, err := c.do("SCRIPT", "LOAD", body)
	if err != nil {
		return err
	}
	if _, err := c.do("FUNCTION", "LOAD", "#!lua name=bench\nredis.register_function('put', function(KEYS, ARGV) "+body+" end)"); err != nil {
		return err
	}
	n := o.large / 100
	if err := errors.Join(fillHash(ctx, leader, "plain", n), fillHash(ctx, leader, "timed", n), timeFields(ctx, c, leader, "timed", time.Now().Add(time.Hour))); err != nil {
		return err
	}
	hset := func() []string { return []string{"HSET", "plain", member(rand.IntN(n)), (anyNumber() + job)[:32]} }
	hexpire := func() []string { return []string{"HEXPIRE", "timed", "3600", "FIELDS", "1", member(rand.IntN(n))} }
	call := func(command, name string) func() []string {
		return func() []string { return []string{command, name, "1", key(rand.IntN(n)), job[:32]} }
	}
	row := func(title string, addrA string, a func() []string, addrB string, b func() []string) error {
		for _, clients := range []int{1, 64} {
			r, err := inTurn(o.rounds,
				func() (float64, error) { return commandRate(ctx, addrA, clients, o.round, a) },
				func() (float64, error) { return commandRate(ctx, addrB, clients, o.round, b) })
			if err != nil {
				return fmt.Errorf("%s: %w", title, err)
			}
			fmt.Fprintf(w, "| %s | %d | %.0f | %.0f | **%.2f** |\n", title, clients, r[0], r[1], r[0]/r[1])
		}
		return nil
	}
	fmt.Fprintf(w, "\nRequests a second. Each names a random one of %d fields or keys.\n\n| | clients | first | second | ratio |\n|---|---:|---:|---:|---:|\n", n)
	err = errors.Join(row("HEXPIRE, and HSET in a hash without times", leader, hexpire, leader, hset),
		row("FCALL, and EVALSHA, of one SET", leader, call("FCALL", "put"), leader, call("EVALSHA", sha)))
	if err == nil && o.before != "" {
		earlier := o
		earlier.raftcask, earlier.port = o.before, o.port+20
		err = withCluster(ctx, earlier, func(_ *raftcaskServer, before string) error {
			return errors.Join(fillHash(ctx, before, "plain", n), row("HSET, and the same in the earlier build", leader, hset, before, hset))
		})
	}
	return errors.Join(err, flush(ctx, leader))
}

// expireAtOnce measures other writes from before n fields expire until their space is free.
func expireAtOnce(ctx context.Context, n int, c *conn, ours *raftcaskServer, leader string, w io.Writer) error {
	pid, err := ours.pid(leader)
	if err != nil {
		return err
	}
	begin := time.Now()
	if err := fillHash(ctx, leader, "many", n); err != nil {
		return err
	}
	at := time.Now().Add(2*time.Since(begin) + time.Second)
	if err := timeFields(ctx, c, leader, "many", at); err != nil {
		return err
	}
	if _, err := c.do("HSET", "many", "lasting", "so that the hash is not deleted as a whole"); err != nil {
		return err
	}
	before, err := anonymousBytes(pid)
	if err != nil || time.Now().After(at) {
		return errors.Join(errors.New("the measurement could not begin before the fields expired"), err)
	}
	time.Sleep(time.Until(at) - 100*time.Millisecond)
	var took []time.Duration
	most := before
	for info := ""; !strings.Contains(info, "subexpiry=0"); {
		round, failed, err := setUntil(ctx, leader, "other", time.Now().Add(100*time.Millisecond))
		if err != nil || failed > 0 {
			return errors.Join(fmt.Errorf("%d writes failed", failed), err)
		}
		bytes, err := anonymousBytes(pid)
		if err != nil {
			return err
		}
		took, most = append(took, round...), max(most, bytes)
		if info, err = c.do("INFO", "keyspace"); err != nil {
			return err
		}
	}
	fmt.Fprintf(w, "\n%d fields of one hash expire in the same millisecond. Their space is free after %.1f s. Until then, the SET of another client\n", n, time.Since(at).Seconds())
	fmt.Fprintf(w, "takes %.1f ms in the median and **%.0f ms** at most. The leader has %.0f MB of memory (`RssAnon`) before, and at most %.0f MB meanwhile.\n",
		millis(slices.Sorted(slices.Values(took))[len(took)/2]), millis(slices.Max(took)), before/1e6, most/1e6)
	return expect("1")(c.do("HLEN", "many"))
}
