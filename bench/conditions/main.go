// Command conditions runs raftcask, etcd and an earlier release through a grid of disks, links and
// loads, and marks where raftcask is behind.
//
//	make bench-conditions                                # from the root of the repository
//	make bench-conditions ONLY='20 Mbit/s, bulk'         # only the cells that match
//	make bench-conditions CONDITIONS='-seconds 20'       # longer than the default
//	make bench-conditions CONDITIONS='-rounds 1'         # a first look, in a third of the time
//
// Each round has new clusters, so that no backlog reaches the next one. grid.go has the cells,
// trial.go measures one system in one cell, clients.go has its requests, and report.go the page.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"time"

	"github.com/redis/go-redis/v9/logging"

	"github.com/raftcask/raftcask/bench/internal/machine"
	"github.com/raftcask/raftcask/bench/internal/program"
	"github.com/raftcask/raftcask/bench/internal/testbed"
)

// options are the values of the command-line flags.
type options struct {
	program.Subject
	etcd, before string // paths of the binaries
	port         int
	length       time.Duration // of a load
	rounds       int
	cells        []cell
	save         bool // no cell is left out, or -out is given
}

func main() { os.Exit(run(os.Args[1:], os.Stdout, os.Stderr)) }

func run(args []string, stdout, stderr io.Writer) int {
	return program.Run(args, stdout, stderr, parse, measure)
}

func parse(args []string, stderr io.Writer) (options, error) {
	o := options{cells: grid(), save: true}
	f := o.Flags("conditions", "6 GiB", stderr)
	f.StringVar(&o.etcd, "etcd", "etcd", "the binary of etcd")
	f.StringVar(&o.before, "before", "../bin/raftcask-0.12", "the binary of an earlier release")
	f.IntVar(&o.port, "port", 17379, "the first of the ports that the nodes take")
	f.IntVar(&o.rounds, "rounds", 3, "how often each cell is measured; the median counts")
	seconds := f.Float64("seconds", 3, "how long each load lasts; bulk writers on a slow link get three times as long")
	f.Func("only", "measure only the cells whose name matches this `regexp`, and write no file unless -out names one", func(s string) error {
		only, err := regexp.Compile(s)
		if err != nil {
			return err
		}
		o.save = false
		o.cells = slices.DeleteFunc(o.cells, func(c cell) bool { return !only.MatchString(c.String()) })
		if len(o.cells) == 0 {
			return fmt.Errorf("it matches no cell; their names are like %q", grid()[0])
		}
		return nil
	})
	if err := f.Parse(args); err != nil {
		return o, err
	}
	if f.NArg() > 0 || *seconds <= 0 || o.rounds <= 0 {
		fmt.Fprintln(stderr, "bench: no arguments are taken, and -seconds and -rounds must be positive")
		return o, errors.New("bad arguments")
	}
	f.Visit(func(given *flag.Flag) { o.save = o.save || given.Name == "out" })
	o.length = time.Duration(*seconds * float64(time.Second))
	return o, nil
}

// measure runs all cells. A system that does not start in one of them fails the run only at the
// end.
func measure(ctx context.Context, o options, stdout io.Writer) (err error) {
	logging.Disable() // go-redis would report each connection to a node that was killed
	for _, bin := range []string{o.Bin, o.etcd, o.before} {
		if _, err := exec.LookPath(bin); err != nil {
			return fmt.Errorf("%w (make bench-conditions builds what is needed)", err)
		}
	}
	if o.Dir, err = filepath.Abs(o.Dir); err != nil {
		return err
	}
	page := heading(ctx, o)
	fmt.Fprint(stdout, page)
	var disks testbed.SlowDisks
	var failures []error
	firstErrors := ""
	for _, c := range o.cells {
		results, err := c.measure(ctx, o, &disks)
		if err != nil {
			return fmt.Errorf("%v: %w", c, err)
		}
		for i, r := range results {
			if r.failure != nil {
				failures = append(failures, fmt.Errorf("%v: %s: %w", c, systemNames[i], r.failure))
			}
			if r.firstError != nil {
				firstErrors += fmt.Sprintf("- %v: %s: %q\n", c, systemNames[i], r.firstError)
			}
		}
		line := row(c, results)
		page += line
		fmt.Fprint(stdout, line)
	}
	if firstErrors != "" {
		list := "\nThe first error of each system that had some:\n\n" + firstErrors
		page += list
		fmt.Fprint(stdout, list)
	}
	if o.save {
		failures = append(failures, machine.Save(o.Out, page))
	}
	return errors.Join(failures...)
}
