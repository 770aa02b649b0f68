package main

import (
	"context"
	"errors"
	"os"
	"sync"
	"time"

	"github.com/raftcask/raftcask/bench/internal/testbed"
)

// cell is one set of conditions.
type cell struct {
	disk disk
	link link
	load load
}

// disk says how much longer the syncs take: those of one follower, and those of the other nodes.
type disk struct {
	name             string
	follower, others time.Duration
}

type link struct {
	name string
	testbed.Link
}

// load is a number of writers, each of which sends one request after another.
type load struct {
	name          string
	writers       int
	values, bytes int  // in a request, and of each value
	everywhere    bool // the writers are at all nodes, and not only at the leader
}

const (
	smallBytes = 256
	bulkBytes  = 128 << 10
)

// grid returns all cells. Fast disks come first, because SlowDisks cannot be undone.
func grid() (cells []cell) {
	const ms = time.Millisecond
	for _, d := range []disk{{"fast", 0, 0}, {"syncs of 10 ms", 10 * ms, 10 * ms}, {"one follower with 100 ms", 100 * ms, 0}} {
		for _, k := range []link{{name: "loopback"}, {"40 ms and 20 Mbit/s", testbed.Link{Trip: 40 * ms, BytesPerSecond: 20_000_000 / 8}}} {
			for _, l := range []load{
				{"small writes", 64, 1, smallBytes, false},
				{"bulk at the leader", 64, 1, bulkBytes, false},
				{"bulk at all nodes", 64, 1, bulkBytes, true},
				{"pipelines", 64, 100, smallBytes, false}, // etcd takes at most 128 operations in a transaction
			} {
				cells = append(cells, cell{d, k, l})
			}
		}
	}
	return cells
}

func (c cell) String() string { return c.disk.name + ", " + c.link.name + ", " + c.load.name }

// systemNames has the systems in the order of all results.
var systemNames = [...]string{"raftcask", "etcd", "before"}

type results [len(systemNames)]result

// measure takes several rounds, because the p99 of a single one varies by more than half.
func (c cell) measure(ctx context.Context, o options, disks *testbed.SlowDisks) (all results, err error) {
	if c.disk.follower > 0 {
		if err := disks.Enable(); err != nil {
			return all, err
		}
	}
	var bySystem [len(systemNames)][]result
	for round := range o.rounds {
		measured, err := c.measureRound(ctx, o, disks, round)
		if err != nil {
			return all, err
		}
		for i, r := range measured {
			bySystem[i] = append(bySystem[i], r)
		}
	}
	for i, rounds := range bySystem {
		all[i] = summary(rounds)
	}
	return all, nil
}

// measureRound gives each system the machine for itself, if it needs the processors. If all three
// started together, the first to be measured would lose about a twentieth of its rate. Each round
// begins with another system.
func (c cell) measureRound(ctx context.Context, o options, disks *testbed.SlowDisks, round int) (all results, err error) {
	var errs [len(systemNames)]error
	var running sync.WaitGroup
	for turn := range systemNames {
		i := (round + turn) % len(systemNames)
		if c.needsLittleProcessor() {
			running.Go(func() { all[i], errs[i] = c.measureSystem(ctx, o, disks, i, time.Duration(len(all))*o.length) })
			continue
		}
		all[i], errs[i] = c.measureSystem(ctx, o, disks, i, o.length)
	}
	running.Wait()
	return all, errors.Join(errors.Join(errs[:]...), ctx.Err())
}

// measureSystem measures a new cluster of the system that has the given index in systemNames.
func (c cell) measureSystem(ctx context.Context, o options, disks *testbed.SlowDisks, system int, length time.Duration) (r result, err error) {
	dir, err := os.MkdirTemp(o.Dir, "tmp-")
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	setup := testbed.Options{Bin: []string{o.Bin, o.etcd, o.before}[system], Dir: dir, Port: o.port + system*testbed.Ports, Link: c.link.Link}
	if systemNames[system] == "etcd" {
		setup.System = testbed.Etcd
	}
	t := trial{cell: c}
	t.cluster, r.failure = testbed.Start(ctx, setup)
	if r.failure == nil {
		defer t.cluster.Close()
		r.failure = t.prepare(ctx, disks)
	}
	if r.failure != nil {
		return r, nil // the page shows the failure, and the other cells go on
	}
	return t.run(ctx, length), nil
}

// needsLittleProcessor reports whether the systems can be measured at the same time, and so for
// longer. Each has links of its own. One round of these writers takes more than three seconds.
func (c cell) needsLittleProcessor() bool {
	return c.link.BytesPerSecond > 0 && c.load.bytes == bulkBytes
}
