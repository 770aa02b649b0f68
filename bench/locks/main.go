// Command locks compares the locks of five libraries, on raftcask and on their own stores.
//
//	make bench-locks                   # from the root of the repository
//	make bench-locks ONLY=contention   # one part; the result keeps the others
//
// The parts are:
//
//	failures     two holders, lost locks, and time without a holder (drill.go); it needs root
//	contention   fairness and cost of one lock, beside etcd's mutex (contention.go)
//	conditions   that lock beside a slow follower and in another database, and what its waiters
//	             cost other clients (conditions.go)
//
// The result is written to bench/results/locks.md. A drill that breaks is named there, and keeps
// its logs. The logs also stay, and the benchmark fails, if a lock on raftcask has two holders.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/raftcask/raftcask/bench/internal/machine"
	"github.com/raftcask/raftcask/bench/internal/program"
)

type options struct {
	program.Subject
	etcd, only                       string
	failures, rounds, parallel, port int
}

// parts are the sections of the result. A part may return text together with an error.
var parts = []struct {
	title   string
	measure func(context.Context, *options, io.Writer) (string, error)
}{
	{"Failures", measureFailures},
	{"Contention", measureContention},
	{"Conditions", measureConditions}, // last, because its filter for slow syncs cannot be removed
}

func main() {
	if settings := os.Getenv(settingsVariable); settings != "" {
		fmt.Fprintln(os.Stderr, runApplication(settings))
		os.Exit(1)
	}
	os.Exit(program.Run(os.Args[1:], os.Stdout, os.Stderr, parse, measure))
}

func parse(args []string, stderr io.Writer) (*options, error) {
	o := new(options)
	f := o.Flags("locks", "5 GiB", stderr)
	f.StringVar(&o.etcd, "etcd", "etcd", "the program of etcd")
	f.StringVar(&o.only, "only", "", "the `part` to measure: failures, contention or conditions (default: all)")
	f.IntVar(&o.failures, "failures", 2, "how often each store meets each fault")
	f.IntVar(&o.parallel, "parallel", 3, "how many drills run side by side")
	f.IntVar(&o.rounds, "rounds", 5, "rounds of the parts contention and conditions")
	f.IntVar(&o.port, "port", 20379, "the first of the ports that the clusters take")
	err := f.Parse(args)
	if err != nil {
		return nil, err
	}
	if f.NArg() > 0 || min(o.failures, o.rounds, o.parallel) < 1 {
		err = errors.New("no arguments are taken, and all counts must be positive")
	} else if !o.wants("failures") && !o.wants("contention") && !o.wants("conditions") {
		err = errors.New("-only must be failures, contention or conditions")
	}
	if err != nil {
		fmt.Fprintln(stderr, "locks:", err)
	}
	return o, err
}

func (o *options) wants(part string) bool { return o.only == "" || strings.EqualFold(o.only, part) }

func measure(ctx context.Context, o *options, stdout io.Writer) (failed error) {
	dir, err := filepath.Abs(o.Dir)
	if err != nil {
		return err
	}
	o.Dir = dir
	earlier, _ := os.ReadFile(o.Out) // there may be none
	page := "# Locks\n"
	for _, part := range parts {
		heading := "\n## " + part.title + "\n"
		_, section, _ := strings.Cut(string(earlier), heading)
		section, _, _ = strings.Cut(section, "\n## ")
		if o.wants(part.title) && ctx.Err() == nil {
			described := machine.Describe(ctx, o.Dir)
			text, err := part.measure(ctx, o, stdout)
			failed = errors.Join(failed, err)
			if text != "" {
				section = fmt.Sprintf("\n%v\n%s", described, text)
			}
		}
		page += heading + section
	}
	return errors.Join(failed, o.Report(stdout, page))
}

func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}
