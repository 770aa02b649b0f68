// Command etcd measures the port for etcd's API beside etcd itself, with the same client.
//
//	go run ./etcd -raftcask ../bin/raftcask -etcd ../bin/etcd-v3.7.4
//
// It runs three nodes of each system on loopback, one system after the other, and talks to the
// leader. With -move, it measures the pause of a move from etcd to raftcask.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/raftcask/raftcask/bench/internal/machine"
	"github.com/raftcask/raftcask/bench/internal/program"
	"github.com/raftcask/raftcask/bench/internal/testbed"
)

type options struct {
	raftcask, etcd, dir, out string
	only                     string
	port                     int
	each                     time.Duration
	historyMiB               int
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
	fs.IntVar(&o.port, "port", 17500, "the first of the ports that the nodes take")
	fs.DurationVar(&o.each, "each", 3*time.Second, "how long each workload runs")
	fs.IntVar(&o.historyMiB, "history", 1024, "MiB of history whose space is given back")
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
	title, measure := "etcd's API", compare
	if o.moveKeys > 0 {
		title, measure = "A move from etcd", measureMove
	}
	fmt.Fprintf(&text, "# %s\n\n%v\n- %s. Each write is synced.\n\n", title, host, machine.Output(ctx, o.etcd, "--version"))
	err = measure(ctx, o, &text)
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
	for i, system := range []testbed.System{testbed.Etcd, testbed.Raftcask} {
		c, err := startCluster(ctx, o, system)
		if err != nil {
			return err
		}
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
