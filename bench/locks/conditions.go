package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/raftcask/raftcask/bench/internal/program"
	"github.com/raftcask/raftcask/bench/internal/testbed"
	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/client/lock"
)

const (
	slowSync = 500 * time.Millisecond
	writers  = 16
	// writeTime is the time in which each waiter renews its place once.
	writeTime = 5 * time.Second
)

const conditionsText = `
The cluster and the %d contenders are those of the part above. The slow follower's syncs take %v longer. The other clients are %d writers
with a client each, for %v, while %d waiters have stood in line for over 5 s, for a lock that stays taken. All clients run in one process, on the
nodes' machine. The conditions alternate. Each ratio is the median of %d rounds, with the lowest and the highest.

| condition | what is counted | a second, without | with | ratio | target | |
|---|---|--:|--:|--:|--:|---|
`

// comparison has a rate without a condition and with it, for each round.
type comparison struct{ without, with []float64 }

func (c comparison) row(condition, counted string, target float64) string {
	var ratios []float64
	for i := range c.with {
		ratios = append(ratios, c.with[i]/c.without[i])
	}
	return fmt.Sprintf("| %s | %s | %.0f | %.0f | %.2f (%.2f to %.2f) | at least %v | %s |\n", condition, counted, median(c.without), median(c.with),
		median(ratios), slices.Min(ratios), slices.Max(ratios), target, program.Verdict(median(ratios) >= target))
}

func measureConditions(ctx context.Context, o *options, _ io.Writer) (string, error) {
	var writes comparison
	err := o.inRounds(ctx, func(c *testbed.Cluster) error { return writes.addWrites(ctx, c.Leader) })
	var disks testbed.SlowDisks
	if err == nil {
		err = disks.Enable() // from now on, each sync waits for this process
	}
	if err != nil {
		return "", err
	}
	var plain, otherDatabase, slowFollower turns
	err = o.inRounds(ctx, func(c *testbed.Cluster) error {
		err := errors.Join(plain.addRound(ctx, c, few, 0), otherDatabase.addRound(ctx, c, few, 1))
		follower := c.Followers()[0]
		disks.Set(follower, slowSync)
		defer disks.Set(follower, 0)
		return errors.Join(err, slowFollower.addRound(ctx, c, few, 0))
	})
	if err != nil {
		return "", err
	}
	return fmt.Sprintf(conditionsText, few, slowSync, writers, writeTime, many, o.rounds) +
		comparison{plain.rates, slowFollower.rates}.row("one slow follower", "turns", 0.8) +
		comparison{plain.rates, otherDatabase.rates}.row("database 1", "turns", 0.8) +
		writes.row(fmt.Sprint(many, " waiters at the leader"), "other clients' `SET`", 0.9), nil
}

// inRounds runs all rounds on one new cluster.
func (o *options) inRounds(ctx context.Context, round func(*testbed.Cluster) error) (err error) {
	dir, err := os.MkdirTemp(o.Dir, "tmp-locks-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	c, err := o.startStore(ctx, testbed.Raftcask, dir, nil)
	if err != nil {
		return err
	}
	defer c.Close()
	for range o.rounds {
		if err := round(c); err != nil {
			return err
		}
	}
	return nil
}

// addWrites measures the writers before the waiters come, beside them, and after they have left.
func (c *comparison) addWrites(ctx context.Context, leader *testbed.Node) error {
	before, err := writeRate(ctx, leader)
	if err != nil {
		return err
	}
	var beside float64
	err = withWaiters(ctx, leader, func() (err error) {
		beside, err = writeRate(ctx, leader)
		return err
	})
	if err != nil {
		return err
	}
	after, err := writeRate(ctx, leader)
	c.without, c.with = append(c.without, (before+after)/2), append(c.with, beside)
	return err
}

// withWaiters calls measure when all waiters are in line.
func withWaiters(ctx context.Context, leader *testbed.Node, measure func() error) error {
	const name = keyPrefix + "awaited"
	db, err := sdkAt(leader, 0)
	if err != nil {
		return err
	}
	defer func() { _ = db.Close() }() // never fails
	held, err := lock.Acquire(ctx, db, name, contendedTTL)
	if err != nil {
		return err
	}
	waiting, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	var all errgroup.Group
	for range many {
		all.Go(func() error {
			return withSDK(leader, func(db *client.Client) error {
				if _, err := lock.Acquire(waiting, db, name, contendedTTL); !errors.Is(err, context.Canceled) {
					return errors.Join(errors.New("a waiter has stopped waiting"), err)
				}
				return nil
			})
		})
		sleep(ctx, writeTime/many) // so that their renewals do not all come together
	}
	for inLine := any(nil); inLine != int64(many) && err == nil; sleep(ctx, 100*time.Millisecond) {
		inLine, err = db.Do(waiting, "ZCARD", name+":lock-line")
	}
	if err == nil {
		sleep(ctx, writeTime+time.Second) // each new client first connects to all nodes
		err = measure()
	}
	cancel()
	return errors.Join(err, all.Wait(), held.Release())
}

func writeRate(ctx context.Context, leader *testbed.Node) (float64, error) {
	var all errgroup.Group
	var count atomic.Int64
	end := time.Now().Add(writeTime)
	for i := range writers {
		all.Go(func() error {
			return withSDK(leader, func(db *client.Client) error {
				for ; time.Now().Before(end); count.Add(1) {
					if err := db.Set(ctx, fmt.Sprint(keyPrefix, "other-", i), []byte("value")); err != nil {
						return err
					}
				}
				return nil
			})
		})
	}
	err := all.Wait()
	return float64(count.Load()) / writeTime.Seconds(), err
}

func withSDK(n *testbed.Node, use func(*client.Client) error) error {
	db, err := sdkAt(n, 0)
	if err != nil {
		return err
	}
	return errors.Join(use(db), db.Close())
}
