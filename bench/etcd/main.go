// Command etcd measures the port for etcd's API beside etcd itself, with the same client.
//
//	go run ./etcd -raftcask ../bin/raftcask -etcd ../bin/etcd-v3.7.5
//
// It runs three nodes of each system on loopback, and talks to the leader. The systems take turns,
// round by round. With -move, it measures the pause of a move from etcd to raftcask.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
	"time"

	"github.com/raftcask/raftcask/bench/internal/machine"
	"github.com/raftcask/raftcask/bench/internal/program"
	"github.com/raftcask/raftcask/bench/internal/rounds"
)

type options struct {
	raftcask, before, etcd, dir, out string
	only                             string
	port                             int
	plan                             rounds.Plan
	historyMiB                       int
	moveKeys                         int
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
	fs.StringVar(&o.before, "before", "", "an earlier build of raftcask, to compare with it too")
	fs.IntVar(&o.plan.Rounds, "rounds", rounds.Headline.Rounds, "rounds of each workload")
	fs.DurationVar(&o.plan.Length, "each", rounds.Headline.Length, "how long each round takes")
	fs.IntVar(&o.historyMiB, "history", 1024, "MiB of history whose space is given back")
	fs.IntVar(&o.moveKeys, "move", 0, "move an etcd with so many keys into raftcask, and measure nothing else")
	if err := fs.Parse(args); err != nil {
		return o, err
	}
	if o.plan.Rounds < 1 || o.plan.Length <= 0 {
		err = errors.New("-rounds and -each must be positive")
		fmt.Fprintln(stderr, err)
	}
	o.plan.WarmUp = min(o.plan.Length, rounds.Headline.WarmUp)
	return o, err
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
	page := io.MultiWriter(&text, stdout)
	fmt.Fprintf(page, "# %s\n\n%v\n- %s. Each write is synced.\n", title, host, machine.Output(ctx, o.etcd, "--version"))
	if err := measure(ctx, o, page); err != nil || o.out == "" {
		return err
	}
	return machine.Save(o.out, text.String())
}

func compare(ctx context.Context, o options, page io.Writer) error {
	only, err := regexp.Compile(o.only)
	if err != nil {
		return err
	}
	fmt.Fprintf(page, "- The systems take turns, in %v. Only the last row has a single round. "+
		"A ratio is the median of the ratios of the rounds, with the lowest and the highest one.\n", o.plan)
	names := []string{ours, theirs}
	if o.before != "" {
		names = append(names, earlier)
		fmt.Fprintf(page, "- Before: `%s`.\n", machine.Output(ctx, o.before, "version"))
	}
	var clusters []*cluster
	defer func() {
		for _, c := range clusters {
			c.stop()
		}
	}()
	for _, name := range names {
		c, err := startCluster(ctx, o, name)
		if err != nil {
			return err
		}
		clusters = append(clusters, c)
	}
	fmt.Fprintf(page, "\n| | %s | × %s |\n|---|%s\n", strings.Join(names, " | "), strings.Join(names[1:], " | × "), strings.Repeat("---:|", 2*len(names)-1))
	for _, w := range workloads {
		if !only.MatchString(w.name) {
			continue
		}
		results, err := w.take(ctx, o, clusters)
		if err != nil {
			return fmt.Errorf("%s: %w", w.name, err)
		}
		fmt.Fprintf(page, "| %s |", w.name)
		for _, figures := range results {
			fmt.Fprintf(page, " %.0f |", rounds.Figures(figures).Median())
		}
		for _, figures := range results[1:] {
			fmt.Fprintf(page, " %v |", rounds.Figures(results[0]).Over(figures))
		}
		fmt.Fprintln(page)
	}
	return nil
}

// take returns the figures by cluster and round.
func (w workload) take(ctx context.Context, o options, clusters []*cluster) ([][]float64, error) {
	ctx, disconnect := context.WithCancel(ctx)
	defer disconnect()
	var prepared []round
	for _, c := range clusters {
		r, err := w.prepare(ctx, c, o)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", c.name, err)
		}
		prepared = append(prepared, r)
	}
	if w.once {
		o.plan = rounds.Plan{Rounds: 1}
	}
	return rounds.Take(o.plan, len(clusters), func(i int, length time.Duration) (float64, error) {
		figure, err := prepared[i](length)
		if err != nil {
			return 0, fmt.Errorf("%s: %w", clusters[i].name, err)
		}
		return figure, ctx.Err()
	})
}
