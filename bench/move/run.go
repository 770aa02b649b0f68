package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/raftcask/raftcask/bench/internal/machine"
	"github.com/raftcask/raftcask/bench/internal/testbed"
	"github.com/raftcask/raftcask/internal/rig"
)

const sampleEvery = 47 * time.Millisecond // shares no rhythm with the writes or the command

// servers are the processes of one run.
type servers struct {
	options
	dir     string
	running []*testbed.Cluster
	clients []*redis.Client
}

// run fills a Redis, moves its data into a new cluster, and from there into another Redis.
func run(ctx context.Context, o options, s size) (rows []row, err error) {
	all := &servers{options: o}
	if all.dir, err = os.MkdirTemp(o.Dir, "raftcask-bench-"); err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, all.stop()) }()
	cluster, err := all.startCluster(ctx)
	if err != nil {
		return nil, err
	}
	old, err := all.startRedis(ctx, o.port+50)
	if err == nil {
		err = fill(ctx, old, s)
	}
	if err != nil {
		return nil, err
	}
	in, err := all.move(ctx, row{size: s, verb: "import"}, old, old, cluster)
	if err != nil {
		return nil, err
	}
	fresh, err := all.startRedis(ctx, o.port+51)
	if err != nil {
		return nil, err
	}
	out, err := all.move(ctx, row{size: s, verb: "export"}, fresh, cluster, fresh)
	return []row{in, out}, err
}

func (s *servers) startCluster(ctx context.Context) (*redis.Client, error) {
	return s.start(ctx, testbed.Options{Bin: s.Bin, Port: s.port})
}

func (s *servers) startRedis(ctx context.Context, port int) (*redis.Client, error) {
	return s.start(ctx, testbed.Options{System: testbed.Redis, Bin: "redis-server", Port: port, Single: true, Flags: []string{"--appendonly", "no"}})
}

// start returns a client of the first node.
func (s *servers) start(ctx context.Context, setup testbed.Options) (*redis.Client, error) {
	setup.Dir = filepath.Join(s.dir, strconv.Itoa(setup.Port))
	cluster, err := testbed.Start(ctx, setup)
	if err != nil {
		return nil, err
	}
	c := redis.NewClient(&redis.Options{Addr: cluster.Nodes[0].RespAddr, ReadTimeout: time.Minute, MaxRetries: -1})
	s.running, s.clients = append(s.running, cluster), append(s.clients, c)
	return c, nil
}

func (s *servers) stop() (err error) {
	for i, cluster := range s.running {
		err = errors.Join(err, s.clients[i].Close())
		cluster.Close()
	}
	return errors.Join(err, os.RemoveAll(s.dir))
}

// move measures one command, whose URL names the server other.
func (s *servers) move(ctx context.Context, r row, other, from, to *redis.Client) (_ row, err error) {
	w := startWriter(ctx, from, r.keys)
	defer func() { err = errors.Join(err, w.stop()) }()
	cmd := exec.Command(s.Bin, r.verb, "redis://"+other.Options().Addr, "--follow", "--addr", fmt.Sprint("127.0.0.1:", s.port))
	input, err := cmd.StdinPipe()
	if err != nil {
		return r, err
	}
	began := time.Now()
	p, err := rig.StartLogged(cmd, filepath.Join(s.dir, r.verb+".log"))
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, p.Kill()) }()
	if err := r.watch(ctx, p, func() (bool, error) { return strings.Contains(p.Output(), "raftcask: ready:"), nil }); err != nil {
		return r, err
	}
	r.ready = time.Since(began)
	if err := errors.Join(r.measureLag(ctx, p, w, to, s.follow), w.stop()); err != nil {
		return r, err
	}
	began = time.Now()
	if _, err := io.WriteString(input, "\n"); err != nil {
		return r, err
	}
	if code, err := p.Wait(time.Hour); code != 0 || err != nil {
		return r, errors.Join(err, errors.New(p.Tail()))
	}
	r.pause = time.Since(began)
	return r, sameQueue(ctx, from, to)
}

// watch notes the memory of the command until a condition holds.
func (r *row) watch(ctx context.Context, p *rig.Process, done func() (bool, error)) error {
	for ; p.Running() && ctx.Err() == nil; time.Sleep(sampleEvery) {
		r.peakBytes = max(r.peakBytes, machine.MemoryBytes(p.PID()))
		if over, err := done(); over || err != nil {
			return err
		}
	}
	return errors.Join(ctx.Err(), errors.New(p.Tail()))
}

func (r *row) measureLag(ctx context.Context, p *rig.Process, w *writer, to *redis.Client, d time.Duration) error {
	var lags, queueLags []time.Duration
	began, before := time.Now(), w.writes.Load()
	err := r.watch(ctx, p, func() (bool, error) {
		pipeline := to.Pipeline()
		key, job := pipeline.Get(ctx, clockKey), pipeline.LIndex(ctx, queueKey, 0)
		if _, err := pipeline.Exec(ctx); err != nil {
			return false, fmt.Errorf("read the target: %w", err)
		}
		lags, queueLags = append(lags, age(key.Val())), append(queueLags, age(job.Val()))
		return time.Since(began) >= d, nil
	})
	if err != nil {
		return err
	}
	slices.Sort(lags)
	slices.Sort(queueLags)
	r.lag, r.queueLag = lags[len(lags)/2], queueLags[len(lags)/2]
	r.rate = float64(w.writes.Load()-before) / time.Since(began).Seconds()
	return nil
}

// sameQueue does not take the command's word for it.
func sameQueue(ctx context.Context, from, to *redis.Client) error {
	const page = 10_000
	for start := int64(0); ; start += page {
		want, err1 := from.LRange(ctx, queueKey, start, start+page-1).Result()
		got, err2 := to.LRange(ctx, queueKey, start, start+page-1).Result()
		switch err := errors.Join(err1, err2); {
		case err != nil:
			return err
		case !slices.Equal(want, got):
			return fmt.Errorf("the queues differ after index %d", start)
		case len(want) == 0:
			return nil
		}
	}
}
