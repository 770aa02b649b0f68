package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"time"

	etcd "go.etcd.io/etcd/client/v3"

	"github.com/raftcask/raftcask/bench/internal/machine"
	"github.com/raftcask/raftcask/bench/internal/testbed"
	"github.com/raftcask/raftcask/client"
)

// measureCoordination measures watches, ranges and leases beside etcd. With -before, it also
// compares the SDK's writes and a restart with that build.
func measureCoordination(ctx context.Context, o options, w io.Writer) error {
	heading(ctx, o, w, "Watches, ranges and leases beside etcd", "coordination")
	fmt.Fprintf(w, "- %s, three nodes, asked by its own client. Writes go to the leader, watchers to a follower.\n\n", machine.Output(ctx, o.etcd, "--version"))
	return inDirectory(o, func(dir string) (err error) {
		ours, err := startRaftcask(ctx, o.raftcask, filepath.Join(dir, "raftcask"), o.port, "RAFTCASK_MAX_CLIENTS=25000", "RAFTCASK_CLIENT_MEMORY=1GiB")
		if err != nil {
			return err
		}
		leader, err := ours.leader(ctx)
		if err == nil {
			err = besideEtcd(ctx, o, dir, watchedRaftcask{leader, follower(ours.addrs, leader)}, w)
		}
		if err == nil && o.before != "" {
			err = besideBefore(ctx, o, dir, ours, w)
		} else {
			err = errors.Join(err, ours.stop())
		}
		return err
	})
}

// folder returns the prefix of the i-th key and of 99 others.
func folder(i int) string { return fmt.Sprintf("svc/%06d/", i/100) }

func inFolder(i int) []string { return []string{folder(i) + strconv.Itoa(i%100), shortValue} }

func besideEtcd(ctx context.Context, o options, dir string, ours watchedRaftcask, w io.Writer) (err error) {
	server, err := startEtcd(ctx, o.etcd, filepath.Join(dir, "etcd"), o.port+100)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, server.stop()) }()
	leader, err := server.leader(ctx)
	if err != nil {
		return err
	}
	var theirs watchedEtcd
	if theirs.leader, err = testbed.DialEtcd(leader); err != nil {
		return err
	}
	defer func() { _ = theirs.leader.Close() }() // all requests were answered
	if theirs.follower, err = testbed.DialEtcd(follower(server.addresses(), leader)); err != nil {
		return err
	}
	defer func() { _ = theirs.follower.Close() }() // all watches have ended

	small := o.large / 10
	fmt.Fprintf(w, "| | raftcask | etcd |\n|---|---:|---:|\n")
	row := func(name, format string, rounds int, measurements ...func() (float64, error)) {
		var figures []float64
		if err == nil {
			figures, err = inTurn(rounds, measurements...)
		}
		if err != nil {
			return
		}
		cells := []string{"", "–"}
		for i, figure := range figures {
			cells[i] = fmt.Sprintf(format, figure)
		}
		fmt.Fprintf(w, "| %s | %s | %s |\n", name, cells[0], cells[1])
	}
	both := func(measure func(context.Context, watched) (float64, error)) []func() (float64, error) {
		return []func() (float64, error){
			func() (float64, error) { return measure(ctx, ours) }, func() (float64, error) { return measure(ctx, theirs) },
		}
	}
	row("from a write's OK to its event, median, ms", "%.2f", o.rounds, both(eventDelay)...)
	row("1,000 watchers of one prefix, events a second", "%.0f", o.rounds, both(fanOut)...)
	row("SETs beside 10,000 idle watchers, to those beside as many idle connections", "%.2f", o.rounds, func() (float64, error) {
		rates, err := inTurn(1, func() (float64, error) {
			return setsBeside(ctx, o, ours.leader, func(i int) []string { return []string{"CHANGES", "BLOCK", "0", "PREFIX", fmt.Sprint("idle/", i, "/")} })
		}, func() (float64, error) {
			return setsBeside(ctx, o, ours.leader, func(int) []string { return []string{"PING"} })
		})
		if err != nil {
			return 0, err
		}
		return rates[0] / rates[1], nil
	})
	if err == nil {
		err = errors.Join(fill(ctx, ours.leader, 0, small, []string{"MSET"}, inFolder), theirs.fill(ctx, small))
	}
	row(fmt.Sprintf("100 keys by prefix among %d, median, ms", small), "%.3f", o.rounds,
		func() (float64, error) { return ours.list(ctx, small) }, func() (float64, error) { return theirs.list(ctx, small) })
	row("the end of 20 leases among these keys, as a watcher hears of it: the latest, ms", "%.0f", 1, both(func(ctx context.Context, s watched) (float64, error) {
		return lateness(ctx, s, func(key string, ttl time.Duration) error { return s.lease(ctx, key, ttl) })
	})...)
	row("the same for keys with an expiry", "%.0f", 1, func() (float64, error) { return ours.expiries(ctx) })
	if err == nil {
		err = fill(ctx, ours.leader, small, o.large, []string{"MSET"}, inFolder)
	}
	row(fmt.Sprintf("100 keys by prefix among %d, median, ms", o.large), "%.3f", o.rounds, func() (float64, error) { return ours.list(ctx, o.large) })
	return err
}

func (r watchedRaftcask) expiries(ctx context.Context) (float64, error) {
	c, err := dial(ctx, r.leader)
	if err != nil {
		return 0, err
	}
	defer c.close()
	return lateness(ctx, r, func(key string, ttl time.Duration) error {
		return expect("OK")(c.do("SET", key, shortValue, "PX", strconv.FormatInt(ttl.Milliseconds(), 10)))
	})
}

func (r watchedRaftcask) list(ctx context.Context, keys int) (float64, error) {
	c, err := dial(ctx, r.leader)
	if err != nil {
		return 0, err
	}
	defer c.close()
	return listing(keys, func(prefix string) (int, error) {
		reply, err := c.ask("RANGE", prefix)
		return len(reply) / 3, err
	})
}

func (e watchedEtcd) list(ctx context.Context, keys int) (float64, error) {
	return listing(keys, func(prefix string) (int, error) {
		found, err := e.leader.Get(ctx, prefix, etcd.WithPrefix())
		if err != nil {
			return 0, err
		}
		return len(found.Kvs), nil
	})
}

// listing returns the median time in ms to read a random folder with its values.
func listing(keys int, list func(prefix string) (int, error)) (float64, error) {
	s, err := runClients(1, 500, func(times int) ([]time.Duration, error) {
		return clock(times, func() error {
			n, err := list(folder(rand.IntN(keys)))
			if err == nil && n != 100 {
				err = fmt.Errorf("a folder has %d keys, want 100", n)
			}
			return err
		})
	})
	return s.p50Ms, err
}

func (e watchedEtcd) fill(ctx context.Context, keys int) error {
	var next atomic.Int64
	_, err := runClients(10, keys/100, func(times int) ([]time.Duration, error) {
		return clock(times, func() error {
			var puts []etcd.Op
			for first, i := int(next.Add(100))-100, 0; i < 100; i++ {
				puts = append(puts, etcd.OpPut(inFolder(first + i)[0], shortValue))
			}
			_, err := e.leader.Txn(ctx).Then(puts...).Commit()
			return err
		})
	})
	return err
}

// besideBefore gives an earlier build the keys that ours has, and compares the two. It stops ours.
func besideBefore(ctx context.Context, o options, dir string, ours *raftcaskServer, w io.Writer) error {
	before, err := startRaftcask(ctx, o.before, filepath.Join(dir, "before"), o.port+200)
	if err != nil {
		return errors.Join(err, ours.stop())
	}
	sets := func(s *raftcaskServer) func() (float64, error) {
		return func() (float64, error) {
			sdk, err := client.New(client.Options{Addrs: s.addrs})
			if err != nil {
				return 0, err
			}
			defer func() { _ = sdk.Close() }() // never fails
			set := func(ctx context.Context, key string, value []byte) error { return sdk.Set(ctx, key, value) }
			return drive(ctx, library{set: set}, "SET", 64, o.round)
		}
	}
	var rates []float64
	leader, err := before.leader(ctx)
	if err == nil {
		err = fill(ctx, leader, 0, o.large, []string{"MSET"}, inFolder)
	}
	if err == nil {
		rates, err = inTurn(2*o.rounds+1, sets(ours), sets(before))
	}
	if err = errors.Join(err, ours.stop(), before.stop()); err != nil {
		return err
	}
	restart := func(s *raftcaskServer, port int) func() (float64, error) {
		return func() (float64, error) {
			begin := time.Now()
			again, err := startRaftcask(ctx, s.bin, filepath.Dir(s.dir), port)
			if err != nil {
				return 0, err
			}
			took := time.Since(begin)
			return took.Seconds(), again.stop()
		}
	}
	times, err := inTurn(o.rounds, restart(ours, o.port), restart(before, o.port+200))
	if err != nil {
		return err
	}
	fmt.Fprintf(w, "\nBeside %s, with %d keys:\n\n| | raftcask | before | ratio |\n|---|---:|---:|---:|\n", machine.Output(ctx, o.before, "version"), o.large)
	fmt.Fprintf(w, "| SETs a second of the SDK, 64 goroutines | %.0f | %.0f | %.2f |\n", rates[0], rates[1], rates[0]/rates[1])
	fmt.Fprintf(w, "| restart of all three nodes until ready, s | %.1f | %.1f | %.2f |\n", times[0], times[1], times[0]/times[1])
	return nil
}
