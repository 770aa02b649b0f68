package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/raftcask/raftcask/internal/rig"
)

var errHung = errors.New("the call hangs")

// producer is the process that enqueues the jobs of a library.
type producer struct {
	process *rig.Process
	in      io.Writer
	answers *bufio.Scanner
}

// produce enqueues one job after another, and replaces a producer that hangs. It does not repeat an
// enqueue that has failed.
func (a *app) produce(ctx context.Context) error {
	for {
		err := a.runProducer(ctx)
		if !errors.Is(err, errHung) {
			return err
		}
		a.hung = append(a.hung, err.Error())
	}
}

func (a *app) runProducer(ctx context.Context) error {
	cmd := a.command(producerHost, a.producer)
	in, err1 := cmd.StdinPipe()
	out, err2 := cmd.StdoutPipe()
	if err := errors.Join(err1, err2); err != nil {
		return err
	}
	process, err := rig.Start(cmd)
	if err != nil {
		return err
	}
	p := &producer{process, in, bufio.NewScanner(out)}
	defer p.kill()
	context.AfterFunc(ctx, p.kill)
	for !a.finished.Load() {
		n := a.asked.Add(1)
		acknowledged, err := p.enqueue(a.jobName(n))
		switch {
		case err != nil:
			return fmt.Errorf("%s: %w", a.name, err)
		case acknowledged:
			a.enqueued = append(a.enqueued, a.jobName(n))
			a.newest.Store(n)
		default:
			a.refused++
		}
		a.pace()
	}
	_, err = p.enqueue(lastJob)
	return err
}

func (p *producer) kill() { _ = p.process.Kill() } // it is a child of this process

// enqueue kills the producer if it hangs.
func (p *producer) enqueue(job string) (acknowledged bool, err error) {
	watchdog := time.AfterFunc(hungAfter, p.kill)
	_, err = io.WriteString(p.in, job+"\n")
	answered := err == nil && p.answers.Scan()
	inTime := watchdog.Stop()
	switch {
	case !inTime:
		return false, fmt.Errorf("%s: %w", job, errHung)
	case !answered:
		return false, errors.New("the producer has ended")
	}
	return p.answers.Text() == job, nil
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
