package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/raftcask/raftcask/internal/rig"
)

const (
	// The programs and their protocol are those of tests/software/queues_test.go.
	programs = "../tests/software/testdata"
	manual   = "../docs/queues.md"

	// stalledAfter is how long workers may leave jobs waiting before their supervisor restarts them.
	stalledAfter = 30 * time.Second
)

// library is a job queue, and how to run it.
type library struct {
	name, queue               string
	db                        int
	worker, producer, version string // command lines
	processes, connections    int    // of all workers; only connections that pop count
	backlog                   int64  // about a second of work
	// trickle is the time between two jobs, except just before a failure. It keeps the load light.
	trickle time.Duration
}

var libraries = [...]library{
	{
		name: "Sidekiq", queue: "queue:default", db: 1, processes: 1, connections: 10, backlog: 300, trickle: 100 * time.Millisecond,
		worker: "sidekiq --require ./sidekiq_jobs.rb --concurrency 10", producer: "ruby sidekiq_jobs.rb",
		version: "ruby -rsidekiq/version -e 'puts Sidekiq::VERSION'",
	},
	{
		name: "Celery", queue: "celery", db: 2, processes: 1, connections: 1, backlog: 80, trickle: 250 * time.Millisecond,
		worker: "/usr/bin/python3 -m celery --app celery_jobs worker --concurrency 2", producer: "/usr/bin/python3 celery_jobs.py",
		version: "/usr/bin/python3 -c 'import celery; print(celery.__version__)'",
	},
	{
		name: "RQ", queue: "rq:queue:default", db: 4, processes: 2, connections: 2, backlog: 12, trickle: time.Second,
		worker: `/usr/bin/python3 "$SETTINGS"`, producer: "/usr/bin/python3 rq_jobs.py",
		version: "/usr/bin/python3 -c 'import rq; print(rq.VERSION)'",
	},
}

// secureSettings matches the statement of the manual's code that has TLS and the login.
var secureSettings = regexp.MustCompile(`(?ms)^secure = \{.*?\}$`)

// settings returns the code that the manual has for the library, without TLS and a login.
func (l library) settings() ([]byte, error) {
	page, err := os.ReadFile(manual)
	if err != nil {
		return nil, err
	}
	block := regexp.MustCompile("(?s)\n### " + l.name + " .*?```\\w+\n(.*?)```").FindSubmatch(page)
	if block == nil {
		return nil, fmt.Errorf("%s has no settings for %s", manual, l.name)
	}
	return secureSettings.ReplaceAll(block[1], []byte("secure = {}")), nil
}

// app is the producer and the supervised workers of one library on one store.
type app struct {
	library
	dir     string // each job that runs writes a file here
	network *network
	running sync.WaitGroup

	asked, newest atomic.Int64 // the last job that the producer has got, and has acknowledged
	rushUntil     atomic.Int64 // the producer does not pause before this job
	busy          atomic.Bool  // tells the producer to add up to one backlog a second
	finished      atomic.Bool  // tells the producer to end
	stalls        atomic.Int64 // each increment restarts the workers
	restarts      atomic.Int64

	produced chan struct{} // closed when produce has returned; until then, it owns what follows
	enqueued []string      // the acknowledged jobs, in their order
	refused  int
}

func jobName(n int64) string { return fmt.Sprint("busy", n) }

// start runs the programs until ctx ends, and passes their errors to fail. The caller must wait for
// running.
func (a *app) start(ctx context.Context, fail func(error)) error {
	settings, err := a.settings()
	if err := errors.Join(err, os.Mkdir(a.dir, 0o700), os.WriteFile(a.dir+".settings", settings, 0o600)); err != nil {
		return err
	}
	a.produced = make(chan struct{})
	a.running.Go(func() {
		defer close(a.produced)
		if err := a.produce(ctx); err != nil {
			fail(err)
		}
	})
	for range a.processes {
		a.running.Go(func() { fail(a.supervise(ctx)) })
	}
	return nil
}

func (a *app) command(h host, line string) *exec.Cmd {
	cmd := a.network.command(h, "sh", "-c", "exec "+line+` 2>> "$DONE.log"`)
	cmd.Dir = programs
	cmd.Env = append(os.Environ(), "SETTINGS="+a.dir+".settings", "DONE="+a.dir, "NODE=", "PYTHONPATH=.", "PYTHONDONTWRITEBYTECODE=1")
	return cmd
}

// produce enqueues one job after another. It does not repeat an enqueue that has failed.
func (a *app) produce(ctx context.Context) error {
	cmd := a.command(producerHost, a.producer)
	in, err1 := cmd.StdinPipe()
	out, err2 := cmd.StdoutPipe()
	if err := errors.Join(err1, err2); err != nil {
		return err
	}
	p, err := rig.Start(cmd)
	if err != nil {
		return err
	}
	kill := func() { _ = p.Kill() } // it is a child of this process
	defer kill()
	context.AfterFunc(ctx, kill)
	for answers := bufio.NewScanner(out); !a.finished.Load(); {
		n := a.asked.Add(1)
		if _, err := io.WriteString(in, jobName(n)+"\n"); err != nil || !answers.Scan() {
			return fmt.Errorf("the producer of %s has ended", a.name)
		}
		if answers.Text() == jobName(n) {
			a.enqueued = append(a.enqueued, jobName(n))
			a.newest.Store(n)
		} else {
			a.refused++
		}
		a.pace()
	}
	return nil
}

// pace waits until the next job is due.
func (a *app) pace() {
	for began := time.Now(); time.Since(began) < a.trickle && a.asked.Load() >= a.rushUntil.Load(); {
		if a.busy.Load() {
			time.Sleep(time.Second / time.Duration(a.backlog))
			return
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// supervise runs a worker, and starts it again when it has exited or stalled.
func (a *app) supervise(ctx context.Context) error {
	for ctx.Err() == nil {
		p, err := rig.StartLogged(a.command(workerHost, a.worker), a.dir+".log")
		if err != nil {
			return err
		}
		for stalls := a.stalls.Load(); p.Running() && ctx.Err() == nil; sleep(ctx, time.Second/4) {
			if a.stalls.Load() != stalls {
				_ = p.Stop(10 * time.Second) // it is killed if it does not stop
			}
		}
		sleep(ctx, time.Second/2)                                // a child may still run a job
		_, _ = syscall.Kill(-p.PID(), syscall.SIGKILL), p.Kill() // the group may be empty
		a.restarts.Add(1)
	}
	return ctx.Err()
}

func (a *app) hasRun(n int64) bool {
	_, err := os.Stat(filepath.Join(a.dir, jobName(n)))
	return err == nil
}

// awaitNewJob waits until a job has run that was enqueued after the call. It waits for as long as
// older jobs finish, and restarts workers that have stalled.
func (a *app) awaitNewJob(ctx context.Context) error {
	first, began, restarted := a.asked.Load()+1, time.Now(), false
	for ; ctx.Err() == nil; sleep(ctx, time.Second/4) {
		for n := first; n <= a.newest.Load(); n++ {
			if a.hasRun(n) {
				return nil
			}
		}
		done, err := os.Stat(a.dir)
		if err != nil {
			return err
		}
		idle := min(time.Since(began), time.Since(done.ModTime()))
		if idle > stepTimeout {
			return fmt.Errorf("%s has run no job for %v", a.name, stepTimeout)
		}
		started := a.hasRun(1)
		if idle > stalledAfter && started && !restarted {
			a.stalls.Add(1)
			restarted = true
		}
	}
	return ctx.Err()
}

// holdFile keeps all running jobs from finishing while it exists.
func (a *app) holdFile() string { return filepath.Join(a.dir, "hold") }

// buildBacklog makes the holdFile, and fills the queue.
func (a *app) buildBacklog(ctx context.Context) error {
	if err := os.WriteFile(a.holdFile(), nil, 0o600); err != nil {
		return err
	}
	a.rushUntil.Store(a.asked.Load() + a.backlog)
	return poll(ctx, func() error {
		if a.newest.Load() < a.rushUntil.Load() {
			return fmt.Errorf("%s enqueues no jobs", a.name)
		}
		return nil
	})
}
