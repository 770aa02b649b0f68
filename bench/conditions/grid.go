package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"github.com/raftcask/raftcask/bench/internal/machine"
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

// grid returns all cells. Fast disks come first, because slowDisks cannot be undone.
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

// systemNames has the systems in the order of all results. raftcask goes first, when the other two
// still take a little of the processors.
var systemNames = [...]string{"raftcask", "etcd", "before"}

type results [len(systemNames)]result

// etcdQuota keeps etcd from refusing bulk writes on fast disks, after its default of 2 GiB.
const etcdQuota = "--quota-backend-bytes=8589934592"

// measure starts the three systems together, which saves time, and measures one after another.
func (c cell) measure(ctx context.Context, o options, disks *slowDisks) (all results, err error) {
	if c.disk.follower > 0 {
		if err := disks.enable(); err != nil {
			return all, err
		}
	}
	dir, err := os.MkdirTemp(o.Dir, "tmp-")
	if err != nil {
		return all, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	var trials [len(systemNames)]trial
	defer func() {
		for i := range trials {
			if started := trials[i].cluster; started != nil {
				started.Close()
			}
		}
	}()
	for i, bin := range []string{o.Bin, o.etcd, o.before} {
		t, own, port := &trials[i], filepath.Join(dir, systemNames[i]), o.port+i*testbed.Ports
		t.cell = c
		if systemNames[i] == "etcd" {
			t.cluster, err = testbed.StartEtcd(bin, own, port, c.link.Link, etcdQuota)
		} else {
			t.cluster, err = testbed.StartRaftcask(bin, own, port, c.link.Link)
		}
		if err != nil {
			return all, err
		}
	}
	var running sync.WaitGroup
	for i := range trials {
		running.Go(func() { all[i].failure = trials[i].prepare(ctx, disks) })
	}
	running.Wait()
	for i := range trials {
		switch {
		case all[i].failure != nil:
			trials[i].cluster.Close()
		case c.needsLittleProcessor():
			running.Go(func() { all[i] = trials[i].run(ctx, time.Duration(len(trials))*o.length) })
		default:
			all[i] = trials[i].run(ctx, o.length)
		}
	}
	running.Wait()
	return all, ctx.Err()
}

// needsLittleProcessor reports whether the systems can be measured at the same time, and so for
// longer. Each has links of its own. One round of these writers takes more than three seconds.
func (c cell) needsLittleProcessor() bool {
	return c.link.BytesPerSecond > 0 && c.load.bytes == bulkBytes
}

// slowDisks delays the syncs of some processes.
type slowDisks struct {
	enabled bool
	delays  sync.Map // of time.Duration, by the id of the process as text
}

// enable concerns the processes that start from now on.
func (d *slowDisks) enable() error {
	d.delays.Clear()
	if d.enabled {
		return nil
	}
	d.enabled = true
	return testbed.SlowSyncs(func(thread int) time.Duration {
		pid, _ := machine.Field(fmt.Sprintf("/proc/%d/status", thread), "Tgid") // "" if it was killed
		found, _ := d.delays.Load(pid)
		delay, _ := found.(time.Duration)
		return delay
	})
}

func (d *slowDisks) set(n *testbed.Node, delay time.Duration) {
	d.delays.Store(strconv.Itoa(n.PID()), delay)
}
