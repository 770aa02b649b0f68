// Command commands looks for calls that cost more than they touch. It measures the processor time
// of each call on small and on large data, beside Redis or etcd if they have the call.
//
//	go run ./commands -raftcask ../bin/raftcask -etcd ../bin/etcd-v3.7.5 -only 'string APPEND'
//
// rows.txt has the rows of the Redis protocol, and redis.go sends them. The rows of etcd.go,
// consul.go, sdk.go, cli.go and engine.go are functions, in the form of calls.go. sweep.go lets the
// systems take turns, meter.go measures one row on one system, and report.go writes the page.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"

	"github.com/raftcask/raftcask/bench/internal/machine"
	"github.com/raftcask/raftcask/bench/internal/program"
)

type options struct {
	program.Subject
	before, redis, etcd string
	port                int
	only                *regexp.Regexp
}

func main() { os.Exit(program.Run(os.Args[1:], os.Stdout, os.Stderr, parse, run)) }

func parse(args []string, stderr io.Writer) (o options, err error) {
	fs := o.Flags("commands", "6 GiB", stderr)
	fs.StringVar(&o.before, "before", "", "an earlier build, for one more column")
	fs.StringVar(&o.redis, "redis", "", "the program redis-server (default: that of Debian 13, which needs root)")
	fs.StringVar(&o.etcd, "etcd", "", "the program etcd (default: measure etcd's API without it)")
	fs.IntVar(&o.port, "port", 17500, "the first of the ports that the servers take")
	o.only = regexp.MustCompile("")
	fs.Func("only", "measure only the rows that match this `regexp`, and write no result", func(text string) (err error) {
		o.only, err = regexp.Compile(text)
		return err
	})
	err = fs.Parse(args)
	return o, err
}

func run(ctx context.Context, o options, stdout io.Writer) error {
	about := fmt.Sprintf(method, machine.Describe(ctx, o.Dir), o.redisVersion(ctx), machine.Output(ctx, o.etcd, "--version"), maxSamples, maxCalls)
	s := &sweep{options: o}
	var found results
	for _, part := range []struct {
		rows    *[]row
		measure func(context.Context) ([]row, error)
	}{{&found.commands, s.measureCommands}, {&found.etcd, s.measureEtcd}, {&found.clients, s.measureClients}, {&found.engine, s.measureEngine}} {
		rows, err := part.measure(ctx)
		if err != nil {
			s.failures = append(s.failures, err)
			break
		}
		*part.rows = rows
	}
	if len(slices.Concat(found.commands, found.etcd, found.clients, found.engine))+len(s.failures) == 0 {
		return fmt.Errorf("no row matches %q", o.only)
	}
	page := found.page(about, o.before != "")
	if len(s.failures) > 0 || o.only.String() != "" {
		_, err := io.WriteString(stdout, page)
		return errors.Join(append(s.failures, err)...)
	}
	return o.Report(stdout, page)
}
