// Models checks the Spin models of the cluster's protocols. It runs the searches of searches.txt,
// one at a time, and compares each result with the expected one. It needs spin and a C compiler.
//
//	go run ./cluster/models                            # all searches, as make models does
//	go run ./cluster/models healing DECLARED           # those whose line has all these words
//	go run ./cluster/models -trace reads OFF=own_round # also print expected counterexamples
//
// The models are design notes: nothing ties them to the code. See README.md.
package main

import (
	"context"
	"embed"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"
)

//go:embed *.pml
var models embed.FS

//go:embed searches.txt
var searchList string

// search is a line of searches.txt.
type search struct {
	want     string // holds, or the name of a violation
	model    string
	settings []string // macros, as NAME or NAME=VALUE
}

func (s search) String() string { return s.model + " " + strings.Join(s.settings, " ") }

func main() {
	trace := flag.Bool("trace", false, "also print the counterexamples that are expected")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, os.Stdout, flag.Args(), *trace)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "models:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, out io.Writer, words []string, trace bool) error {
	searches, err := selectSearches(searchList, words)
	if err != nil {
		return err
	}
	c, err := newChecker()
	if err != nil {
		return err
	}
	var held, violated, failed int
	for _, s := range searches {
		before := c.cpu
		got, err := c.check(ctx, s)
		if ctx.Err() != nil {
			return errors.New("interrupted")
		}
		switch {
		case err != nil:
			failed++
			fmt.Fprintf(out, "FAIL %s: %v\n", s, err)
			continue
		case got.verdict != s.want:
			failed++
			fmt.Fprintf(out, "FAIL %s: got %s, want %s\n%s", s, got.verdict, s.want, got.trace)
			continue
		case got.verdict == holds:
			held++
		default:
			violated++
		}
		fmt.Fprintf(out, "ok   %-16s %8d states %3.0f s  %s\n", got.verdict, got.states, (c.cpu - before).Seconds(), s)
		if trace {
			fmt.Fprint(out, got.trace)
		}
	}
	fmt.Fprintf(out, "%d held, %d found the expected counterexample, %d failed; %v of processor time\n",
		held, violated, failed, c.cpu.Round(time.Second))
	if failed > 0 {
		return fmt.Errorf("%d of %d searches failed", failed, len(searches))
	}
	return nil
}

// selectSearches returns the searches whose line has all the words. Finding none is an error.
func selectSearches(list string, words []string) ([]search, error) {
	var searches []search
	for line := range strings.Lines(list) {
		line, _, _ = strings.Cut(line, "#")
		fields := strings.Fields(line)
		if len(fields) == 0 {
			continue
		}
		if len(fields) < 3 {
			return nil, fmt.Errorf("searches.txt: %q needs a result, a model and its settings", line)
		}
		missing := func(word string) bool { return !slices.Contains(fields, word) }
		if !slices.ContainsFunc(words, missing) {
			searches = append(searches, search{want: fields[0], model: fields[1], settings: fields[2:]})
		}
	}
	if len(searches) == 0 {
		return nil, fmt.Errorf("no search in searches.txt has all of the words %q", words)
	}
	return searches, nil
}
