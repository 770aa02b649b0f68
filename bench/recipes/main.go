// Command recipes runs the client set-ups of the manual side by side, on the checklist's cluster,
// while that gets TLS, while its nodes fail, and while it gets a new certificate authority. It
// fails if a client does not write or listen for 15 s. It needs root. The libraries of Python, Ruby
// and PHP, and HAProxy, are those of Debian 13. Each node in turn becomes the leader and fails.
//
//	make test-recipes                  # from the root of the repository
//	make test-recipes RECIPES=-write   # also puts the pauses into docs/clients.md
//
// recipes.go lists the set-ups, and makes programs from them and the templates in testdata.
// manual.go reads and writes the pages, drill.go starts everything, hardening.go changes the TLS,
// faults.go breaks the nodes, and application.go measures the pauses. A failed run keeps its
// programs and logs.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"

	"github.com/raftcask/raftcask/bench/internal/machine"
	"github.com/raftcask/raftcask/bench/internal/program"
	"github.com/raftcask/raftcask/bench/internal/rounds"
)

type options struct {
	bin, docs string
	write     bool
}

func main() { os.Exit(program.Run(os.Args[1:], os.Stdout, os.Stderr, parse, run)) }

func parse(args []string, stderr io.Writer) (*options, error) {
	o := new(options)
	f := flag.NewFlagSet("recipes", flag.ContinueOnError)
	f.SetOutput(stderr)
	f.StringVar(&o.bin, "raftcask", "../bin/raftcask", "the program")
	f.StringVar(&o.docs, "docs", "../docs", "the `directory` of the manual")
	f.BoolVar(&o.write, "write", false, "take five rounds of each fault, and put the pauses into the manual if all clients pass")
	err := f.Parse(args)
	if err == nil && f.NArg() > 0 {
		err = errors.New("no arguments are taken")
		fmt.Fprintln(stderr, "recipes:", err)
	}
	return o, err
}

func run(ctx context.Context, o *options, stdout io.Writer) error {
	dir, err := os.MkdirTemp("", "raftcask-recipes-")
	if err != nil {
		return err
	}
	described := machine.Describe(ctx, dir)
	d := &drill{manual: manual(o.docs), bin: o.bin, dir: dir, rounds: 3, progress: stdout} // one for each node
	if o.write {
		d.rounds = rounds.Headline.Rounds
	}
	if err := d.run(ctx); err != nil {
		return fmt.Errorf("%w\nthe programs and logs are in %s", err, dir)
	}
	if err := os.RemoveAll(dir); err != nil {
		return err
	}
	table := pauseTable(d.applications, described)
	fmt.Fprint(stdout, "\n", table)
	if o.write {
		return d.manual.writeTable(table)
	}
	return nil
}
