// Command cold measures data that is larger than the memory. It needs root. Its parts are:
//
//	rates     requests on a volume with slow reads, beside an earlier release, etcd and the device
//	embedded  warm gets of the engine, beside that release
//	large     a failover, a rolling restart, a returning follower and a backup, with many keys
//	sidekiq   a backlog of four times the memory, while the leader is killed; it needs Docker
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/raftcask/raftcask/bench/internal/machine"
	"github.com/raftcask/raftcask/bench/internal/program"
)

type options struct {
	program.Subject
	before, commit, etcd, parts          string
	only                                 *regexp.Regexp
	port, users, rounds, keys, memoryMiB int
	delay, length                        time.Duration
}

type part func(ctx context.Context, o options, page io.Writer) error

var parts = map[string]part{"rates": onVolume(measureRates), "embedded": measureEmbedded, "large": measureLarge, "sidekiq": onVolume(measureSidekiq)}

func onVolume(measure func(context.Context, options, volume, io.Writer) error) part {
	return func(ctx context.Context, o options, page io.Writer) error {
		return withVolume(o, func(v volume) error { return measure(ctx, o, v, page) })
	}
}

func main() {
	if delay, err := time.ParseDuration(os.Getenv(deviceVariable)); err == nil {
		if serveDevice(delay) != nil {
			os.Exit(1) // the volume then fails its users
		}
		return
	}
	os.Exit(program.Run(os.Args[1:], os.Stdout, os.Stderr, parse, measure))
}

func parse(args []string, stderr io.Writer) (o options, err error) {
	f := o.Flags("cold", "12 GiB", stderr)
	f.StringVar(&o.before, "before", "../bin/raftcask-0.12", "the program of the earlier release")
	f.StringVar(&o.commit, "commit", "d988bdfa", "the commit of that release")
	f.StringVar(&o.etcd, "etcd", "etcd", "etcd's program")
	f.StringVar(&o.parts, "parts", "rates,embedded", "some of rates, embedded, large and sidekiq")
	only := f.String("only", "", "regular expression for the rows of the part rates")
	f.IntVar(&o.port, "port", 17379, "the first of the ports that the nodes take")
	f.IntVar(&o.users, "users", 30_000, "groups of keys in the part rates")
	f.IntVar(&o.rounds, "rounds", 3, "rounds of a row")
	f.IntVar(&o.keys, "keys", 10_000_000, "keys in the part large, which also measures a tenth of them")
	f.IntVar(&o.memoryMiB, "memory", 128, "MiB of memory for a node in the part sidekiq")
	f.DurationVar(&o.delay, "delay", time.Millisecond, "time of a read from the volume")
	f.DurationVar(&o.length, "time", time.Second, "longest time of a round")
	if err := f.Parse(args); err != nil {
		return o, err
	}
	o.only, err = regexp.Compile(*only)
	if o.rounds < 1 || o.users < hotUsers*o.rounds || o.users%100 != 0 {
		err = fmt.Errorf("-users must be a multiple of 100, and at least %d for each of one or more rounds", hotUsers)
	}
	for name := range strings.SplitSeq(o.parts, ",") {
		if parts[name] == nil {
			err = fmt.Errorf("-parts: there is no part %q", name)
		}
	}
	if err != nil {
		fmt.Fprintln(stderr, err)
	}
	return o, err
}

func measure(ctx context.Context, o options, stdout io.Writer) (err error) {
	for _, path := range []*string{&o.Bin, &o.Dir} {
		if *path, err = filepath.Abs(*path); err != nil {
			return err
		}
	}
	if o.Dir, err = os.MkdirTemp(o.Dir, "bench-cold-"); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(o.Dir)) }()
	var text strings.Builder
	page := io.MultiWriter(&text, stdout)
	host := machine.Describe(ctx, o.Dir)
	fmt.Fprintf(page, "# Data larger than memory\n\n%v\n- The earlier release is commit %s.\n", host, o.commit)
	for name := range strings.SplitSeq(o.parts, ",") {
		if err := parts[name](ctx, o, page); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return o.Report(io.Discard, text.String())
}
