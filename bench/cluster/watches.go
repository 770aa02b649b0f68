package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	etcd "go.etcd.io/etcd/client/v3"
)

// watched is what the benchmarks of watches and leases ask of raftcask and of etcd. Writes go to
// the leader, and watchers to a follower.
type watched interface {
	// writer returns a function that sets a key to a short value.
	writer(ctx context.Context) (func(key string) error, io.Closer, error)
	// watcher returns a function that waits for further events, and returns their number.
	watcher(ctx context.Context, prefix string) (func() (int, error), io.Closer, error)
	// lease makes a key with a lease of its own.
	lease(ctx context.Context, key string, ttl time.Duration) error
}

type watchedRaftcask struct{ leader, follower string }

func (r watchedRaftcask) writer(ctx context.Context) (func(string) error, io.Closer, error) {
	c, err := dial(ctx, r.leader)
	return func(key string) error { return expect("OK")(c.do("SET", key, shortValue)) }, c, err
}

const shortValue = "10.0.0.7:8080"

func (r watchedRaftcask) watcher(ctx context.Context, prefix string) (func() (int, error), io.Closer, error) {
	c, err := dial(ctx, r.follower)
	if err != nil {
		return nil, nil, err
	}
	reply, err := c.ask("CHANGES", "PREFIX", prefix)
	return func() (int, error) {
		if reply, err = c.ask("CHANGES", "AFTER", reply[0], "BLOCK", "60000", "PREFIX", prefix); err != nil {
			return 0, err
		}
		return len(reply) / 4, nil // the cursor, and four fields for each event
	}, c, err
}

func (r watchedRaftcask) lease(ctx context.Context, key string, ttl time.Duration) error {
	c, err := dial(ctx, r.leader)
	if err != nil {
		return err
	}
	defer c.close()
	id, err := c.do("LEASE", "GRANT", strconv.FormatInt(ttl.Milliseconds(), 10))
	if err != nil {
		return err
	}
	return expect("OK")(c.do("SET", key, shortValue, "LEASE", id))
}

// watchedEtcd has one connection to each node, which is how etcd's client is fastest.
type watchedEtcd struct{ leader, follower *etcd.Client }

type closer func()

func (c closer) Close() error { c(); return nil }

func (e watchedEtcd) writer(ctx context.Context) (func(string) error, io.Closer, error) {
	return func(key string) error { _, err := e.leader.Put(ctx, key, shortValue); return err }, closer(func() {}), nil
}

func (e watchedEtcd) watcher(ctx context.Context, prefix string) (func() (int, error), io.Closer, error) {
	ctx, cancel := context.WithCancel(ctx)
	answers := e.follower.Watch(ctx, prefix, etcd.WithPrefix(), etcd.WithCreatedNotify())
	next := func() (int, error) {
		answer, open := <-answers
		if !open {
			return 0, errors.New("etcd has ended a watch")
		}
		return len(answer.Events), answer.Err()
	}
	_, err := next() // the watch has begun
	return next, closer(cancel), err
}

func (e watchedEtcd) lease(ctx context.Context, key string, ttl time.Duration) error {
	lease, err := e.leader.Grant(ctx, int64(ttl.Seconds()))
	if err == nil {
		_, err = e.leader.Put(ctx, key, shortValue, etcd.WithLease(lease.ID))
	}
	return err
}

// eventDelay measures from a write's OK to its event, in ms.
func eventDelay(ctx context.Context, s watched) (ms float64, err error) {
	write, w, err := s.writer(ctx)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, w.Close()) }()
	next, c, err := s.watcher(ctx, "one/")
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	return delay(func() error { return write("one/key") }, func() error { _, err := next(); return err })
}

// fanOut returns how many events a second 1,000 watchers get together, while 16 clients write.
func fanOut(ctx context.Context, s watched) (perSecond float64, err error) {
	const watchers, writers, writes = 1000, 16, 1600
	done := make(chan error, watchers)
	for range watchers {
		next, c, err := s.watcher(ctx, "many/")
		if err != nil {
			return 0, err
		}
		go func() {
			var err error
			var n int
			for got := 0; got < writes && err == nil; got += n {
				n, err = next()
			}
			done <- errors.Join(err, c.Close())
		}()
	}
	begin := time.Now()
	var number atomic.Int64
	_, err = runClients(writers, writes, func(times int) (took []time.Duration, err error) {
		write, w, err := s.writer(ctx)
		if err != nil {
			return nil, err
		}
		defer func() { err = errors.Join(err, w.Close()) }()
		return clock(times, func() error { return write(fmt.Sprint("many/", number.Add(1))) })
	})
	for i := 0; i < watchers && err == nil; i++ {
		err = <-done
	}
	return watchers * writes / time.Since(begin).Seconds(), err
}

// lateness makes 20 keys that end after ttl, one after another, and returns how many ms after that
// time the latest of them was reported as deleted. The time begins when the request is sent.
func lateness(ctx context.Context, s watched, create func(key string, ttl time.Duration) error) (worst float64, err error) {
	const keys, ttl = 20, 2 * time.Second // the shortest lease of etcd
	next, c, err := s.watcher(ctx, "ends/")
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	var ends []time.Time
	for i := range keys {
		ends = append(ends, time.Now().Add(ttl))
		if err := create(fmt.Sprint("ends/", i), ttl); err != nil {
			return 0, err
		}
		time.Sleep(37 * time.Millisecond) // spreads the keys over the pauses of a sweep
	}
	for got := 0; got < 2*keys; {
		n, err := next()
		if err != nil {
			return 0, err
		}
		if first := max(got, keys) - keys; got+n > keys {
			worst = max(worst, millis(time.Since(ends[first])))
		}
		got += n
	}
	return worst, nil
}

// setsBeside returns the rate of SETs at the leader, while 10,000 other clients of the leader have
// sent the command that idle returns, and nothing more.
func setsBeside(ctx context.Context, o options, leader string, idle func(i int) []string) (float64, error) {
	var conns []*conn
	defer func() {
		for _, c := range conns {
			c.close()
		}
	}()
	for i := range 10_000 {
		c, err := dial(ctx, leader)
		if err != nil {
			return 0, err
		}
		conns = append(conns, c)
		// The answer to PING shows that the node has the next command too.
		if err := errors.Join(c.send("PING"), c.send(idle(i)...), expect("PONG")(c.receive())); err != nil {
			return 0, err
		}
	}
	value := strings.Repeat("x", valueBytes)
	return commandRate(ctx, leader, 64, o.round, func() []string { return []string{"SET", key(rand.IntN(keyCount)), value} })
}
