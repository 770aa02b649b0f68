// Command failover measures for how long nobody can write after the leader has failed.
//
//	make bench-failover                                        # from the root of the repository
//	make bench-failover FAILOVER="-parts raftcask,etcd/kill"   # the main figures
//
// Three nodes at their default settings run on loopback. Eight plain clients write without a pause,
// each through one of the two nodes that do not lead. Then the leader meets a fault, and the
// longest time between two acknowledged writes is measured. The leader is killed and started again
// before the next run. The parts are:
//
//	raftcask/kill    etcd/kill     redis/kill   kill -9
//	raftcask/freeze  etcd/freeze                SIGSTOP
//	raftcask/cut     etcd/cut                   nothing passes between the leader and the others
//	raftcask/stop                               SIGTERM: the leader hands over
//	sdk/kill  sdk/freeze  sdk/cut  sdk/stop     the same with the Go SDK, beside eight locks of 3 s
//	steady                                      no fault, but a busy disk: are there elections?
//
// The result is printed and written to bench/results/failover.md.
package main

import (
	"cmp"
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
	"github.com/raftcask/raftcask/internal/rig"
)

const (
	writers    = 8
	valueBytes = 256
	keyCount   = 10_000 // per writer
	// warmUp is how long the writers run before the fault. aftermath is how long they go on when
	// they are served again, so that a second gap would show.
	warmUp    = 400 * time.Millisecond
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
	{system: "redis", fault: kill},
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
	args                  []string
	raftcask, etcd, redis string
	dir, out              string
	port                  int
	parts                 []part
	runs, redisRuns       int
	steady                time.Duration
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
	fs.StringVar(&o.redis, "redis", "redis-server", "the binary of Redis")
	fs.StringVar(&o.dir, "dir", ".", "where the data directories are made: the disk to measure")
	fs.StringVar(&o.out, "out", filepath.Join("results", "failover.md"), "result file")
	fs.IntVar(&o.port, "port", 18379, "the first of 18 ports")
	chosen := fs.String("parts", "raftcask,sdk,etcd,redis,steady", "what to measure: systems, parts such as etcd/kill, and steady")
	fs.IntVar(&o.runs, "runs", 20, "runs of each part")
	fs.IntVar(&o.redisRuns, "redis-runs", 3, "runs of Redis")
	fs.DurationVar(&o.steady, "steady", 10*time.Minute, "length of the part steady")
	if err := fs.Parse(args); err != nil {
		return o, err
	}
	err := o.choose(strings.Split(*chosen, ","))
	if fs.NArg() > 0 || o.runs < 1 || o.redisRuns < 1 || o.steady < 0 {
		err = errors.New("no arguments are taken; runs must be positive, and -steady must not be negative")
	}
	if err != nil {
		fmt.Fprintln(stderr, "failover:", err)
	}
	o.args = []string{"-parts", *chosen, "-runs", fmt.Sprint(o.runs)}
	return o, err
}

func (o *options) choose(names []string) error {
	for _, name := range names {
		if name != "steady" && !slices.ContainsFunc(parts, func(p part) bool { return name == p.system || name == p.name() }) {
			return fmt.Errorf("there is no part %q", name)
		}
	}
	for _, p := range parts {
		if slices.Contains(names, p.system) || slices.Contains(names, p.name()) {
			o.parts = append(o.parts, p)
		}
	}
	if !slices.Contains(names, "steady") {
		o.steady = 0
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
		if rival := map[string]string{"etcd": o.etcd, "redis": o.redis}[p.system]; rival != "" {
			r.versions[p.system], _, _ = strings.Cut(machine.Output(ctx, rival, "--version"), "\n")
		}
		gaps, err := measurePart(ctx, &o, p, stdout)
		if err != nil {
			return fmt.Errorf("%s, run %d: %w", p.name(), len(gaps)+1, err)
		}
		r.rows = append(r.rows, row{p, gaps})
	}
	if o.steady > 0 {
		if r.steady, err = steady(ctx, &o, stdout); err != nil {
			return err
		}
	}
	return r.write(stdout)
}

// measurePart does all runs of a part.
func measurePart(ctx context.Context, o *options, p part, stdout io.Writer) (gaps []gap, err error) {
	runs, perCluster := o.runs, o.runs
	if p.system == "redis" { // Sentinels rest for minutes after a failover
		runs, perCluster = o.redisRuns, 1
	}
	for len(gaps) < runs && err == nil {
		err = withCluster(ctx, o, p.system, p.fault == cut, func(c *cluster) error {
			for i := range perCluster {
				g, leader, err := strike(ctx, c, p.fault)
				for errors.Is(err, errNewLeader) {
					fmt.Fprintf(stdout, "%s: %v; the run is repeated\n", p.name(), err)
					g, leader, err = strike(ctx, c, p.fault)
				}
				if err != nil {
					return err
				}
				gaps = append(gaps, g)
				fmt.Fprintf(stdout, "%s %2d: %4d ms without a write; %d errors\n", p.name(), len(gaps), g.longest.Milliseconds(), g.errors)
				if i+1 < perCluster {
					if err := c.restart(ctx, leader); err != nil {
						return err
					}
				}
			}
			return nil
		})
	}
	return gaps, err
}

var errNewLeader = errors.New("the leader has changed without a fault")

// strike lets the leader meet a fault, and measures the gap.
func strike(ctx context.Context, c *cluster, f fault) (g gap, leader *node, err error) {
	if err = await(ctx, func() (err error) { leader, err = c.leader(ctx); return err }); err != nil {
		return gap{}, nil, err
	}
	var held holders
	defer func() {
		lost, closed := held.close()
		g.lost, err = lost, errors.Join(err, closed)
	}()
	if s, ok := c.system.(*sdkSystem); ok {
		if err := held.take(ctx, s); err != nil {
			return gap{}, nil, err
		}
	}
	load, err := startLoad(ctx, c, c.others(leader))
	if err != nil {
		return gap{}, nil, err
	}
	defer func() { err = errors.Join(err, load.close()) }()
	if err := errors.Join(load.awaitWrite(ctx), sleep(ctx, warmUp)); err != nil {
		return gap{}, nil, err
	}
	if now, err := c.leader(ctx); err != nil || now != leader {
		return gap{}, nil, cmp.Or(err, errNewLeader)
	}
	load.mark()
	if err := c.inject(f, leader); err != nil {
		return gap{}, nil, err
	}
	struck := time.Now()
	// A signal takes a moment, in which the old leader may still acknowledge writes.
	err = errors.Join(sleep(ctx, aftermath), load.awaitWrite(ctx), sleep(ctx, aftermath))
	if g = load.sinceMark(); len(held.locks) > 0 && err == nil {
		load.cancel()
		err = sleep(ctx, time.Until(struck.Add(lockTTL))) // by then each lock is renewed or lost
	}
	return g, leader, err
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// await calls a function until it returns nil, for a minute at most.
func await(ctx context.Context, ok func() error) error {
	return rig.Until(ctx, time.Minute, ok)
}
