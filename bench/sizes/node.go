package main

import (
	"context"
	"fmt"
	"syscall"
	"time"

	"github.com/raftcask/raftcask/bench/internal/machine"
	"github.com/raftcask/raftcask/bench/internal/rounds"
	"github.com/raftcask/raftcask/bench/internal/testbed"
)

const startTimeout = 30 * time.Minute

// node is a cluster of one node.
type node struct {
	*testbed.Node
	form keyForm
}

// restart describes one restart. The times until an answer begin at the start of the process.
type restart struct {
	ending, untilGet, untilRange time.Duration
	workForGet, workForRange     time.Duration // the node's processor time until then
	peakBytes                    int64
}

func (r restart) micros(keys int) string {
	each := func(d time.Duration) float64 { return d.Seconds() * 1e6 / float64(keys) }
	return fmt.Sprintf("%.2f / %.2f", each(r.workForGet), each(r.workForRange))
}

func (r restart) times() string {
	return fmt.Sprintf("%.1f / %.1f", r.untilGet.Seconds(), r.untilRange.Seconds())
}

func (n *node) restart(ctx context.Context, signal syscall.Signal) (restart, error) {
	began := time.Now()
	if err := n.Signal(signal); err != nil {
		return restart{}, err
	}
	if _, err := n.Wait(startTimeout); err != nil {
		return restart{}, err
	}
	ending := time.Since(began)
	r, err := n.start(ctx)
	r.ending = ending
	return r, err
}

// start returns when the node has sorted its keys.
func (n *node) start(ctx context.Context) (r restart, err error) {
	began := time.Now()
	if err := n.Start(); err != nil {
		return r, err
	}
	if err := n.await(ctx, &r, "GET", n.form.key(0)); err != nil {
		return r, err
	}
	r.untilGet, r.workForGet = time.Since(began), machine.ProcessorTime(n.PID())
	err = n.await(ctx, &r, "RANGE", n.form.key(0))
	r.untilRange, r.workForRange = time.Since(began), machine.ProcessorTime(n.PID())
	return r, err
}

// await repeats a command until it succeeds, and notes the node's memory.
func (n *node) await(ctx context.Context, r *restart, args ...string) error {
	return n.Await(ctx, startTimeout, func() error {
		ctx, cancel := context.WithTimeout(ctx, startTimeout)
		defer cancel()
		_, err := do(ctx, n.RespAddr, args...)
		r.peakBytes = max(r.peakBytes, machine.MemoryBytes(n.PID()))
		return err
	})
}

// startRounds is high, because each start includes an election after a random time.
const startRounds = 9

// startRatios compare two programs until GET is answered.
type startRatios struct{ time, work rounds.Figures }

// compareStarts restarts the node with each of two programs in turn, on the same data. It leaves
// the first one running.
func (n *node) compareStarts(ctx context.Context, programs ...string) (startRatios, error) {
	restartWith := func(i int, _ time.Duration) (restart, error) {
		n.SetProgram(programs[i])
		return n.restart(ctx, syscall.SIGTERM)
	}
	all, err := rounds.Take(rounds.Plan{Rounds: startRounds}, len(programs), restartWith)
	if err != nil {
		return startRatios{}, err
	}
	ratio := func(of func(restart) float64) rounds.Figures {
		return rounds.Of(all[0], of).Over(rounds.Of(all[1], of))
	}
	_, err = restartWith(0, 0)
	return startRatios{
		time: ratio(func(r restart) float64 { return r.untilGet.Seconds() }),
		work: ratio(func(r restart) float64 { return r.workForGet.Seconds() }),
	}, err
}
