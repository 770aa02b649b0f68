// Command failover measures for how long nobody can write after the leader has failed.
//
//	make bench-failover                                        # from the root of the repository
//	make bench-failover FAILOVER="-parts raftcask,etcd,sdk"    # all parts
//
// Three nodes at their default settings run on loopback. Eight plain clients write without a pause,
// each through one of the two nodes that do not lead. Then the leader meets a fault, and the
// longest time between two acknowledged writes is measured. The leader is killed and started again
// before the next run. The parts are:
//
//	raftcask/kill    etcd/kill                  kill -9
//	raftcask/freeze  etcd/freeze                SIGSTOP
//	raftcask/cut     etcd/cut                   nothing passes between the leader and the others
//	raftcask/stop                               SIGTERM: the leader hands over
//	sdk/kill  sdk/freeze  sdk/cut  sdk/stop     the same with the Go SDK, beside eight locks of 3 s
//
// The result is printed and written to bench/results/failover.md.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/raftcask/raftcask/bench/internal/machine"
	"github.com/raftcask/raftcask/bench/internal/program"
	"github.com/raftcask/raftcask/bench/internal/rounds"
	"github.com/raftcask/raftcask/bench/internal/testbed"
)

const (
	writers    = 8
	valueBytes = 256
	keyCount   = 10_000 // per writer
	// aftermath is how long the writers go on when they are served again, so that a second gap
	// would show.
	aftermath = 200 * time.Millisecond
)

// fault is a way to lose the leader.
type fault struct {
	name, title string
	signal      syscall.Signal // 0: the network is cut instead
}

var (
	kill   = fault{"kill", "kill -9", syscall.SIGKILL}
	freeze = fault{"freeze", "frozen", syscall.SIGSTOP}
	cut    = fault{"cut", "cut off", 0}
	stop   = fault{"stop", "SIGTERM", syscall.SIGTERM}
)

// part is one row of the result. A target of 0 means none.
type part struct {
	system             string
	fault              fault
	median, nineteenth time.Duration // the targets
}

func (p part) name() string { return p.system + "/" + p.fault.name }

var parts = []part{
	{"raftcask", kill, 60 * time.Millisecond, 200 * time.Millisecond},
	{system: "etcd", fault: kill},
	{"raftcask", freeze, 700 * time.Millisecond, 900 * time.Millisecond},
	{system: "etcd", fault: freeze},
	{"raftcask", cut, 700 * time.Millisecond, 900 * time.Millisecond},
	{system: "etcd", fault: cut},
	{system: "raftcask", fault: stop, median: 150 * time.Millisecond},
	{system: sdk, fault: kill},
	{system: sdk, fault: freeze},
	{system: sdk, fault: cut},
	{system: sdk, fault: stop},
}

type options struct {
	raftcask, etcd string
	dir, out       string
	port           int
	parts          []part
	runs           int
}

func main() { os.Exit(run(os.Args[1:], os.Stdout, os.Stderr)) }

func run(args []string, stdout, stderr io.Writer) int {
	return program.Run(args, stdout, stderr, parse, measure)
}

func parse(args []string, stderr io.Writer) (options, error) {
	var o options
	fs := flag.NewFlagSet("failover", flag.ContinueOnError)
	fs.SetOutput(stderr)
	fs.StringVar(&o.raftcask, "raftcask", "../bin/raftcask", "the binary to measure")
	fs.StringVar(&o.etcd, "etcd", "etcd", "the binary of etcd")
	fs.StringVar(&o.dir, "dir", ".", "where the data directories are made: the disk to measure")
	fs.StringVar(&o.out, "out", filepath.Join("results", "failover.md"), "result file")
	fs.IntVar(&o.port, "port", 18379, "the first of the ports that the nodes take")
	chosen := fs.String("parts", "raftcask,etcd/kill,sdk/freeze", "what to measure: systems, or parts such as etcd/kill")
	fs.IntVar(&o.runs, "runs", rounds.Headline.Rounds, "runs of each part")
	if err := fs.Parse(args); err != nil {
		return o, err
	}
	err := o.choose(strings.Split(*chosen, ","))
	if fs.NArg() > 0 || o.runs < 1 {
		err = errors.New("no arguments are taken, and -runs must be positive")
	}
	if err != nil {
		fmt.Fprintln(stderr, "failover:", err)
	}
	return o, err
}

func (o *options) choose(names []string) error {
	for _, name := range names {
		if !slices.ContainsFunc(parts, func(p part) bool { return name == p.system || name == p.name() }) {
			return fmt.Errorf("there is no part %q", name)
		}
	}
	for _, p := range parts {
		if slices.Contains(names, p.system) || slices.Contains(names, p.name()) {
			o.parts = append(o.parts, p)
		}
	}
	return nil
}

// measure is the whole benchmark, top to bottom.
func measure(ctx context.Context, o options, stdout io.Writer) (err error) {
	parent, err := filepath.Abs(o.dir)
	if err != nil {
		return err
	}
	if o.dir, err = os.MkdirTemp(parent, "tmp-"); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(o.dir)) }()
	r := report{options: o, machine: machine.Describe(ctx, o.dir), versions: map[string]string{"raftcask": machine.Output(ctx, o.raftcask, "version")}}
	for _, p := range o.parts {
		if p.system == "etcd" {
			r.versions[p.system] = machine.Output(ctx, o.etcd, "--version")
		}
		gaps, err := measurePart(ctx, &o, p, stdout)
		if err != nil {
			return fmt.Errorf("%s, run %d: %w", p.name(), len(gaps)+1, err)
		}
		r.rows = append(r.rows, row{p, gaps})
	}
	return r.write(stdout)
}

// measurePart does all runs of a part on a new cluster.
func measurePart(ctx context.Context, o *options, p part, stdout io.Writer) (gaps []gap, err error) {
	setup := testbed.Options{Bin: o.raftcask, Dir: filepath.Join(o.dir, p.name()), Port: o.port, Cuttable: p.fault == cut}
	if p.system == "etcd" {
		setup.System, setup.Bin = testbed.Etcd, o.etcd
	}
	c, err := testbed.Start(ctx, setup)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	for {
		g, err := strike(ctx, c, p)
		if errors.Is(err, errNewLeader) {
			fmt.Fprintf(stdout, "%s: %v; the run is repeated\n", p.name(), err)
			continue
		}
		if err != nil {
			return gaps, err
		}
		gaps = append(gaps, g)
		fmt.Fprintf(stdout, "%s %2d: %4d ms without a write; %d errors\n", p.name(), len(gaps), g.longest.Milliseconds(), g.errors)
		if len(gaps) == o.runs {
			return gaps, nil
		}
		// Without a restart, a node that was frozen or cut off would remember the delay, and wait
		// longer in the next run.
		if err := c.Restart(ctx, c.Leader); err != nil {
			return gaps, err
		}
	}
}

var errNewLeader = errors.New("the leader has changed without a fault")

// strike lets the leader meet a fault, and measures the gap.
func strike(ctx context.Context, c *testbed.Cluster, p part) (g gap, err error) {
	leader := c.Leader
	var held holders
	defer func() {
		lost, closed := held.close()
		g.lost, err = lost, errors.Join(err, closed)
	}()
	if p.system == sdk {
		if err := held.take(ctx, c.Addrs()); err != nil {
			return gap{}, err
		}
	}
	load, err := startLoad(ctx, p.system, c)
	if err != nil {
		return gap{}, err
	}
	defer func() { err = errors.Join(err, load.close()) }()
	if err := errors.Join(load.awaitWrite(ctx), sleep(ctx, rounds.Headline.Length)); err != nil {
		return gap{}, err
	}
	if err := c.AwaitReady(ctx); err != nil {
		return gap{}, err
	}
	if c.Leader != leader {
		return gap{}, errNewLeader
	}
	load.mark()
	if err := p.fault.inject(c); err != nil {
		return gap{}, err
	}
	struck := time.Now()
	// A signal takes a moment, in which the old leader may still acknowledge writes.
	err = errors.Join(sleep(ctx, aftermath), load.awaitWrite(ctx), sleep(ctx, aftermath))
	if g = load.sinceMark(); len(held.locks) > 0 && err == nil {
		load.cancel()
		err = sleep(ctx, time.Until(struck.Add(lockTTL))) // by then each lock is renewed or lost
	}
	return g, err
}

// inject applies the fault to the leader.
func (f fault) inject(c *testbed.Cluster) error {
	switch f {
	case cut:
		c.CutOff(c.Leader)
		return nil
	case stop:
		return c.Leader.Stop(time.Minute)
	}
	return c.Leader.Signal(f.signal)
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
