package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os/exec"
	"strings"
	"syscall"
	"time"

	etcd "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"

	"github.com/raftcask/raftcask/bench/internal/rounds"
)

// The etcd that moves has so many leases, and so many writers, each of which rests after a put.
const (
	moveLeases     = 1000
	moveWriters    = 16
	moveRest       = 10 * time.Millisecond
	moveValueBytes = 256
)

// measureMove moves an etcd that is in use into raftcask.
func measureMove(ctx context.Context, o options, text io.Writer) error {
	from, err := startCluster(ctx, o, theirs)
	if err != nil {
		return err
	}
	defer from.stop()
	to, err := startCluster(ctx, o, ours)
	if err != nil {
		return err
	}
	defer to.stop()
	if err := errors.Join(from.fill(ctx, "/move/", o.moveKeys, o.moveKeys, moveValueBytes), from.addLocks(ctx)); err != nil {
		return err
	}
	writing, stop := context.WithCancel(ctx)
	defer stop()
	var writers errgroup.Group
	var writes float64
	writers.Go(func() (err error) {
		writes, err = rounds.Rate(writing, moveWriters, time.Hour, func(int) error {
			time.Sleep(moveRest)
			_, err := from.client.Put(ctx, fmt.Sprintf("/move/%08d", rand.IntN(o.moveKeys)), value(moveValueBytes))
			return err
		})
		return err
	})

	sides := []string{"etcd://" + strings.Join(from.Addrs(), ","), "--addr", to.Leader.RespAddr}
	move, began := exec.CommandContext(ctx, o.raftcask, append([]string{"import", "--follow"}, sides...)...), time.Now()
	enter, said, err := startUntilReady(move)
	if err != nil {
		return err
	}
	ready := time.Since(began)
	time.Sleep(o.plan.Length)

	stop()
	began, err = time.Now(), writers.Wait()
	_, enterErr := io.WriteString(enter, "\n")
	rest, readErr := io.ReadAll(said)
	if err := errors.Join(err, enterErr, readErr, move.Wait()); err != nil {
		return fmt.Errorf("the cut-over: %w\n%s", err, rest)
	}
	if _, err := to.client.Put(ctx, "first", ""); err != nil {
		return err
	}
	pause := time.Since(began)
	if out, err := exec.CommandContext(ctx, o.raftcask, append([]string{"verify"}, sides...)...).CombinedOutput(); err != nil {
		return fmt.Errorf("verify: %w\n%s", err, out)
	}
	usage, _ := move.ProcessState.SysUsage().(*syscall.Rusage)
	fmt.Fprintf(text, "\n`import --follow` moves %d keys of %d bytes and %d leases from three members of etcd to three nodes. `verify` passes afterwards.\n\n",
		o.moveKeys, moveValueBytes, moveLeases)
	fmt.Fprintf(text, "| | |\n|---|---:|\n| puts a second in etcd meanwhile | %.0f |\n| copying and comparing, until `ready` | %.1f s |\n", writes, ready.Seconds())
	fmt.Fprintf(text, "| the pause, from stopping the writers until a put in raftcask is answered | %.2f s |\n| most memory of the command | %d MiB |\n",
		pause.Seconds(), usage.Maxrss>>10)
	return nil
}

// addLocks grants leases with a key each.
func (c *cluster) addLocks(ctx context.Context) error {
	all, ctx := errgroup.WithContext(ctx)
	all.SetLimit(callers)
	for i := range moveLeases {
		all.Go(func() error {
			lease, err := c.client.Grant(ctx, 3600)
			if err == nil {
				_, err = c.client.Put(ctx, fmt.Sprint("/lock/", i), "", etcd.WithLease(lease.ID))
			}
			return err
		})
	}
	return all.Wait()
}

// startUntilReady returns the input of a move, and the rest of its messages.
func startUntilReady(move *exec.Cmd) (io.Writer, io.Reader, error) {
	in, inErr := move.StdinPipe()
	out, outErr := move.StderrPipe()
	if err := errors.Join(inErr, outErr, move.Start()); err != nil {
		return nil, nil, err
	}
	for said, last := bufio.NewReader(out), ""; ; {
		line, err := said.ReadString('\n')
		if err != nil {
			return nil, nil, fmt.Errorf("the move has ended: %w: %s", move.Wait(), last)
		}
		if last = line; strings.Contains(line, "ready: ") {
			return in, said, nil
		}
	}
}
