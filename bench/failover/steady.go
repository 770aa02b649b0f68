package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"
)

// steadyRun has the figures of a long run in which no node was stopped.
type steadyRun struct {
	length    time.Duration
	elections uint64 // terms that began
	writes    uint64
	gap       gap
	diskBytes int64 // written by keepDiskBusy
}

// steady lets clients write through all nodes beside a busy disk, and counts the elections.
func steady(ctx context.Context, o *options, stdout io.Writer) (r steadyRun, err error) {
	err = withCluster(ctx, o, "raftcask", false, func(c *cluster) error {
		load, err := startLoad(ctx, c, c.nodes)
		if err != nil {
			return err
		}
		r, err = countElections(ctx, &raftcaskSystem{o.raftcask, c}, load, c.dir, o.steady, stdout)
		return errors.Join(err, load.close())
	})
	return r, err
}

func countElections(ctx context.Context, c *raftcaskSystem, load *load, dir string, length time.Duration, stdout io.Writer) (steadyRun, error) {
	if err := sleep(ctx, warmUp); err != nil {
		return steadyRun{}, err
	}
	_, before, err := c.status(ctx)
	if err != nil {
		return steadyRun{}, err
	}
	load.mark()
	written, start := load.count(), time.Now()
	disk, rest := context.WithCancel(ctx)
	defer rest()
	type outcome struct {
		bytes int64
		err   error
	}
	busy := make(chan outcome, 1)
	go func() { // the call of rest below ends this goroutine, which is then awaited
		n, err := keepDiskBusy(disk, filepath.Join(dir, "busy"))
		busy <- outcome{n, err}
	}()
	for elapsed := time.Duration(0); elapsed < length; elapsed = time.Since(start) {
		if err := sleep(ctx, min(length-elapsed, time.Minute)); err != nil {
			return steadyRun{}, err
		}
		fmt.Fprintf(stdout, "steady, %v: %d writes\n", time.Since(start).Round(time.Second), load.count()-written)
	}
	r := steadyRun{length: time.Since(start), gap: load.sinceMark(), writes: load.count() - written}
	rest()
	end := <-busy
	_, after, err := c.status(ctx)
	r.elections, r.diskBytes = after-before, end.bytes
	return r, errors.Join(err, end.err)
}

// keepDiskBusy overwrites one file of 256 MiB again and again. It writes and syncs 8 MiB, and then
// pauses for as long as that took.
func keepDiskBusy(ctx context.Context, name string) (written int64, err error) {
	f, err := os.Create(name)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, f.Close(), os.Remove(name)) }()
	piece := make([]byte, 8<<20)
	for i := int64(0); ; i++ {
		start := time.Now()
		if _, err := f.WriteAt(piece, i%32*int64(len(piece))); err != nil {
			return written, err
		}
		if err := f.Sync(); err != nil {
			return written, err
		}
		written += int64(len(piece))
		if sleep(ctx, time.Since(start)) != nil {
			return written, nil // the run is over
		}
	}
}
