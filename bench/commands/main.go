// Command commands looks for calls that cost more than they touch. It measures the processor time
// of each call on small and on large data, beside Redis where Redis has the call.
//
//	go run ./commands -raftcask ../bin/raftcask -only 'string APPEND'
//
// rows.txt has the rows of the Redis protocol, and redis.go sends them. sweep.go lets the systems
// take turns, meter.go measures one row on one system, and report.go writes the page.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"

	"github.com/raftcask/raftcask/bench/internal/machine"
	"github.com/raftcask/raftcask/bench/internal/program"
)

type options struct {
	program.Subject
	before, redis string
	port          int
	only          *regexp.Regexp
}

func main() { os.Exit(program.Run(os.Args[1:], os.Stdout, os.Stderr, parse, run)) }

func parse(args []string, stderr io.Writer) (o options, err error) {
	fs := o.Flags("commands", "6 GiB", stderr)
	fs.StringVar(&o.before, "before", "", "an earlier build, for one more column")
	fs.StringVar(&o.redis, "redis", "", "the program redis-server (default: that of Debian 13, which needs root)")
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
	about := fmt.Sprintf(method, machine.Describe(ctx, o.Dir), o.redisVersion(ctx), maxSamples, maxCalls)
	s := &sweep{options: o}
	commands, err := s.measureCommands(ctx)
	if err != nil {
		return err
	}
	if len(commands)+len(s.failures) == 0 {
		return fmt.Errorf("no row matches %q", o.only)
	}
	compared, alone := byPeer(commands)

	page := &report{withBefore: o.before != ""}
	page.WriteString("# The cost of each command\n\n")
	page.summary(compared)
	page.WriteString(about)
	page.comparison("Commands beside Redis", "Redis", compared)
	page.growth("Commands that this Redis lacks", alone)
	if len(s.failures) > 0 || o.only.String() != "" {
		_, err := io.WriteString(stdout, page.String())
		return errors.Join(append(s.failures, err)...)
	}
	return o.Report(stdout, page.String())
}
