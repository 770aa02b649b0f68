package software

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/raftcask/raftcask/internal/rig/checklist"
)

// TestWorkersLiveThroughRestartsAndCrashes runs all queues side by side, with the address of one
// node. The workers must stay the same processes, and do every job that was acknowledged.
//
// They are busy while other nodes fail. While their own node is away, they wait for jobs: a busy RQ
// worker exits when it cannot connect, also beside Redis.
func TestWorkersLiveThroughRestartsAndCrashes(t *testing.T) {
	t.Parallel()
	c := startChecklistCluster(t)
	leader, own := c.findRoles()
	f := &fleet{t: t, own: own}
	for _, addr := range c.addrs {
		if addr != own.Options().Addr {
			f.others = append(f.others, c.connect(addr))
		}
	}
	for _, p := range queuePrograms {
		if p.name == "Celery" { // if it subscribed, redis-py 6.1 would hang when their node restarts
			p.producer = "env POLLS=1 " + p.producer
		}
		f.queues = append(f.queues, c.startQueue(p, own.Options().Addr))
	}

	f.busy("kill -9 of the leader", f.queues, func() { f.restart(leader, syscall.SIGKILL) })
	f.loseMajority()
	checkPatroni := startPatroni(t, own.Options().Addr, c.files.CA)
	f.busy("a rolling restart of the other nodes", f.queues, func() {
		for _, node := range f.others {
			f.restart(node, syscall.SIGTERM)
		}
	})
	checkNothingDenied(t, own)
	f.idle("a restart of their node", func() { f.restart(own, syscall.SIGTERM) })
	checkPatroni()
	for _, q := range f.queues {
		q.mayRepeat = q.enqueued[len(q.enqueued)-jobsAfterFault:]
	}
	f.idle("kill -9 of their node", func() { f.restart(own, syscall.SIGKILL) })
	f.each("the end", f.queues, (*queueRun).finish)
	checkNothingDenied(t, own)
}

// fleet is a cluster with the workers on it.
type fleet struct {
	t      *testing.T
	own    *goredis.Client // the node of the workers
	others []*goredis.Client
	queues []*queueRun
}

// each calls fn for some queues at the same time, and checks that their workers still run.
func (f *fleet) each(step string, queues []*queueRun, fn func(*queueRun) error) {
	f.t.Helper()
	var all sync.WaitGroup
	for _, q := range queues {
		all.Go(func() {
			if err := errors.Join(fn(q), q.ended()); err != nil {
				f.t.Errorf("%s, %s: %v\n%s\n%s", q.name, step, err, q.log(), f.own.ClientList(f.t.Context()).Val())
			}
		})
	}
	if all.Wait(); f.t.Failed() {
		f.t.FailNow()
	}
}

// busy keeps queues busy before, during and after a fault. No enqueue may fail.
func (f *fleet) busy(step string, queues []*queueRun, fault func()) {
	f.t.Helper()
	var begun sync.WaitGroup
	begun.Add(len(queues))
	over := make(chan struct{})
	defer func() { <-over }()
	go func() {
		defer close(over)
		begun.Wait()
		fault()
	}()
	f.each(step, queues, func(q *queueRun) error {
		err := q.produce(5, allKinds)
		begun.Done()
		for err == nil {
			select {
			case <-over:
				return q.produce(5, allKinds)
			default:
				err = q.produce(1, allKinds)
			}
		}
		return err
	})
}

// loseMajority freezes the other nodes for ten seconds. Sidekiq is idle then, because it gives up a
// command after 5 s: it would lose a job that it was just taking, also beside Redis.
func (f *fleet) loseMajority() {
	f.t.Helper()
	const step = "ten seconds without a majority"
	sidekiq, others := f.queues[:1], f.queues[1:]
	f.each(step, sidekiq, func(q *queueRun) error { return q.await(q.enqueued) })
	f.busy(step, others, func() {
		pids := []int{f.pid(f.others[0]), f.pid(f.others[1])}
		for _, pid := range pids {
			f.signal(pid, syscall.SIGSTOP)
			defer f.signal(pid, syscall.SIGCONT) // both go on after the outage
		}
		time.Sleep(10 * time.Second)
	})
}

const jobsAfterFault = 3

// idle causes a fault while all workers wait for jobs. Afterwards they must do new ones.
func (f *fleet) idle(step string, fault func()) {
	f.t.Helper()
	f.each(step, f.queues, func(q *queueRun) error {
		return errors.Join(q.await(q.enqueued), f.poll(func(ctx context.Context) error {
			for line := range strings.Lines(f.own.ClientList(ctx).Val()) {
				if strings.Contains(line, " flags=b db="+strconv.Itoa(q.db)+" ") {
					return nil
				}
			}
			return errors.New("the worker does not wait for a job")
		}))
	})
	fault()
	f.each(step, f.queues, func(q *queueRun) error {
		// The producer may find its old connection closed.
		return errors.Join(f.poll(func(context.Context) error { return q.produce(jobsAfterFault, plainKind) }), q.await(q.enqueued))
	})
}

// restart ends a node, and returns when "raftcask dev" has started it again and it serves.
func (f *fleet) restart(node *goredis.Client, signal syscall.Signal) {
	old := f.pid(node)
	f.signal(old, signal)
	if err := f.poll(func(ctx context.Context) error {
		if pid, err := pidOf(ctx, node); err != nil || pid == old {
			return errors.Join(err, errors.New("the node has not started again"))
		}
		return node.Exists(ctx, "k").Err()
	}); err != nil {
		f.t.Error(err)
	}
}

func (f *fleet) pid(node *goredis.Client) (pid int) {
	if err := f.poll(func(ctx context.Context) (err error) {
		pid, err = pidOf(ctx, node)
		return err
	}); err != nil {
		f.t.Error(err)
	}
	return pid
}

func pidOf(ctx context.Context, node *goredis.Client) (int, error) {
	return strconv.Atoi(node.InfoMap(ctx, "server").Item("Server", "process_id"))
}

func (f *fleet) signal(pid int, signal syscall.Signal) {
	if pid <= 1 { // the test has failed already, and 0 would mean its own process group
		return
	}
	if err := syscall.Kill(pid, signal); err != nil {
		f.t.Error(err)
	}
}

func (f *fleet) poll(check func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(f.t.Context(), testTimeout)
	defer cancel()
	return poll(ctx, func() error { return check(ctx) })
}

// startPatroni starts a primary that renews its lock through a node. check ends it, and fails the
// test if any renewal has failed.
func startPatroni(t *testing.T, addr, ca string) (check func()) {
	t.Helper()
	resp := netip.MustParseAddrPort(addr)
	web, token := fmt.Sprintf("%v:%d", resp.Addr(), resp.Port()+1000), checklist.User+":"+checklist.Password
	cmd := commandIn(t.Context(), debian13, "/usr/bin/python3", "testdata/patronileader.py", web, ca, token)
	cmd.Env = slices.DeleteFunc(cmd.Environ(), func(v string) bool { return strings.HasPrefix(v, "CONSUL_") })
	var stderr strings.Builder
	cmd.Stderr = &stderr
	in, err1 := cmd.StdinPipe()
	out, err2 := cmd.StdoutPipe()
	if err := errors.Join(err1, err2, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	check = func() {
		t.Helper()
		if err := errors.Join(in.Close(), cmd.Wait()); err != nil {
			t.Fatalf("Patroni: %v\n%s", err, stderr.String())
		}
	}
	if !bufio.NewScanner(out).Scan() {
		check()
	}
	return check
}
