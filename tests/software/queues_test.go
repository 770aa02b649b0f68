package software

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"
)

// queueProgram is a job queue with a real worker. Both of its commands run in testdata, with the
// node's URL in NODE.
//
// The producer reads the names of jobs, and repeats each name when its job is enqueued. At the end
// of its input, it checks the results, and what the queue's dashboard shows. The worker creates a
// file with the job's name in the directory DONE. A job whose name begins with "retry" fails once,
// and one that begins with "later" is scheduled.
type queueProgram struct {
	name             string
	worker, producer string
}

var queuePrograms = []queueProgram{
	{"Sidekiq", "sidekiq --require ./sidekiq_jobs.rb --concurrency 4", "ruby sidekiq_jobs.rb"},
	{"Celery", "/usr/bin/python3 -m celery --app celery_jobs worker --concurrency 2", "/usr/bin/python3 celery_jobs.py"},
	{"RQ", "rq worker --with-scheduler --url $NODE/4", "/usr/bin/python3 rq_jobs.py"},
}

// TestQueuesLoseNoJobWhenTheLeaderDies runs all queues together through one follower, and kills the
// leader while they are busy.
func TestQueuesLoseNoJobWhenTheLeaderDies(t *testing.T) {
	t.Parallel()
	for attempt := 1; ; attempt++ {
		refused, err := runQueues(t)
		switch {
		case err == nil:
			return
		case !refused || attempt == 3:
			t.Fatal(err)
		}
		// These programs drop the job in their hands after any error; see docs/queues.md.
		t.Logf("the election took so long that commands were refused: %v", err)
	}
}

// runQueues also reports whether the follower has refused any command for lack of a leader.
func runQueues(t *testing.T) (refused bool, err error) {
	leader, follower := findRoles(t, startCluster(t))
	pid, err := strconv.Atoi(leader.InfoMap(t.Context(), "server").Item("Server", "process_id"))
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	var busy, all sync.WaitGroup
	var killed atomic.Bool
	errs := make([]error, len(queuePrograms))
	for i, p := range queuePrograms {
		busy.Add(1)
		run := &queueRun{queueProgram: p, dir: t.TempDir(), addr: follower.Options().Addr, busy: sync.OnceFunc(busy.Done), killed: &killed}
		all.Go(func() {
			defer run.busy()
			if err := run.run(ctx); err != nil {
				log, _ := os.ReadFile(filepath.Join(run.dir, "log")) // it may be missing
				errs[i] = fmt.Errorf("%s: %w\n%s", p.name, err, log[max(len(log)-4000, 0):])
			}
			t.Logf("%s: %d jobs", p.name, len(run.enqueued))
		})
	}
	busy.Wait()
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		t.Error(err)
	}
	killed.Store(true)
	all.Wait()
	stats := follower.Info(t.Context(), "errorstats").Val()
	return strings.Contains(stats, "TRYAGAIN") || strings.Contains(stats, "CLUSTERDOWN"), errors.Join(errs...)
}

// findRoles waits until the cluster can hold collections, and returns clients of two of its nodes.
func findRoles(t *testing.T, addrs []string) (leader, follower *goredis.Client) {
	t.Helper()
	var clients []*goredis.Client
	for _, addr := range addrs {
		client := goredis.NewClient(&goredis.Options{Addr: addr})
		t.Cleanup(func() { _ = client.Close() })
		clients = append(clients, client)
	}
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	if err := poll(ctx, func() error {
		i := slices.IndexFunc(clients, func(c *goredis.Client) bool {
			return strings.Contains(c.Info(ctx, "replication").Val(), "role:master")
		})
		if i < 0 {
			return errors.New("no leader")
		}
		leader, follower = clients[i], clients[(i+1)%len(clients)]
		return follower.LLen(ctx, "list").Err()
	}); err != nil {
		t.Fatal(err)
	}
	return leader, follower
}

// poll calls check until it returns nil, or returns its last error when ctx ends.
func poll(ctx context.Context, check func() error) error {
	for {
		if err := check(); err == nil || ctx.Err() != nil {
			return err
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// queueRun is one program in one test.
type queueRun struct {
	queueProgram
	dir, addr string
	busy      func()       // called once the worker has done some jobs
	killed    *atomic.Bool // whether the leader was killed
	enqueued  []string     // the jobs that were acknowledged
}

// command returns a command that is killed with all its children when ctx ends.
func (r *queueRun) command(ctx context.Context, line string, log *os.File) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "sh", "-c", "exec "+line)
	cmd.Dir, cmd.Stderr = "testdata", log
	cmd.Env = append(os.Environ(), "NODE=redis://"+r.addr, "DONE="+r.dir, "PYTHONDONTWRITEBYTECODE=1")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	return cmd
}

func (r *queueRun) run(ctx context.Context) error {
	log, err := os.Create(filepath.Join(r.dir, "log"))
	if err != nil {
		return err
	}
	defer func() { _ = log.Close() }()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	worker, producer := r.command(ctx, r.worker, log), r.command(ctx, r.producer, log)
	worker.Stdout = log
	in, err1 := producer.StdinPipe()
	out, err2 := producer.StdoutPipe()
	if err := errors.Join(err1, err2, worker.Start(), producer.Start()); err != nil {
		return err
	}
	defer func() {
		cancel()
		_, _ = worker.Wait(), producer.Wait() // they were killed
	}()
	answers := bufio.NewScanner(out)
	if err := r.produce(ctx, func(name string) (string, error) {
		if _, err := fmt.Fprintln(in, name); err != nil || !answers.Scan() {
			return "", errors.New("the producer has ended")
		}
		return answers.Text(), nil
	}); err != nil {
		return err
	}
	if err := r.await(ctx, r.enqueued); err != nil {
		return err
	}
	return errors.Join(in.Close(), producer.Wait())
}

// produce enqueues jobs until the leader is dead and 30 more are acknowledged. It stays a few jobs
// ahead of the worker, which is therefore busy when the leader dies.
func (r *queueRun) produce(ctx context.Context, enqueue func(name string) (answer string, err error)) error {
	const ahead = 3
	var plain []string
	for i, after := 0, 0; after < 30; i++ {
		name := []string{"plain", "retry", "plain", "later", "plain"}[i%5] + strconv.Itoa(i)
		answer, err := enqueue(name)
		if err != nil {
			return err
		}
		if answer != name {
			continue
		}
		if r.enqueued = append(r.enqueued, name); r.killed.Load() {
			after++
		}
		if strings.HasPrefix(name, "plain") {
			plain = append(plain, name)
		}
		if len(plain) > ahead {
			if err := r.await(ctx, plain[:1]); err != nil {
				return err
			}
			plain = plain[1:]
		}
		if len(r.enqueued) == 20 {
			r.busy()
		}
	}
	return nil
}

// await waits until the worker has done the jobs.
func (r *queueRun) await(ctx context.Context, jobs []string) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	left := slices.Clone(jobs)
	return poll(ctx, func() error {
		left = slices.DeleteFunc(left, func(name string) bool {
			_, err := os.Stat(filepath.Join(r.dir, name))
			return err == nil
		})
		if len(left) > 0 {
			return fmt.Errorf("these jobs were acknowledged, and are not done: %q", left)
		}
		return nil
	})
}

func TestRedisBenchmarkRunsItsDefaultTests(t *testing.T) {
	t.Parallel()
	_, follower := findRoles(t, startCluster(t))
	host, port, _ := net.SplitHostPort(follower.Options().Addr) // never fails
	ctx, cancel := context.WithTimeout(t.Context(), 2*patience)
	defer cancel()
	var out []byte
	if err := poll(ctx, func() (err error) { // it ends at the first error, also in an election
		out, err = exec.CommandContext(ctx, "redis-benchmark", "-h", host, "-p", port, "-n", "500", "-r", "1000", "--csv").CombinedOutput()
		return err
	}); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for _, test := range []string{"LPUSH", "SADD", "HSET", "SPOP", "ZADD", "ZPOPMIN", "LRANGE_600", "MSET"} {
		if !strings.Contains(string(out), `"`+test) {
			t.Errorf("%s has not run:\n%s", test, out)
		}
	}
}
