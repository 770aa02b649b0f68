// Command cluster measures three raftcask nodes beside other stores: three nodes of etcd, one
// Redis that syncs every write, and such a Redis with two replicas. All have TLS and a
// restricted user, and a bare cluster of raftcask shows what that costs. With -collections, -long
// and -distance, all systems are bare.
//
//	make bench-compare                             # from the root of the repository
//	make bench-compare BEFORE=/tmp/raftcask        # compare with an earlier build instead
//	cd bench && go run ./cluster -sync-delay 5ms   # on slower disks
//	cd bench && go run ./cluster -only 'SET, 16 '  # only the rows that match
//	make bench-jobs                                # job queues beside Redis
//	make bench-collections                         # the five types beside Redis
//	make bench-collections VALKEY=/path/to/server  # also beside a Valkey that waits for two disks
//	make bench-long                                # small writes beside one long command
//	make bench-values                              # large values, also on slow disks
//	make bench-soak                                # ten minutes of overwrites, beside etcd
//	make bench-distance                            # nodes that are far apart, beside etcd
//
// All systems run on loopback at the same time, with the same keys. They are measured in turn,
// round by round, so that a change in the machine's speed affects all of them. The report has the
// median round of each system. The rows that the README quotes get five rounds of 5 s, after a
// warm-up, unless -quick is set. Look at the ratios between the systems: the absolute numbers
// depend on the machine.
//
// The result is printed, and replaces bench/results/compare.md and its plot, or the file with the
// benchmark's name. If the data is on tmpfs, the name says so: compare-tmpfs.md.
package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"gonum.org/v1/plot"

	"github.com/raftcask/raftcask/bench/internal/chart"
	"github.com/raftcask/raftcask/bench/internal/machine"
	"github.com/raftcask/raftcask/bench/internal/program"
	"github.com/raftcask/raftcask/bench/internal/rounds"
	"github.com/raftcask/raftcask/bench/internal/testbed"
)

const (
	valueBytes = 256
	keyCount   = 100_000 // keys are key:000000000000 … key:000000099999, 16 bytes each
)

// options are the values of the command-line flags.
type options struct {
	raftcask  string         // path of the binary
	before    string         // an earlier build to compare with; empty: etcd and Redis
	etcd      string         // path of etcd
	valkey    string         // path of Valkey's server; empty: no rows beside it
	dir       string         // parent of the data directories; decides which disk is measured
	out       string         // result file; empty: only print
	port      int            // first port of raftcask; the other systems listen above it
	rounds    int            // rounds per workload and system
	round     time.Duration  // intended length of one round
	quick     bool           // the README's rows get no more than the others
	soak      time.Duration  // length of the long run of each system
	syncDelay time.Duration  // added to each sync in the part with slow disks
	large     int            // keys or members in the parts that measure size
	only      *regexp.Regexp // selects rows of the comparison, the jobs and others; nil: all
	chosen    *benchmark     // nil: the comparison
	plots     *[]*plot.Plot  // where a chosen benchmark may put some
}

// benchmark is a measurement that replaces the comparison. Its name is also that of its flag, of
// its result, and of its source file.
type benchmark struct {
	name, about string
	measure     func(context.Context, options, io.Writer) error
}

var benchmarks = []benchmark{
	{"long", "small writes beside one long command", measureLong},
	{"collections", "collections beside Redis", measureCollections},
	{"jobs", "job queues beside Redis", measureJobs},
	{"values", "large values beside small writes, and on slow disks,", measureValues},
	{"distance", "nodes that are far apart, beside etcd,", measureDistance},
	{"soak", "overwrites in a long run, beside etcd,", measureSoak},
}

func main() { os.Exit(run(os.Args[1:], os.Stdout, os.Stderr)) }

func run(args []string, stdout, stderr io.Writer) int {
	return program.Run(args, stdout, stderr, parse, func(ctx context.Context, o options, stdout io.Writer) error {
		if o.chosen != nil {
			return record(ctx, o, stdout, o.chosen.measure)
		}
		return compare(ctx, o, stdout)
	})
}

// record runs a benchmark that prints its report, and writes the report to the result file too.
func record(ctx context.Context, o options, stdout io.Writer, measure func(context.Context, options, io.Writer) error) error {
	var text bytes.Buffer
	o.plots = new([]*plot.Plot)
	if err := measure(ctx, o, io.MultiWriter(stdout, &text)); err != nil {
		return err
	}
	return o.save(text.String(), *o.plots)
}

// save writes the result file, if the options name one, and any plots beside it.
func (o *options) save(text string, plots []*plot.Plot) error {
	if o.out == "" {
		return nil
	}
	if err := machine.Save(o.out, text); err != nil || len(plots) == 0 {
		return err
	}
	return chart.Save(o.plotFile(), plots...)
}

func (o *options) plotFile() string { return strings.TrimSuffix(o.out, ".md") + ".svg" }

// plan returns the rounds of a row.
func (o *options) plan(inREADME bool) rounds.Plan {
	plan := rounds.Plan{Rounds: o.rounds, Length: o.round}
	if inREADME && !o.quick {
		return plan.AtLeast(rounds.Headline)
	}
	return plan
}

// resultName returns the name of the benchmark that the options select. A run in memory does not
// replace the result from a disk.
func (o *options) resultName() string {
	name := "compare"
	if o.chosen != nil {
		name = o.chosen.name
	}
	if machine.InMemory(o.dir) {
		name += "-tmpfs"
	}
	return name
}

// selects reports whether the row with this name is to be measured.
func (o *options) selects(row string) bool { return o.only == nil || o.only.MatchString(row) }

func parse(args []string, stderr io.Writer) (options, error) {
	var o options
	fs := flag.NewFlagSet("cluster", flag.ContinueOnError)
	fs.SetOutput(stderr)
	fs.StringVar(&o.raftcask, "raftcask", "../bin/raftcask", "the binary to measure")
	fs.StringVar(&o.before, "before", "", "compare with this binary, an earlier build, instead of etcd and Redis")
	fs.StringVar(&o.etcd, "etcd", "etcd", "the binary of etcd")
	fs.StringVar(&o.valkey, "valkey", "", "the binary of Valkey 8 or later; with it, -collections and -jobs also measure beside a Valkey with replicas and WAITAOF")
	fs.StringVar(&o.dir, "dir", ".", "where the data directories are made: the disk to measure")
	fs.StringVar(&o.out, "out", "", "result file (default results/compare.md, or the name of the benchmark; no compare.md with -before)")
	fs.IntVar(&o.port, "port", 17379, "first port of raftcask; the other systems listen above it")
	fs.IntVar(&o.rounds, "rounds", 3, "rounds per workload and system; the median counts")
	fs.BoolVar(&o.quick, "quick", false, "measure the README's rows as briefly as the others; no result file unless -out names one")
	fs.DurationVar(&o.soak, "soak-time", 10*time.Minute, "how long -soak runs each system")
	fs.DurationVar(&o.syncDelay, "sync-delay", 2*time.Millisecond, "measure writes again with this delay added to each sync; 0: skip this part")
	fs.IntVar(&o.large, "large", 1_000_000, "keys or members in the parts that measure size; a multiple of 100,000")
	fs.Func("only", "measure only the rows of the comparison, of -jobs, -values, -long or -distance, whose name matches this `regexp`; no result file unless -out names one", func(s string) (err error) {
		o.only, err = regexp.Compile(s)
		return err
	})
	for _, b := range benchmarks {
		fs.BoolFunc(b.name, "measure "+b.about+" instead", func(string) error { o.chosen = &b; return nil })
	}
	seconds := fs.Float64("seconds", 0.7, "aimed length of a round")
	if err := fs.Parse(args); err != nil {
		return o, err
	}
	if fs.NArg() > 0 || o.rounds < 1 || *seconds <= 0 || o.soak <= 0 || o.syncDelay < 0 || o.large < 1 || o.large%100_000 != 0 {
		fmt.Fprintln(stderr, "bench: no arguments are taken; -rounds, -seconds and -soak-time must be positive, -sync-delay not negative, -large a multiple of 100,000")
		return o, errors.New("bad arguments")
	}
	if o.chosen == nil && len(parts(o)) == 0 {
		fmt.Fprintln(stderr, `bench: -only matches no row; their names are like "SET, 16 clients"`)
		return o, errors.New("bad arguments")
	}
	o.round = time.Duration(*seconds * float64(time.Second))
	// Make the paths absolute, so that no program is looked up in PATH.
	for _, path := range []*string{&o.raftcask, &o.before, &o.valkey, &o.dir} {
		if *path == "" {
			continue
		}
		var err error
		if *path, err = filepath.Abs(*path); err != nil {
			return o, err
		}
	}
	if o.out == "" && o.only == nil && !o.quick && (o.before == "" || o.chosen != nil) {
		o.out = filepath.Join("results", o.resultName()+".md")
	}
	return o, nil
}

// inDirectory makes a directory on the disk to measure, passes it to the function work, and then
// removes it.
func inDirectory(o options, work func(dir string) error) (err error) {
	dir, err := os.MkdirTemp(o.dir, "tmp-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	return work(dir)
}

// withRedis calls work while a new cluster of raftcask and a new Redis run.
func withRedis(ctx context.Context, o options, work func(ours *testbed.Cluster, redis *testbed.Node) error) error {
	return inDirectory(o, func(dir string) error {
		ours, err := raftcaskSystem(ctx, "raftcask", o.raftcask, dir, o.port).start(ctx)
		if err != nil {
			return err
		}
		defer ours.Close()
		redis, err := redisSystem(ctx, dir, o.port+testbed.Ports).start(ctx)
		if err != nil {
			return err
		}
		defer redis.Close()
		if err := work(ours, redis.Leader); err != nil {
			return err
		}
		return ours.AwaitReady(ctx) // fails if a node has died meanwhile
	})
}
