package server

// This file measures one row of the table of costs, under each condition.

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

const (
	// costTrip is the time of a round trip between nodes, and of a read from a disk. Syncs take none.
	costTrip = 40 * time.Millisecond
	// coldRecordBytes is the size of the cold reader's record, which no other record has.
	coldRecordBytes = 7777
)

// costCondition has one word of each list in costConditionWords.
type costCondition struct{ node, clients, cache string }

var costConditionWords = [3][]string{{"leader", "follower"}, {"alone", "crowd"}, {"cold", "warm", "beside"}}

func (c costCondition) String() string {
	return fmt.Sprintf("%-8s %-5s %-6s", c.node, c.clients, c.cache)
}

func costConditions() (all []costCondition) {
	for _, node := range costConditionWords[0] {
		for _, clients := range costConditionWords[1] {
			for _, cache := range costConditionWords[2] {
				all = append(all, costCondition{node, clients, cache})
			}
		}
	}
	return all
}

// costCounts has a value for each of costColumns; testdata/costs.txt explains them.
type costCounts map[string]float64

var costColumns = []string{"trips", "entries", "logged", "reads", "KiB", "evals", "set", "renewal"}

// costCluster is a cluster that has the data of one row.
type costCluster struct {
	*holding
	row         costRow
	disks       []*simdisk.Paged
	grpc        map[*rackMachine]*grpc.ClientConn
	programs    []*client.Client // one for each client of a crowd, if the row uses the SDK
	evaluations atomic.Int64
	serial      atomic.Int64
}

func computeSlowly(cfg *Config) { cfg.Host.Compute = func() { time.Sleep(time.Millisecond) } }

func measureCosts(t *testing.T, row costRow) map[costCondition]costCounts {
	c, all := &costCluster{row: row, grpc: map[*rackMachine]*grpc.ClientConn{}}, map[costCondition]costCounts{}
	withHolding(t, func(h *holding) {
		c.holding = h
		for _, m := range h.machines {
			c.grpc[m] = h.etcd(m)
		}
		for crowd, _ := c.size(true); row.sdk && len(c.programs) < crowd; {
			c.programs = append(c.programs, h.sdk())
		}
		c.fill()
		h.moveApart(costTrip)
		h.work()
		for _, condition := range costConditions() {
			all[condition] = c.measure(condition)
		}
	}, c.configure)
	return all
}

func (c *costCluster) configure(cfg *Config) {
	disk := simdisk.NewPaged(cfg.Host.FS.(*mountPoint).on.Load(), costTrip)
	disk.Bypass(coldRecordBytes)
	c.disks = append(c.disks, disk)
	cfg.Host.FS, cfg.Host.Compute, cfg.MaxClients = disk, nil, 1000
	cfg.Host.Evaluated = func(command string) {
		if command != "getrange" { // of the cold reader
			c.evaluations.Add(1)
		}
	}
	if c.row.change != nil {
		c.row.change(cfg)
	}
	cfg.Engine.SegmentBytes = 256 << 20 // so that no merge reads the disk
}

// size returns the number of clients, and how many requests each sends in each of three phases.
func (c *costCluster) size(crowd bool) (clients, each int) {
	switch {
	case crowd && c.row.heavy:
		return 8, 3
	case crowd && c.row.uneven:
		return 16, 24
	case crowd:
		return 16, 4
	}
	return 1, 12
}

func (c *costCluster) fill() {
	const recordHeaderBytes = 12
	client := c.connect(c.leader(), 0)
	defer client.close()
	client.send(fmt.Sprintf("SET cold {%d};SET held me", coldRecordBytes-recordHeaderBytes-len("cold")), 0)
	for _, step := range c.row.once {
		client.send(step, 0)
	}
}

// store writes the queue for n requests, and their data if asked to.
func (c *costCluster) store(n int, data bool) {
	client := c.connect(c.leader(), 0)
	defer client.close()
	for i := 0; i < n && data; i++ {
		for _, step := range c.row.data {
			client.send(step, i)
			client.send("_;", i)
		}
	}
	client.send(strings.ReplaceAll(c.row.queue, "<*", fmt.Sprint("<", n)), 0)
}

// evict leaves only those records cached that any working cluster uses all the time.
func (c *costCluster) evict() {
	for _, disk := range c.disks {
		disk.Evict()
	}
	for _, m := range c.machines {
		store, hot := m.node().Group().Store(), [][]byte{[]byte("held"), keyspace.EtcdState}
		store.ScanKeys(0, 1<<30, func(key []byte, _ engine.Item) {
			if name := string(key); keyspace.IsSetting(key) || keyspace.IsReceipt(name) || strings.HasPrefix(name, keyspace.CodePrefix) {
				hot = append(hot, []byte(name))
			}
		})
		store.Preload(hot)
	}
}

// measure sends requests in three phases. The first lets the nodes adapt, the second is counted, and
// the third has the bystanders. Disk reads count in all phases, because nodes read ahead.
func (c *costCluster) measure(condition costCondition) costCounts {
	roles := c.roles()
	at := roles[0]
	if condition.node == "follower" {
		at = roles[1]
	}
	clients, each := c.size(condition.clients == "crowd")
	stop := c.prepare(condition.cache, 3*clients*each, at)
	defer stop()

	start := c.totals()
	c.phase(at, 0, clients, each)
	before := c.totals()
	counts := costCounts{"trips": c.phase(at, 1, clients, each)}
	after := c.totals()
	set, renewal := c.repeat(at, "SET bystander v", costTrip), c.repeat(at, "SET held me IFEQ me PX 9000000", costTrip)
	c.phase(at, 2, clients, each)
	counts["set"], counts["renewal"] = set(), renewal()
	end := c.totals()

	for _, column := range []string{"entries", "logged", "evals"} {
		counts[column] = (after[column] - before[column]) / float64(clients*each)
	}
	for _, column := range []string{"reads", "KiB"} {
		counts[column] = (end[column] - start[column]) / float64(3*clients*each)
	}
	return counts
}

// prepare brings the data and the caches into a condition, until stop is called.
func (c *costCluster) prepare(cache string, requests int, at *rackMachine) (stop func()) {
	for _, disk := range c.disks {
		disk.Fill()
	}
	c.store(requests, cache == "cold")
	at.do("SET bystander v")            // a follower connects to the leader
	time.Sleep(1200 * time.Millisecond) // the nodes forget the last condition
	if cache == "warm" {
		return func() {}
	}
	if cache == "cold" {
		c.evict()
	}
	const read = "RAFTCASK READ ANY GETRANGE cold 0 0"
	first, second := c.repeat(c.leader(), read, costTrip), c.repeat(at, read, costTrip)
	c.await("the cold reader waits for the disk", at.node().Group().Store().Cold)
	return func() { first(); second() }
}

// phase returns the mean time of a request, in round trips.
func (c *costCluster) phase(at *rackMachine, number, clients, each int) float64 {
	var running sync.WaitGroup
	var total atomic.Int64
	for id := range clients {
		running.Go(func() {
			client, random := c.connect(at, id), rand.New(rand.NewPCG(uint64(number), uint64(id)))
			defer client.close()
			for i := range each {
				n := (number*each+i)*clients + id
				time.Sleep(time.Duration(random.Int64N(int64(costTrip))))
				client.send(c.row.before, n)
				began := time.Now()
				for _, step := range c.row.steps {
					client.send(step, n)
				}
				total.Add(int64(time.Since(began)))
			}
		})
	}
	running.Wait()
	return float64(total.Load()) / float64(costTrip) / float64(clients*each)
}

// repeat sends a step with random pauses, until stop is called. stop returns its mean time, in round
// trips.
func (c *costCluster) repeat(at *rackMachine, step string, longestPause time.Duration) (stop func() float64) {
	ctx, cancel := context.WithCancel(c.ctx)
	mean := make(chan float64, 1)
	go func() {
		client, random := c.connect(at, 0), rand.New(rand.NewPCG(uint64(len(step)), 0))
		defer client.close()
		var total, count time.Duration
		for ; count == 0 || ctx.Err() == nil; count++ {
			time.Sleep(time.Duration(random.Int64N(int64(longestPause))))
			began := time.Now()
			client.send(step, 0)
			total += time.Since(began)
		}
		mean <- float64(total/count) / float64(costTrip)
	}()
	return func() float64 {
		cancel()
		return <-mean
	}
}

// totals returns the counts of the whole cluster since its start.
func (c *costCluster) totals() costCounts {
	stats := c.leader().node().Group().Counters()
	counts := costCounts{"entries": float64(stats.Entries.Load()), "logged": float64(stats.EntryBytes.Load()), "evals": float64(c.evaluations.Load())}
	for _, disk := range c.disks {
		reads, bytes := disk.Reads()
		counts["reads"] += float64(reads)
		counts["KiB"] += float64(bytes) / 1024
	}
	return counts
}
