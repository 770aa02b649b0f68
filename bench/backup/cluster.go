package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/raftcask/raftcask/bench/internal/machine"
	"github.com/raftcask/raftcask/bench/internal/testbed"
	"github.com/raftcask/raftcask/client"
)

const (
	valueBytes  = 64 << 10
	writers     = 8
	writerPause = 2 * time.Millisecond
	idleTime    = 3 * time.Second
	sampleEvery = 10 * time.Millisecond
)

// cluster is the nodes whose data is copied, with a client.
type cluster struct {
	*testbed.Cluster
	bin, dir string
	source   *testbed.Node // a follower, or the only node
	sdk      *client.Client
	distinct bool     // all values differ, so that no compression gains anything
	env      []string // of the commands that are measured; nil: that of this process
}

func startCluster(ctx context.Context, o options, dir string) (*cluster, error) {
	nodes, err := testbed.Start(ctx, testbed.Options{Bin: o.Bin, Dir: dir, Port: o.port, Single: o.single})
	if err != nil {
		return nil, err
	}
	c := &cluster{Cluster: nodes, bin: o.Bin, dir: dir, source: nodes.Leader, distinct: o.bucket}
	if !o.single {
		c.source = c.Followers()[0]
	}
	c.sdk, err = client.New(client.Options{Addrs: c.Addrs(), Timeout: time.Minute})
	if err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// fill writes the keys with the numbers from first up to end.
func (c *cluster) fill(ctx context.Context, first, end int) error {
	const loaders = 1 << 20 / valueBytes * 4
	value := make([]byte, valueBytes)
	_, _ = rand.Read(value) // never fails
	var all sync.WaitGroup
	errs := make([]error, loaders)
	for w := range loaders {
		all.Go(func() {
			value := slices.Clone(value)
			for i := first + w; i < end && errs[w] == nil; i += loaders {
				if c.distinct {
					_, _ = rand.Read(value) // never fails
				}
				errs[w] = c.sdk.Set(ctx, fmt.Sprint("data:", i), value)
			}
		})
	}
	all.Wait()
	return errors.Join(errs...)
}

// measure does one round of r while the writers write.
func (c *cluster) measure(ctx context.Context, r *run, dest string) error {
	if !r.keepDest {
		if err := os.RemoveAll(dest); err != nil {
			return err
		}
	}
	syscall.Sync() // the last round must not slow this one down
	cmd := exec.CommandContext(ctx, c.bin, r.args...)
	if r.args == nil {
		cmd = exec.CommandContext(ctx, "sleep", fmt.Sprint(idleTime.Seconds()))
	}
	var stderr strings.Builder
	r.stdout.Reset()
	cmd.Stdout, cmd.Stderr, cmd.Env = io.Discard, &stderr, c.env
	if slices.Contains(r.args, "json") {
		cmd.Stdout = &r.stdout
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	running, stop := context.WithCancel(ctx)
	var sampler sync.WaitGroup
	defer sampler.Wait()
	defer stop()
	sampler.Go(func() {
		for ; running.Err() == nil; time.Sleep(sampleEvery) {
			r.clientBytes = max(r.clientBytes, machine.MemoryBytes(cmd.Process.Pid))
			r.nodeBytes = max(r.nodeBytes, machine.MemoryBytes(c.source.PID()))
		}
	})
	if err := c.timeBesideWriters(ctx, r, cmd.Wait); err != nil {
		return fmt.Errorf("%w: %s", err, &stderr)
	}
	r.cpu += cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	return nil
}

// timeBesideWriters adds the time of some work to r, and the times of the writes beside it.
func (c *cluster) timeBesideWriters(ctx context.Context, r *run, work func() error) error {
	start := time.Now()
	running, stop := context.WithCancel(ctx)
	var all sync.WaitGroup
	times, errs := make([][]time.Duration, writers), make([]error, writers)
	for w := 0; w < writers && !r.alone; w++ {
		all.Go(func() { times[w], errs[w] = c.write(ctx, running, fmt.Sprint("writer:", w)) })
	}
	err := work()
	r.took += time.Since(start)
	stop()
	all.Wait()
	r.writes = append(r.writes, slices.Concat(times...)...)
	slices.Sort(r.writes)
	return errors.Join(err, errors.Join(errs...))
}

// write returns the time of each write. It makes at least one, and goes on until running ends.
func (c *cluster) write(ctx, running context.Context, key string) (times []time.Duration, err error) {
	for value := make([]byte, 100); err == nil && (len(times) == 0 || running.Err() == nil); time.Sleep(writerPause) {
		start := time.Now()
		err = c.sdk.Set(ctx, key, value)
		times = append(times, time.Since(start))
	}
	return times, err
}
