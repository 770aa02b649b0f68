// Command etcd measures the port for etcd's API beside etcd itself, with the same client.
//
//	go run ./etcd -raftcask ../bin/raftcask -etcd ../bin/etcd-v3.7.4
//
// It runs three nodes of each system on loopback, one system after the other, and talks to the
// leader. With -load, it instead fills one node of raftcask, and reports its memory and restart.
// With -move, it measures the pause of a move from etcd to raftcask.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/raftcask/raftcask/bench/internal/machine"
	"github.com/raftcask/raftcask/bench/internal/program"
)

type options struct {
	raftcask, etcd, dir, out string
	only                     string
	port                     int
	each                     time.Duration
	historyMiB, loadMiB      int
	moveKeys                 int
}

func main() { os.Exit(program.Run(os.Args[1:], os.Stdout, os.Stderr, parse, run)) }

func parse(args []string, stderr io.Writer) (o options, err error) {
	fs := flag.NewFlagSet("etcd", flag.ContinueOnError)
	fs.SetOutput(stderr)
	fs.StringVar(&o.raftcask, "raftcask", "../bin/raftcask", "the program raftcask")
	fs.StringVar(&o.etcd, "etcd", "etcd", "the program etcd")
	fs.StringVar(&o.dir, "dir", ".", "where the data is")
	fs.StringVar(&o.out, "out", "", "also write the result to this file")
	fs.StringVar(&o.only, "only", "", "run only the workloads whose names match this regular expression")
	fs.IntVar(&o.port, "port", 17500, "the first of the ports, which go up to 4,005 above it")
	fs.DurationVar(&o.each, "each", 5*time.Second, "how long each workload runs")
	fs.IntVar(&o.historyMiB, "history", 1024, "MiB of history whose space is given back")
	fs.IntVar(&o.loadMiB, "load", 0, "load so many MiB into one node of raftcask, and measure nothing else")
	fs.IntVar(&o.moveKeys, "move", 0, "move an etcd with so many keys into raftcask, and measure nothing else")
	return o, fs.Parse(args)
}

func run(ctx context.Context, o options, stdout io.Writer) (err error) {
	if o.dir, err = os.MkdirTemp(o.dir, "tmp-etcd-"); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(o.dir)) }()
	var text strings.Builder
	host := machine.Describe(ctx, o.dir)
	fmt.Fprintf(&text, "# etcd's API\n\nCommit %s; %d cores of %s; disk %s; load %s. Each write is synced.\n\n", host.Commit, runtime.NumCPU(), host.CPU, host.Disk, host.Load)
	fmt.Fprintf(&text, "Command: `go run ./etcd -each %v -history %d -load %d -move %d -only '%s'`\n\n", o.each, o.historyMiB, o.loadMiB, o.moveKeys, o.only)
	switch {
	case o.loadMiB > 0:
		err = measureLoad(ctx, o, &text)
	case o.moveKeys > 0:
		err = measureMove(ctx, o, &text)
	default:
		err = compare(ctx, o, &text)
	}
	if err == nil && o.out != "" {
		err = os.WriteFile(o.out, []byte(text.String()), 0o644)
	}
	_, printErr := io.WriteString(stdout, text.String())
	return errors.Join(err, printErr)
}

func compare(ctx context.Context, o options, text *strings.Builder) error {
	only, err := regexp.Compile(o.only)
	if err != nil {
		return err
	}
	workloads := slices.DeleteFunc(slices.Clone(workloads), func(w workload) bool { return !only.MatchString(w.name) })
	var results [2][]float64
	for i, c := range []*cluster{newEtcd(o), newRaftcask(o, 3)} {
		err := c.start(ctx)
		for j := 0; j < len(workloads) && err == nil; j++ {
			var result float64
			if result, err = workloads[j].run(ctx, c, o); err != nil {
				err = fmt.Errorf("%s, %s: %w", c.name, workloads[j].name, err)
			}
			results[i] = append(results[i], result)
		}
		if c.stop(); err != nil {
			return err
		}
	}
	text.WriteString("| | etcd | raftcask | × etcd |\n|---|---:|---:|---:|\n")
	for j, w := range workloads {
		fmt.Fprintf(text, "| %s | %.0f | %.0f | %.2f |\n", w.name, results[0][j], results[1][j], results[1][j]/results[0][j])
	}
	return nil
}

func measureLoad(ctx context.Context, o options, text *strings.Builder) error {
	c := newRaftcask(o, 1)
	defer c.stop()
	if err := c.start(ctx); err != nil {
		return err
	}
	const valueBytes = 4 << 10
	keys := o.loadMiB * (1 << 20 / valueBytes)
	memory := func() string {
		field, _ := machine.Field(fmt.Sprintf("/proc/%d/status", c.running[0].PID()), "RssAnon") // mapped files are the system's cache
		return field
	}
	began := time.Now()
	if err := c.fill(ctx, "/load/", keys, keys, valueBytes); err != nil {
		return err
	}
	fmt.Fprintf(text, "%d keys of 4 KiB on one node.\n\n| | |\n|---|---:|\n", keys)
	fmt.Fprintf(text, "| loading | %.0f s |\n| memory after loading | %s |\n", time.Since(began).Seconds(), memory())
	c.stop()
	began = time.Now()
	if err := c.start(ctx); err != nil {
		return err
	}
	reads := time.Since(began)
	if err := c.await(ctx, func() error { return count(ctx, c.client, "/load/", keys) }); err != nil {
		return err
	}
	fmt.Fprintf(text, "| from kill -9 to the first read | %.1f s |\n| and until a range has counted all keys | %.1f s |\n| memory then | %s |\n",
		reads.Seconds(), time.Since(began).Seconds(), memory())
	return nil
}
