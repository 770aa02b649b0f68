package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/raftcask/raftcask/bench/internal/machine"
	"github.com/raftcask/raftcask/internal/rig"
)

const (
	startTimeout = 30 * time.Minute
)

// node is a cluster of one node.
type node struct {
	bin, dir string
	port     int
	form     keyForm

	process *rig.Process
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

func (n *node) addr() string { return n.addrAt(0) }

func (n *node) addrAt(offset int) string { return fmt.Sprint("127.0.0.1:", n.port+offset) }

func (n *node) restart(ctx context.Context, signal syscall.Signal) (restart, error) {
	began := time.Now()
	n.end(signal)
	ending := time.Since(began)
	r, err := n.start(ctx)
	r.ending = ending
	return r, err
}

// end sends a signal, and waits for the end of the process.
func (n *node) end(signal syscall.Signal) {
	if n.process != nil {
		_ = n.process.Signal(signal)        // fails if the process has ended
		_, _ = n.process.Wait(startTimeout) // the next start fails if it still runs
	}
}

// start returns when the node has sorted its keys.
func (n *node) start(ctx context.Context) (r restart, err error) {
	// Without --leader-wait, the node refuses what it cannot answer yet, so await can look at its
	// memory meanwhile.
	cmd := exec.Command(n.bin, "serve", "--id", "n1", "--data", filepath.Join(n.dir, "data"), "--leader-wait", "0", "--max-memory", "0",
		"--resp-addr", n.addr(), "--http-addr", n.addrAt(1), "--peer-addr", n.addrAt(2), "--gossip-addr", n.addrAt(3))
	began := time.Now()
	if n.process, err = rig.StartLogged(cmd, filepath.Join(n.dir, "log")); err != nil {
		return r, err
	}
	if err := n.await(ctx, &r, "GET", n.form.key(0)); err != nil {
		return r, err
	}
	r.untilGet, r.workForGet = time.Since(began), n.processorTime()
	err = n.await(ctx, &r, "RANGE", n.form.key(0))
	r.untilRange, r.workForRange = time.Since(began), n.processorTime()
	return r, err
}

// await repeats a command until it succeeds, and notes the node's memory.
func (n *node) await(ctx context.Context, r *restart, args ...string) error {
	return n.process.Await(ctx, startTimeout, func() error {
		ctx, cancel := context.WithTimeout(ctx, startTimeout)
		defer cancel()
		_, err := do(ctx, n.addr(), args...)
		r.peakBytes = max(r.peakBytes, n.memoryBytes())
		return err
	})
}

// memoryBytes returns 0 if the process has ended.
func (n *node) memoryBytes() int64 {
	text, _ := machine.Field(fmt.Sprintf("/proc/%d/status", n.process.PID()), "RssAnon")
	kib, _ := strconv.ParseInt(strings.TrimSuffix(text, " kB"), 10, 64)
	return kib << 10
}

// processorTime returns 0 if the process has ended.
func (n *node) processorTime() time.Duration {
	var t unix.Timespec
	_ = unix.ClockGettime(int32(^n.process.PID()<<3|2), &t) // the id that clock_getcpuclockid(3) makes
	return time.Duration(t.Nano())
}

func (n *node) diskBytes() (bytes int64, err error) {
	err = filepath.Walk(filepath.Join(n.dir, "data"), func(_ string, info fs.FileInfo, err error) error {
		if errors.Is(err, fs.ErrNotExist) { // the node renames and removes files meanwhile
			return nil
		} else if err != nil {
			return err
		}
		if stat, ok := info.Sys().(*syscall.Stat_t); ok {
			bytes += stat.Blocks * 512
		}
		return nil
	})
	return bytes, err
}
