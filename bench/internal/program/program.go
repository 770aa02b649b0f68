// Package program has the main function that all benchmarks share.
//
//	func run(args []string, stdout, stderr io.Writer) int {
//		return program.Run(args, stdout, stderr, parse, measure)
//	}
package program

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"

	"github.com/raftcask/raftcask/bench/internal/machine"
)

// Subject has the options of every benchmark that measures one program on one disk.
type Subject struct{ Bin, Dir, Out string }

// Flags returns the flags of the named benchmark, with those for s. room says how much of the disk
// it needs.
func (s *Subject) Flags(name, room string, stderr io.Writer) *flag.FlagSet {
	f := flag.NewFlagSet(name, flag.ContinueOnError)
	f.SetOutput(stderr)
	f.StringVar(&s.Bin, "raftcask", "../bin/raftcask", "the program")
	f.StringVar(&s.Dir, "dir", os.TempDir(), "directory on the disk to measure; it needs "+room)
	f.StringVar(&s.Out, "out", "results/"+name+".md", "file for the result")
	return f
}

// Report prints the page of results, and writes it to its file.
func (s *Subject) Report(stdout io.Writer, page string) error {
	_, err := io.WriteString(stdout, page)
	return errors.Join(err, machine.Save(s.Out, page))
}

// Verdict is the word for a target that was met, or not.
func Verdict(met bool) string {
	if met {
		return "met"
	}
	return "missed"
}

// Run calls parse with the arguments, and then calls work with the options from parse. SIGINT and
// SIGTERM cancel the context of work. If the arguments are wrong, parse prints the reason. Run
// returns the exit code: 0 if work succeeded, 1 if it failed, and 2 for a mistake in the command
// line.
func Run[O any](args []string, stdout, stderr io.Writer, parse func([]string, io.Writer) (O, error), work func(context.Context, O, io.Writer) error) int {
	o, err := parse(args, stderr)
	if errors.Is(err, flag.ErrHelp) {
		return 0
	}
	if err != nil {
		return 2
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := work(ctx, o, stdout); err != nil {
		fmt.Fprintln(stderr, "bench:", err)
		return 1
	}
	return 0
}
