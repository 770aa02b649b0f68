package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/raftcask/raftcask/internal/rig"
	"github.com/raftcask/raftcask/internal/rig/checklist"
)

const (
	// The programs and their protocol are those of tests/software/queues_test.go.
	programs = "../tests/software/testdata"

	// scheduleDelay is how far ahead the programs schedule a job.
	scheduleDelay = time.Second

	// stalledAfter is how long workers may leave jobs waiting before their supervisor restarts them.
	stalledAfter = 30 * time.Second

	// hungAfter is how long a call may take before its caller counts as hung.
	hungAfter = time.Minute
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
	// schedules are the sorted sets in which scheduled jobs and retries wait.
	schedules []string
	kinds     []string // The jobs have these kinds in turn.
	// beat is the command line of a program that enqueues the job beatJob every few seconds, if
	// any.
	beat string
}

var libraries = [...]library{
	{
		name: "Sidekiq", queue: "queue:default", db: 1, processes: 1, connections: 10, backlog: 160, trickle: 400 * time.Millisecond,
		worker: "sidekiq --require ./sidekiq_jobs.rb --concurrency 10", producer: "ruby sidekiq_jobs.rb",
		version:   "ruby -rsidekiq/version -e 'puts Sidekiq::VERSION'",
		schedules: []string{"schedule", "retry"}, kinds: []string{retriedKind, plainKind, scheduledKind, plainKind},
	},
	{
		name: "Celery", queue: "celery", db: 2, processes: 1, connections: 1, backlog: 32, trickle: time.Second,
		worker: "/usr/bin/python3 -m celery --app celery_jobs worker --concurrency 2", producer: "/usr/bin/python3 celery_jobs.py",
		version: `/usr/bin/python3 -c 'import celery, redis; print(celery.__version__, "with redis-py", redis.__version__)'`,
		beat:    "/usr/bin/python3 -m celery --app celery_jobs beat",
		kinds:   []string{retriedKind, plainKind, scheduledKind, chainKind, plainKind, chordKind, groupKind},
	},
	{
		name: "RQ", queue: "rq:queue:default", db: 4, processes: 2, connections: 2, backlog: 6, trickle: 4 * time.Second,
		worker: `/usr/bin/python3 -c 'import os, rq_jobs, runpy; runpy.run_path(os.environ["SETTINGS"], run_name="__main__")'`, producer: "/usr/bin/python3 rq_jobs.py",
		version:   "/usr/bin/python3 -c 'import rq; print(rq.VERSION)'",
		schedules: []string{"rq:scheduled:default"}, kinds: []string{retriedKind, plainKind, scheduledKind, chainKind, chordKind},
	},
}

func (l library) user() string { return strings.ToLower(l.name) }

// app is the producer and the supervised workers of one library on one store.
type app struct {
	library
	dir     string // each job that runs writes a file here
	store   *store
	running sync.WaitGroup
	started bool // It is set once awaitNewJob has seen a job.

	asked, newest atomic.Int64 // the last job that the producer has got, and has acknowledged
	rushUntil     atomic.Int64 // the producer does not pause before this job
	busy          atomic.Bool  // tells the producer to add up to one backlog a second
	finished      atomic.Bool  // tells the producer to end
	generation    atomic.Int64 // each increment restarts the workers
	restarts      atomic.Int64

	produced chan struct{} // closed when produce has returned; until then, it owns what follows
	enqueued []string      // the acknowledged jobs, in their order
	refused  int
	hung     []string // the calls that have not ended
}

// The name of a job is its kind and its number.
const (
	plainKind     = "busy"
	scheduledKind = "busy-later"
	retriedKind   = "busy-retry"
	chainKind     = "busy-chain"
	chordKind     = "busy-chord"
	groupKind     = "busy-group"

	beatJob = "beat"
	// The producer enqueues lastJob only when its calls that wait for results have ended.
	lastJob = "last"
)

func (l library) jobName(n int64) string { return fmt.Sprint(l.kinds[n%int64(len(l.kinds))], n) }

func kindOf(job string) string { return strings.TrimRight(job, "0123456789") }

// start runs the programs until ctx ends, and passes their errors to fail. The caller must wait for
// running.
func (a *app) start(ctx context.Context, fail func(error)) error {
	settings, err := a.store.route.settings(a.library)
	if err := errors.Join(err, os.Mkdir(a.dir, 0o700), os.WriteFile(a.dir+".settings", []byte(settings), 0o600)); err != nil {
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
	if a.beat == "" {
		return nil
	}
	beat, err := rig.StartLogged(a.command(workerHost, a.beat), a.dir+".log")
	if err != nil {
		return err
	}
	a.running.Go(func() {
		<-ctx.Done()
		_ = beat.Kill() // it is a child of this process
	})
	return nil
}

func (a *app) command(h host, line string) *exec.Cmd {
	cmd := a.store.network.Command(h, rig.Debian13("sh", "-c", "exec "+line+` 2>> "$DONE.log"`)...)
	cmd.Dir = programs
	cmd.Env = append(os.Environ(), "SETTINGS="+a.dir+".settings", "DONE="+a.dir, "PYTHONPATH=.", "PYTHONDONTWRITEBYTECODE=1",
		"NODE=", // only the settings name the store
		"REDIS_PASSWORD="+checklist.Password, "REDIS_CA="+a.store.files.CA,
		"SSL_CERT_FILE="+os.DevNull) // or redis-py parses all public authorities for each connection
	return cmd
}

// supervise runs a worker, and starts it again when it has exited or generation has risen.
func (a *app) supervise(ctx context.Context) error {
	for ctx.Err() == nil {
		p, err := rig.StartLogged(a.command(workerHost, a.worker), a.dir+".log")
		if err != nil {
			return err
		}
		for generation := a.generation.Load(); p.Running() && ctx.Err() == nil; sleep(ctx, 50*time.Millisecond) {
			if a.generation.Load() != generation {
				_ = p.Stop(stalledAfter) // it is killed if it does not stop
			}
		}
		sleep(ctx, time.Second/2)                                // a child may still run a job
		_, _ = syscall.Kill(-p.PID(), syscall.SIGKILL), p.Kill() // the group may be empty
		a.restarts.Add(1)
	}
	return ctx.Err()
}

// deploy stops all workers with SIGTERM, and returns when their successors are starting.
func (a *app) deploy(ctx context.Context) error {
	want := a.restarts.Load() + int64(a.processes)
	a.generation.Add(1)
	return poll(ctx, func() error {
		if a.restarts.Load() < want {
			return fmt.Errorf("a worker of %s does not stop", a.name)
		}
		return nil
	})
}

func (a *app) hasRun(job string) bool {
	_, err := os.Stat(filepath.Join(a.dir, job))
	return err == nil
}

// awaitNewJob waits until a job has run that was enqueued after the call. It waits for as long as
// older jobs finish, and restarts workers that have stalled.
func (a *app) awaitNewJob(ctx context.Context) error {
	first, began, restarted := a.asked.Load()+1, time.Now(), false
	a.rushUntil.Store(first + 1) // a scheduled job alone would take longer
	for ; ctx.Err() == nil; sleep(ctx, time.Second/4) {
		for n := first; n <= a.newest.Load(); n++ {
			if a.hasRun(a.jobName(n)) {
				a.started = true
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
		if idle > stalledAfter && a.started && !restarted {
			a.generation.Add(1)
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
