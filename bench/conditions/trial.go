package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/bench/internal/testbed"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

const (
	// startTimeout, the length of the load and longestPause bound a trial, whatever the system
	// does.
	startTimeout = 15 * time.Second
	longestPause = 4 * time.Second
	// warmUpTime is for raftcask's nodes, which measure disks and round trips once a second.
	warmUpTime = 1500 * time.Millisecond
	// probeInterval is the time between two small writes, and between two reads.
	probeInterval = 20 * time.Millisecond
	// lockTime is the shortest lease that etcd grants.
	lockTime = 2 * time.Second
	// errorPause keeps a client whose node is dead from taking the processors.
	errorPause = 100 * time.Millisecond
)

// trial is one system in one cell.
type trial struct {
	cell    cell
	cluster *testbed.Cluster
	// nodes has the leader first, and last the follower whose disk may be slower.
	nodes []*testbed.Node

	running           sync.WaitGroup
	written           atomic.Int64 // bytes of the load's values
	errors, lostLocks atomic.Int64
	firstError        atomic.Pointer[error]
}

// result has the figures of a trial.
type result struct {
	failure           error // the system did not start, and there are no figures
	bytesPerSecond    float64
	write, read       time.Duration // the p99
	lostLocks, errors int64
	firstError        error
	pause             time.Duration // at most longestPause
}

// prepare waits until each node takes writes, and then makes the disks slow.
func (t *trial) prepare(ctx context.Context, disks *testbed.SlowDisks) error {
	starting, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	err := t.cluster.Nodes[0].Await(starting, startTimeout, func() error {
		for _, n := range t.cluster.Nodes {
			if err := useOnce(starting, n); err != nil {
				return err
			}
		}
		return t.cluster.AwaitReady(starting)
	})
	if err != nil {
		return err
	}
	t.nodes = append([]*testbed.Node{t.cluster.Leader}, t.cluster.Followers()...)
	disks.Set(t.nodes[0], t.cell.disk.others)
	disks.Set(t.nodes[1], t.cell.disk.others)
	disks.Set(t.nodes[2], t.cell.disk.follower)
	wait.For(ctx, warmUpTime)
	return nil
}

// useOnce makes a node open its connections to the others, which is not to be measured.
func useOnce(ctx context.Context, n *testbed.Node) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	c, err := connect(n)
	if err != nil {
		return err
	}
	return errors.Join(c.write(ctx, []string{readKey}, "x"), c.read(ctx, readKey), c.Close())
}

// run measures under the load, kills a node while the load goes on, and ends the cluster.
func (t *trial) run(ctx context.Context, length time.Duration) (r result) {
	var loaded, own [3]client // by node; the probes have their own, so that they share no connection
	ctx, cancel := context.WithCancel(ctx)
	defer func() {
		cancel()
		t.cluster.Close() // first, because that ends all requests
		for _, c := range slices.Concat(loaded[:], own[:]) {
			if c != nil {
				_ = c.Close() // its node is dead
			}
		}
		t.running.Wait()
	}()
	for i, n := range t.nodes {
		var errs [2]error
		loaded[i], errs[0] = connect(n)
		own[i], errs[1] = connect(n)
		if err := errors.Join(errs[:]...); err != nil {
			return result{failure: err}
		}
	}
	probed, writersAt := own[0], loaded[:1]
	if t.cell.load.everywhere {
		probed, writersAt = own[1], loaded[:]
	}
	renew, err := takeLock(ctx, probed)
	if err != nil {
		return result{failure: fmt.Errorf("take the lock: %w", err)}
	}

	measuring, stop := context.WithTimeout(ctx, length)
	defer stop()
	t.startLoad(ctx, writersAt)
	t.running.Go(func() { t.holdLock(measuring, probed, renew) })
	var probes sync.WaitGroup
	probes.Go(func() { r.write = t.probe(measuring, func() error { return smallWrite(ctx, probed) }) })
	probes.Go(func() { r.read = t.probe(measuring, func() error { return probed.read(ctx, readKey) }) })
	probes.Wait()
	r.bytesPerSecond = float64(t.written.Load()) / length.Seconds()
	r.errors, r.lostLocks = t.errors.Load(), t.lostLocks.Load()
	if first := t.firstError.Load(); first != nil {
		r.firstError = *first
	}

	victim, survivor := 0, 1
	if t.cell.disk.follower > t.cell.disk.others { // the majority then needs the slow follower
		victim, survivor = 1, 0
	}
	r.pause = t.pauseAfterKill(ctx, t.nodes[victim], own[survivor])
	return r
}

func (t *trial) countError(err error) {
	t.errors.Add(1)
	t.firstError.CompareAndSwap(nil, &err)
}

func smallWrite(ctx context.Context, c client) error { return c.write(ctx, []string{"small"}, "x") }

// startLoad starts the writers. Each has keys of its own, and the value cannot be compressed.
func (t *trial) startLoad(ctx context.Context, clients []client) {
	l := t.cell.load
	noise := make([]byte, l.bytes)
	_, _ = rand.Read(noise) // never fails
	value := string(noise)
	for w := range l.writers {
		keys := make([]string, l.values)
		for i := range keys {
			keys[i] = fmt.Sprintf("key:%06d:%05d", w, i)
		}
		t.running.Go(func() {
			for ctx.Err() == nil {
				err := clients[w%len(clients)].write(ctx, keys, value)
				if err == nil {
					t.written.Add(int64(l.values * l.bytes))
					continue
				}
				t.countError(err)
				wait.For(ctx, errorPause)
			}
		})
	}
}

// probe sends a request after each probeInterval until ctx ends, whether or not the earlier ones
// have their answers. It returns the p99 of their times. A request that still waits at the end
// counts with the time that it has waited.
func (t *trial) probe(ctx context.Context, request func() error) time.Duration {
	type sent struct {
		at   time.Time
		took atomic.Int64 // 0 while it waits
	}
	var all []*sent
	for more := true; more; more = wait.For(ctx, probeInterval) {
		s := &sent{at: time.Now()}
		all = append(all, s)
		t.running.Go(func() {
			if err := request(); err != nil {
				t.countError(err)
			}
			s.took.Store(int64(max(time.Since(s.at), 1)))
		})
	}
	times := make([]time.Duration, len(all))
	for i, s := range all {
		times[i] = time.Duration(s.took.Load())
		if times[i] == 0 {
			times[i] = time.Since(s.at)
		}
	}
	slices.Sort(times)
	return times[len(times)*99/100]
}

func takeLock(ctx context.Context, c client) (renewal, error) {
	ctx, cancel := context.WithTimeout(ctx, lockTime)
	defer cancel()
	return c.lock(ctx, "lock:"+rand.Text())
}

// holdLock renews a lock three times in each lockTime. The lock is lost if no renewal succeeds
// before it would end, because its holder must stop then. holdLock then takes another one.
func (t *trial) holdLock(ctx context.Context, c client, renew renewal) {
	renewed := time.Now()
	for pause := lockTime / 3; wait.For(ctx, pause); {
		sent := time.Now()
		var err error
		if renew == nil {
			renew, err = takeLock(ctx, c)
		} else {
			err = t.renewBefore(ctx, renew, renewed.Add(lockTime))
		}
		pause = errorPause
		switch {
		case ctx.Err() != nil:
		case err == nil:
			renewed, pause = sent, lockTime/3-time.Since(sent)
		case renew != nil && time.Since(renewed) >= lockTime:
			t.lostLocks.Add(1)
			renew = nil
		}
	}
}

func (t *trial) renewBefore(ctx context.Context, renew renewal, end time.Time) error {
	ctx, cancel := context.WithDeadline(ctx, end)
	defer cancel()
	err := renew(ctx)
	deadline, _ := ctx.Deadline() // the end of the lock or of the load; a socket can notice it before ctx does
	if err != nil && time.Now().Before(deadline) && ctx.Err() == nil {
		t.countError(err)
	}
	return err
}

// pauseAfterKill returns the time from the death of a node until a small write succeeds. No write
// waits for an earlier one: etcd keeps a write that it has passed to a dead leader waiting for 7 s,
// long after the election.
func (t *trial) pauseAfterKill(ctx context.Context, victim *testbed.Node, c client) time.Duration {
	_ = victim.Kill() // if it has ended by itself, the errors show that
	killed := time.Now()
	waiting, succeed := context.WithTimeout(ctx, longestPause)
	defer succeed()
	for more := true; more; more = wait.For(waiting, probeInterval) {
		t.running.Go(func() {
			if smallWrite(ctx, c) == nil {
				succeed()
			}
		})
	}
	return min(time.Since(killed), longestPause)
}
