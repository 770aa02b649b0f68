package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/raftcask/raftcask/bench/internal/machine"
	"github.com/raftcask/raftcask/bench/internal/testbed"
)

// history is what a node has been through before another one joins it.
type history struct {
	name                    string
	keys, valueBytes, times int // keys is 0 for a queue, whose jobs have valueBytes
}

var histories = []history{
	{"500,000 keys of 100 B, written three times", 500_000, 100, 3},
	{"a queue that 270,000 jobs have passed", 0, 500, 270_000},
	{"300,000 keys of 1 KiB, no garbage", 300_000, 1024, 1},
	{"4 million keys of 100 B, no garbage", 4_000_000, 100, 1},
}

// joinRounds is how often each join is timed. The median counts.
const joinRounds = 3

// joins are the figures of one program for one history.
type joins struct {
	sent, memory int64 // bytes, in a join without writers
	warm, cold   []*run
}

// compareSnapshots returns the section of the result on what a new node gets, beside an earlier
// release.
func compareSnapshots(ctx context.Context, o options, dir string) (string, error) {
	var sizes, times strings.Builder
	for i, h := range histories {
		found, live, err := h.measure(ctx, o, filepath.Join(dir, fmt.Sprint("history", i)))
		if err != nil {
			return "", fmt.Errorf("%s: %w", h.name, err)
		}
		now, before, perKey := found[0], found[1], ""
		if h.keys > 0 {
			perKey = fmt.Sprintf("%.0f", float64(now.memory)/float64(h.keys))
		}
		fmt.Fprintf(&sizes, "| %s | %.1f | %.1f | %.1f | **%.2f** | %.0f | %s |\n", h.name, live/(1<<20),
			float64(now.sent)/(1<<20), float64(before.sent)/(1<<20), float64(now.sent)/float64(before.sent), float64(now.memory)/(1<<20), perKey)
		seconds, p99 := func(r *run) float64 { return r.took.Seconds() }, func(r *run) float64 { return r.quantile(0.99) }
		fmt.Fprintf(&times, "| %s | %s | %s | %s |\n", h.name, beside(now.warm, before.warm, seconds), beside(now.cold, before.cold, seconds), beside(now.warm, before.warm, p99))
	}
	return fmt.Sprintf("\n## What a new node gets\n\nA standby joins one node with default settings, beside %s. Keys have 16 bytes, and values are random bytes, so that the sender's choice to compress has little effect. "+
		"The bytes are all that the sender writes during a join without writers, and its memory is the growth of its resident, anonymous memory meanwhile. "+
		"The targets are 90 MiB for the first row, 4 MiB for the queue, 1.05 times for values of 1 KiB, and 32 bytes for each of many keys.\n\n"+
		"| the sender's data | live, MiB | sent, MiB | before, MiB | ratio | sender's memory, MiB | for a key, B |\n|---|--:|--:|--:|--:|--:|--:|\n%s\n"+
		"The same joins beside the writers, as the median of %d in turns. For cold data, the sender's files were dropped from the page cache. The target for values of 1 KiB is 1.2 times.\n\n"+
		"| the sender's data | seconds, now / before | on cold data | writers' p99, ms |\n|---|--:|--:|--:|\n%s", filepath.Base(o.before), &sizes, joinRounds, &times), nil
}

func beside(now, before []*run, figure func(*run) float64) string {
	median := func(runs []*run) float64 {
		var all []float64
		for _, r := range runs {
			all = append(all, figure(r))
		}
		slices.Sort(all)
		return all[len(all)/2]
	}
	return fmt.Sprintf("%.2f / %.2f = **%.2f**", median(now), median(before), median(now)/median(before))
}

// measure gives a node of each program the history, and lets others join them in turns. It also
// returns the size of the live data.
func (h history) measure(ctx context.Context, o options, dir string) (found [2]joins, live float64, err error) {
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	var nodes []*cluster
	defer func() {
		for _, c := range nodes {
			err = errors.Join(err, c.sdk.Close())
			c.Close()
		}
	}()
	for i, bin := range []string{o.Bin, o.before} {
		o.Bin, o.port, o.single = bin, o.port+testbed.Ports, true
		c, err := startCluster(ctx, o, filepath.Join(dir, fmt.Sprint(i)))
		if err != nil {
			return found, 0, err
		}
		nodes = append(nodes, c)
		if err := h.write(ctx, c); err != nil {
			return found, 0, err
		}
	}
	live = metric(nodes[0].Leader, "live_bytes")
	for i := 0; i < len(nodes) && err == nil; i++ {
		found[i].sent, found[i].memory, err = nodes[i].countJoin(ctx)
	}
	for turn := 0; turn < 2*joinRounds && err == nil; turn++ {
		c, f, cold, warm := nodes[turn%2], &found[turn%2], new(run), new(run)
		f.cold, f.warm = append(f.cold, cold), append(f.warm, warm)
		err = errors.Join(machine.DropFromCache(c.Leader.Dir), c.join(ctx, cold, fmt.Sprint("cold", turn)), c.join(ctx, warm, fmt.Sprint("warm", turn)))
	}
	return found, live, err
}

func (h history) write(ctx context.Context, c *cluster) (err error) {
	const step, waitingJobs = 500, 4000
	value := func() []byte {
		random := make([]byte, h.valueBytes)
		_, _ = rand.Read(random) // never fails
		return random
	}
	for at := 0; at < max(h.keys, 1)*h.times && err == nil; at += step {
		command := []any{"MSET"}
		if h.keys == 0 {
			command = []any{"RPUSH", "queue"}
		}
		for i := range step {
			if h.keys > 0 {
				command = append(command, fmt.Sprintf("key:%012d", (at+i)%h.keys))
			}
			command = append(command, value())
		}
		if _, err = c.sdk.Do(ctx, command...); err == nil && h.keys == 0 && at >= waitingJobs {
			_, err = c.sdk.Do(ctx, "LPOP", "queue", step)
		}
	}
	return err
}

// countJoin returns how much the leader writes while a node joins, and how much its memory grows.
func (c *cluster) countJoin(ctx context.Context) (sent, memory int64, err error) {
	pid := c.Leader.PID()
	written := func() int64 {
		text, _ := machine.Field(fmt.Sprintf("/proc/%d/io", pid), "wchar")
		n, _ := strconv.ParseInt(text, 10, 64) // a 0 shows in the result
		return n
	}
	for last := int64(0); written()-last > 64<<10 && ctx.Err() == nil; time.Sleep(2 * time.Second) { // until its merges have ended
		last = written()
	}
	before, least := written(), machine.MemoryBytes(pid)
	running, stop := context.WithCancel(ctx)
	var sampler sync.WaitGroup
	sampler.Go(func() {
		for ; running.Err() == nil; time.Sleep(sampleEvery) {
			now := machine.MemoryBytes(pid)
			least, memory = min(least, now), max(memory, now-least)
		}
	})
	err = c.join(ctx, &run{alone: true}, "alone")
	stop()
	sampler.Wait()
	return written() - before, memory, err
}
