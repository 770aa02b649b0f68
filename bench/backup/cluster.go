package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/raftcask/raftcask/bench/internal/machine"
	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/internal/rig"
)

const (
	valueBytes  = 64 << 10
	writers     = 8
	writerPause = 2 * time.Millisecond
	idleTime    = 3 * time.Second
	sampleEvery = 10 * time.Millisecond
)

// cluster is a running "raftcask dev".
type cluster struct {
	bin, dir string
	dev      *rig.Process
	addrs    []string
	sdk      *client.Client
	distinct bool     // all values differ, so that no compression gains anything
	env      []string // of the commands that are measured; nil: that of this process

	followerAddr, followerDir, followerPID string
}

func startCluster(ctx context.Context, o options, dir string) (*cluster, error) {
	nodes := 3
	if o.bucket {
		nodes = 1
	}
	dev, err := rig.StartLogged(exec.Command(o.Bin, "dev", "--nodes", strconv.Itoa(nodes), "--dir", filepath.Join(dir, "nodes"), "--resp-port", strconv.Itoa(o.port)), filepath.Join(dir, "dev.log"))
	if err != nil {
		return nil, err
	}
	c := &cluster{bin: o.Bin, dir: dir, dev: dev, addrs: make([]string, nodes), distinct: o.bucket}
	err = dev.Await(ctx, time.Minute, func() error {
		if !strings.Contains("\n"+dev.Output(), "\nready") {
			return errors.New("raftcask dev is not ready: are its ports free?")
		}
		return nil
	})
	if err == nil {
		err = c.connect(ctx, o.port, dir)
	}
	if err != nil {
		return nil, errors.Join(err, c.stop())
	}
	return c, nil
}

// connect opens the SDK, and finds a follower, or the only node.
func (c *cluster) connect(ctx context.Context, port int, dir string) (err error) {
	addrs := c.addrs
	for i := range addrs {
		addrs[i] = fmt.Sprint("127.0.0.1:", port+i)
	}
	if c.sdk, err = client.New(client.Options{Addrs: addrs, Timeout: time.Minute}); err != nil {
		return err
	}
	status, err := exec.CommandContext(ctx, c.bin, "cluster", "status", "--output", "json", "--addr", addrs[0]).Output()
	if err != nil {
		return fmt.Errorf("raftcask cluster status: %w", err)
	}
	follower := 0
	if len(addrs) > 1 && strings.Contains(string(status), `"leader": "n1"`) {
		follower = 1
	}
	c.followerAddr, c.followerDir = addrs[follower], filepath.Join(dir, "nodes", fmt.Sprint("n", follower+1))
	pid, err := os.ReadFile(filepath.Join(c.followerDir, "pid"))
	c.followerPID = strings.TrimSpace(string(pid))
	return err
}

func (c *cluster) stop() (err error) {
	if c.sdk != nil {
		err = c.sdk.Close()
	}
	return errors.Join(err, c.dev.Stop(time.Minute))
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
			r.clientKiB, r.nodeKiB = max(r.clientKiB, memoryKiB(strconv.Itoa(cmd.Process.Pid))), max(r.nodeKiB, memoryKiB(c.followerPID))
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

// memoryKiB returns 0 for a process that has ended.
func memoryKiB(pid string) int {
	text, _ := machine.Field("/proc/"+pid+"/status", "RssAnon")
	n, _ := strconv.Atoi(strings.TrimSuffix(text, " kB"))
	return n
}
