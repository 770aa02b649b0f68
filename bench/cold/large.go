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
	"strings"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/bench/internal/testbed"
	"github.com/raftcask/raftcask/internal/rig"
)

// large is a cluster with many keys, on the machine's own disk.
type large struct {
	cluster
	bin, dir string
	keys     int
	away     atomic.Int32 // the node that restarts, which a balancer would avoid
}

// largeSteps run in this order. Each returns the cells of its columns.
var largeSteps = []func(*large, context.Context) (string, error){(*large).failover, (*large).rollingRestart, (*large).returningFollower, (*large).backup}

func measureLarge(ctx context.Context, o options, page io.Writer) error {
	fmt.Fprint(page, "\n## Many keys\n\nThree nodes on the machine's own disk, with values of 100 bytes. Times are in seconds. A pause is the longest time that a client needed\n"+
		"for a SET and a RANGE. The follower has missed new values for a fifth of the keys.\n\n"+
		"| keys | pause in a failover | rolling restart | its pause | follower returns | by a whole copy | backup | its pause |\n|---:|---:|---:|---:|---:|---|---:|---:|\n")
	for _, keys := range []int{o.keys / 10, o.keys} {
		l := &large{bin: o.Bin, dir: filepath.Join(o.Dir, "large"), keys: keys}
		cells, err := l.run(ctx, o.port)
		if err != nil {
			return err
		}
		fmt.Fprintf(page, "| %d | %s |\n", keys, strings.Join(cells, " | "))
	}
	return nil
}

func (l *large) run(ctx context.Context, port int) (cells []string, err error) {
	defer func() { err = errors.Join(err, os.RemoveAll(l.dir)) }()
	l.Cluster, err = testbed.Start(ctx, testbed.Options{Bin: l.bin, Dir: l.dir, Port: port})
	if err != nil {
		return nil, err
	}
	defer l.Close()
	if err := l.write(ctx, l.keys); err != nil {
		return nil, err
	}
	for _, step := range largeSteps {
		if err := l.AwaitReady(ctx); err != nil {
			return nil, err
		}
		cell, err := step(l, ctx)
		if err != nil {
			return nil, err
		}
		cells = append(cells, cell)
	}
	return cells, nil
}

func (l *large) write(ctx context.Context, keys int) error {
	const batch, scatter = 100, 0x9e3779b97f4a7c15
	_, err := send(ctx, l.atLeader(), 32, keys/batch, timeout, func(i int) [][]string {
		args := []string{"MSET"}
		for k := range batch {
			args = append(args, fmt.Sprintf("session:%016x", uint64(i*batch+k)*scatter), small[:100])
		}
		return [][]string{args}
	})
	return err
}

// probe returns when any node has answered a write, and a read that needs the keys in order.
func (l *large) probe(ctx context.Context) error {
	node := int(l.away.Load())
	return rig.Until(ctx, timeout, func() error {
		node++
		c, err := dial(l.Nodes[node%len(l.Nodes)].RespAddr)
		if err != nil {
			return err
		}
		defer c.close()
		return c.do([]string{"SET", "probe", "x"}, []string{"RANGE", "session:", "COUNT", "1"})
	})
}

// watch returns the time of work, and that of the longest probe meanwhile.
func (l *large) watch(ctx context.Context, work func() error) (string, error) {
	began, done := time.Now(), make(chan error, 1)
	go func() { done <- work() }()
	var pause time.Duration
	for {
		select {
		case err := <-done:
			return fmt.Sprintf("%.1f | %.2f", time.Since(began).Seconds(), pause.Seconds()), err
		case sent := <-time.After(20 * time.Millisecond):
			if err := l.probe(ctx); err != nil {
				return "", errors.Join(err, <-done)
			}
			pause = max(pause, time.Since(sent))
		}
	}
}

func (l *large) failover(ctx context.Context) (string, error) {
	began := time.Now()
	err := errors.Join(l.Leader.Kill(), l.probe(ctx))
	pause := time.Since(began)
	return fmt.Sprintf("%.2f", pause.Seconds()), errors.Join(err, l.Leader.Start())
}

func (l *large) rollingRestart(ctx context.Context) (string, error) {
	return l.watch(ctx, func() error {
		for _, node := range append(l.Followers(), l.Leader) {
			l.away.Store(int32(slices.Index(l.Nodes, node)))
			if err := errors.Join(node.Stop(timeout), node.Start()); err != nil {
				return err
			}
			if err := l.AwaitReady(ctx); err != nil {
				return err
			}
		}
		return nil
	})
}

func (l *large) returningFollower(ctx context.Context) (string, error) {
	node := l.Followers()[0]
	if err := errors.Join(node.Stop(timeout), l.write(ctx, l.keys/5)); err != nil {
		return "", err
	}
	began := time.Now()
	if err := node.Start(); err != nil {
		return "", err
	}
	err := l.AwaitReady(ctx)
	return fmt.Sprintf("%.1f | %t", time.Since(began).Seconds(), node.Metric("raftcask_snapshots_adopted_total") > 0), err
}

func (l *large) backup(ctx context.Context) (string, error) {
	return l.watch(ctx, func() error {
		_, err := outputOf(exec.CommandContext(ctx, l.bin, "backup", "--addr", l.atLeader()[0], filepath.Join(l.dir, "backup")))
		return err
	})
}
