package software

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/raftcask/raftcask/internal/rig"
)

// queueProgram is a job queue with a real worker. Both of its commands run in testdata, with the
// node's URL in NODE. With TLS, NODE_QUERY has what Python's libraries need after the database.
//
// The producer reads the names of jobs, and repeats each name when its job is enqueued. At the end
// of its input, it checks the results, and what the queue's dashboard shows. The worker adds a
// line with the time to the file with the job's name in the directory DONE. Words in the name say
// what else a job does:
//
//	retry   fails once
//	later   is scheduled
//	chain   follows another job; not in Sidekiq
//	chord   follows several other jobs; not in Sidekiq
//	group   is enqueued together with another job; only in Celery
//	busy    waits while DONE has a file "hold", and then takes 10 to 30 ms
//	stuck   in its first run, works for 2 s, writes its process id to NAME.pid, and hangs
//
// "busy" may be followed by one of the words above it. With the argument "check", the producer
// reads the names of jobs that have run, and adds those with a wrong outcome to the file
// DONE/wrong. Workers add to that file too. bench/queues runs these programs as well.
type queueProgram struct {
	name             string
	db               int // of its queue
	worker, producer string
	system           system
}

var queuePrograms = []queueProgram{
	{name: "Sidekiq", db: 1, worker: "sidekiq --require ./sidekiq_jobs.rb --concurrency 4", producer: "ruby sidekiq_jobs.rb"},
	{name: "Celery", db: 2, worker: "/usr/bin/python3 -m celery --app celery_jobs worker --concurrency 2", producer: "/usr/bin/python3 celery_jobs.py"},
	{name: "RQ", db: 4, worker: "rq worker --with-scheduler --url $NODE/4$NODE_QUERY", producer: "/usr/bin/python3 rq_jobs.py"},
}

// user returns the name of the program's user in docs/queues.md.
func (p queueProgram) user() string { return strings.ToLower(p.name) }

func connect(t *testing.T, addr string) *goredis.Client {
	client := goredis.NewClient(&goredis.Options{Addr: addr})
	t.Cleanup(func() { _ = client.Close() })
	return client
}

// findRoles waits until the cluster can hold collections, and returns clients of two of its nodes.
func findRoles(t *testing.T, addrs []string) (leader, follower *goredis.Client) {
	t.Helper()
	var clients []*goredis.Client
	for _, addr := range addrs {
		clients = append(clients, connect(t, addr))
	}
	return rolesOf(t, clients)
}

func rolesOf(t *testing.T, clients []*goredis.Client) (leader, follower *goredis.Client) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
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
	t         *testing.T
	dir, addr string
	env       []string // overrides the variables for a bare server
	producer  *process
	worker    *process
	in        io.WriteCloser // of the producer
	answers   *bufio.Scanner

	asked     int      // how many jobs the producer has got
	enqueued  []string // the jobs that were acknowledged
	ahead     []string // the last plain ones of them, which may not be done yet
	mayRepeat []string // the jobs whose delivery a killed node may not have confirmed
}

// process is a program that is killed, with all its children, when the test ends.
type process struct {
	pid  int
	done chan struct{}
	err  error // set before done is closed
}

func startQueue(t *testing.T, p queueProgram, addr string) *queueRun {
	t.Helper()
	r := &queueRun{queueProgram: p, t: t, dir: t.TempDir()}
	r.startAt(addr)
	return r
}

// startAt starts the worker and the producer, with the address of a server.
func (r *queueRun) startAt(addr string) {
	t, p := r.t, r.queueProgram
	t.Helper()
	r.addr = addr
	log, err := os.Create(filepath.Join(r.dir, "log"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = log.Close() }() // the children have their own descriptors
	worker, producer := r.command(p.worker, log), r.command(p.producer, log)
	worker.Stdout = log
	in, err1 := producer.StdinPipe()
	out, err2 := producer.StdoutPipe()
	if err := errors.Join(err1, err2); err != nil {
		t.Fatal(err)
	}
	r.worker, r.producer, r.in, r.answers = r.start(worker), r.start(producer), in, bufio.NewScanner(out)
}

func (r *queueRun) command(line string, log *os.File) *exec.Cmd {
	cmd := commandIn(r.t.Context(), r.system, "sh", "-c", "exec "+line)
	cmd.Dir, cmd.Stderr = "testdata", log
	cmd.Env = append(os.Environ(), "NODE=redis://"+r.addr, "DONE="+r.dir, "PYTHONDONTWRITEBYTECODE=1")
	cmd.Env = append(cmd.Env, r.env...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	return cmd
}

// system says whose libraries a program uses.
type system string

const (
	debian13 system = ""          // the manual describes these
	debian12 system = "Debian 12" // this machine's own
)

func commandIn(ctx context.Context, s system, args ...string) *exec.Cmd {
	if s == debian13 {
		args = rig.Debian13(args...)
	}
	return exec.CommandContext(ctx, args[0], args[1:]...)
}

func (r *queueRun) start(cmd *exec.Cmd) *process {
	r.t.Helper()
	if err := cmd.Start(); err != nil {
		r.t.Fatal(err)
	}
	p := &process{pid: cmd.Process.Pid, done: make(chan struct{})}
	go func() {
		defer close(p.done)
		p.err = cmd.Wait()
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // fails if it has left no children
	}()
	r.t.Cleanup(func() { <-p.done })
	return p
}

// ended returns an error if the worker has exited, even with code 0.
func (r *queueRun) ended() error {
	select {
	case <-r.worker.done:
		return errors.Join(errors.New("the worker has exited"), r.worker.err)
	default:
		return nil
	}
}

// log returns the end of what both programs have written.
func (r *queueRun) log() []byte {
	log, _ := os.ReadFile(filepath.Join(r.dir, "log")) // it only explains another failure
	return log[max(len(log)-4000, 0):]
}

var (
	allKinds  = []string{"plain", "retry", "plain", "later", "plain"}
	plainKind = allKinds[:1]
	busyKind  = []string{"busy"}
	busyKinds = []string{"busy", "busy-chain", "busy", "busy-chord", "busy-group"}
)

// produce enqueues n jobs. It stays a few jobs ahead of the worker, which is therefore busy.
func (r *queueRun) produce(n int, kinds []string) error {
	for range n {
		name := kinds[r.asked%len(kinds)] + strconv.Itoa(r.asked)
		r.asked++
		watchdog := time.AfterFunc(testTimeout, func() { _ = syscall.Kill(r.producer.pid, syscall.SIGKILL) })
		_, err := fmt.Fprintln(r.in, name)
		answered := err == nil && r.answers.Scan()
		watchdog.Stop()
		if !answered {
			return errors.New("the producer has ended, or hangs")
		}
		if answer := r.answers.Text(); answer != name {
			return fmt.Errorf("enqueue %s: %s", name, answer)
		}
		if r.enqueued = append(r.enqueued, name); strings.HasPrefix(name, "plain") {
			r.ahead = append(r.ahead, name)
		}
		if len(r.ahead) > 3 {
			if err := r.await(r.ahead[:1]); err != nil {
				return err
			}
			r.ahead = r.ahead[1:]
		}
	}
	return nil
}

// finish checks that no plain job has run twice, and lets the producer make its own checks.
func (r *queueRun) finish() error {
	for _, name := range r.enqueued {
		times, err := os.ReadFile(filepath.Join(r.dir, name))
		runs := strings.Fields(string(times))
		once := strings.HasPrefix(name, "plain") && !slices.Contains(r.mayRepeat, name)
		if err != nil || once && len(runs) > 1 {
			return errors.Join(fmt.Errorf("%s has run %d times", name, len(runs)), err)
		}
	}
	r.t.Logf("%s: %d jobs", r.name, len(r.enqueued))
	err := r.in.Close()
	<-r.producer.done
	return errors.Join(err, r.producer.err)
}

// checkOutcomes waits until the library has stored the right outcome for each job.
func (r *queueRun) checkOutcomes() error {
	path := filepath.Join(r.dir, "wrong")
	if noted, err := os.ReadFile(path); err == nil {
		return fmt.Errorf("wrong outcomes:\n%s", noted)
	}
	ctx, cancel := context.WithTimeout(r.t.Context(), testTimeout)
	defer cancel()
	return poll(ctx, func() error {
		check := r.command(r.queueProgram.producer+" check", os.Stderr)
		check.Stdin = strings.NewReader(strings.Join(r.enqueued, "\n"))
		err := check.Run()
		if found, _ := os.ReadFile(path); len(found) > 0 { // a job may still be running
			return errors.Join(fmt.Errorf("wrong outcomes:\n%s", found), os.Remove(path))
		}
		return err
	})
}

// await waits until the worker has done the jobs. On a busy machine, RQ needs over a second for
// each job of a backlog.
func (r *queueRun) await(jobs []string) error {
	return r.awaitWithin(testTimeout+time.Duration(len(jobs))*2*time.Second, jobs)
}

func (r *queueRun) awaitWithin(timeout time.Duration, jobs []string) error {
	ctx, cancel := context.WithTimeout(r.t.Context(), timeout)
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
	ctx, cancel := context.WithTimeout(t.Context(), 2*testTimeout)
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
