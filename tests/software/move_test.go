package software

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/raftcask/raftcask/internal/rig"
)

// TestQueuesMoveInAndOutWhileTheyWork follows from-redis.md with real workers: from a Redis into
// the cluster, and on to another Redis. Each cut-over finds jobs that wait, are scheduled or have
// failed.
func TestQueuesMoveInAndOutWhileTheyWork(t *testing.T) {
	t.Parallel()
	binary, addrs := buildProgram(t), startCluster(t)
	_, node := findRoles(t, addrs)
	old, fresh := rig.StartRedis(t), rig.StartRedis(t)
	f := &fleet{t: t, own: node}
	for _, p := range queuePrograms {
		if p.name != "Celery" { // two queues are enough, and it takes longest to start
			f.queues = append(f.queues, startQueue(t, p, old))
		}
	}
	for _, step := range []struct{ verb, redis, target string }{{"import", old, node.Options().Addr}, {"export", fresh, fresh}} {
		m := startMove(t, binary, step.verb, "redis://"+step.redis, "--follow", "--addr", strings.Join(addrs, ","))
		var err error
		if f.busy(step.verb, f.queues, func() { err = m.awaitReady() }); err != nil {
			t.Fatal(err)
		}
		for _, q := range f.queues {
			err = errors.Join(err, q.stopWithBacklog())
		}
		if err := errors.Join(err, m.cutOver()); err != nil {
			t.Fatal(err)
		}
		for _, q := range f.queues {
			q.startAt(step.target)
		}
	}
	f.each("the end", f.queues, func(q *queueRun) error { return errors.Join(q.await(q.enqueued), q.finish()) })
}

// runningMove is a command with --follow.
type runningMove struct {
	cmd   *exec.Cmd
	input io.Writer
	lines *bufio.Scanner
	said  strings.Builder
}

func startMove(t *testing.T, binary string, args ...string) *runningMove {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 4*testTimeout)
	t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, binary, args...)
	input, err1 := cmd.StdinPipe()
	output, err2 := cmd.StderrPipe()
	if err := errors.Join(err1, err2, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	return &runningMove{cmd: cmd, input: input, lines: bufio.NewScanner(output)}
}

func (m *runningMove) awaitReady() error {
	for m.lines.Scan() {
		if fmt.Fprintln(&m.said, m.lines.Text()); strings.HasPrefix(m.lines.Text(), "raftcask: ready:") {
			return nil
		}
	}
	return fmt.Errorf("the move has ended: %s", &m.said)
}

func (m *runningMove) cutOver() error {
	_, err := io.WriteString(m.input, "\n")
	for m.lines.Scan() {
		fmt.Fprintln(&m.said, m.lines.Text())
	}
	if err := errors.Join(err, m.cmd.Wait()); err != nil {
		return fmt.Errorf("%w: %s", err, &m.said)
	}
	return nil
}

// stopWithBacklog stops the worker in order, enqueues jobs of all kinds, and ends the producer.
func (r *queueRun) stopWithBacklog() error {
	if r.name == "RQ" { // at SIGTERM, it loses a job that it has just taken, also beside Redis
		if err := r.await(r.enqueued); err != nil {
			return err
		}
	}
	if err := syscall.Kill(r.worker.pid, syscall.SIGTERM); err != nil {
		return err
	}
	<-r.worker.done
	for range allKinds {
		r.ahead = nil // nobody does the jobs now
		if err := r.produce(1, allKinds); err != nil {
			return err
		}
	}
	err := syscall.Kill(r.producer.pid, syscall.SIGKILL)
	<-r.producer.done
	return err
}
