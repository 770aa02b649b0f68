// Command bugs checks that the tests notice when a safeguard is missing. Each entry of changes
// switches one safeguard off. One build contains all changes, and the environment variable
// RAFTCASK_BUG chooses the one that is active. The test that must notice this change runs until it
// fails for the right reason.
//
//	make bugs                                    all of them
//	make bugs BUGS=sim/                          those that the simulation must notice
//	go run ./tests/integration/bugs clock log    those whose name contains one of the words
//
// The working copy is not touched: the changed files are in a temporary directory, and the go
// command takes them from there (-overlay).
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// maxRuns is how often a test may pass before the change counts as missed. Some tests do not notice
// their change in every run.
const maxRuns = 5

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	err := run(ctx, os.Args[1:])
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "bugs:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, words []string) (err error) {
	dir, err := os.MkdirTemp("", "raftcask-bugs-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	chosen := slices.DeleteFunc(slices.Concat(changes, simulatedChanges()), func(c change) bool {
		return len(words) > 0 && !slices.ContainsFunc(words, func(w string) bool {
			return strings.Contains(c.name, w) || w == simulatedPrefix && c.test == simulation
		})
	})
	if err := build(ctx, dir, chosen); err != nil {
		return err
	}

	var missed atomic.Int32
	var workers sync.WaitGroup
	next := make(chan change)
	for range 2 * runtime.GOMAXPROCS(0) { // most of these tests only wait until a deadline
		workers.Go(func() {
			for c := range next {
				began := time.Now()
				caught, verdict := c.try(ctx, dir)
				if ctx.Err() != nil {
					continue
				}
				if !caught {
					missed.Add(1)
				}
				fmt.Printf("%-34s %s (%.0f s)\n", c.name, verdict, time.Since(began).Seconds())
			}
		})
	}
	for _, c := range chosen {
		next <- c
	}
	close(next)
	workers.Wait()
	if n := missed.Load(); n > 0 {
		return fmt.Errorf("%d of %d were not caught", n, len(chosen))
	}
	return ctx.Err()
}

// build puts the tests and the programs that they start into dir, with all changes in them.
func build(ctx context.Context, dir string, chosen []change) error {
	overlay, err := writeOverlay(".", dir)
	if err != nil {
		return err
	}
	tested := slices.DeleteFunc(slices.Clone(chosen), func(c change) bool { return c.test == simulation })
	if len(tested) < len(chosen) { // compiles once, for all searches
		if out, err := simulate(ctx, dir, "", "-first", "2", "-runs", "1"); err != nil {
			return fmt.Errorf("the simulation without a change: %w\n%s", err, out)
		}
	}
	if len(tested) == 0 {
		return nil
	}
	tests := []string{"test", "-c", "-overlay=" + overlay, "-o", dir + "/"}
	for _, c := range tested {
		if pkg, _ := c.where(); !slices.Contains(tests, pkg) {
			tests = append(tests, pkg)
		}
	}
	program := filepath.Join(dir, "raftcask")
	for _, args := range [][]string{
		tests,
		{"build", "-buildvcs=false", "-overlay=" + overlay, "-o", program, "./cmd/node"},
		{"build", "-buildvcs=false", "-overlay=" + overlay, "-o", program + "-faults", "-tags=faults", "./cmd/node"},
	} {
		if out, err := exec.CommandContext(ctx, "go", args...).CombinedOutput(); err != nil {
			return fmt.Errorf("go %s: %w\n%s", args[0], err, out)
		}
	}
	return nil
}

// try runs the test of one change until it fails as expected.
func (c change) try(ctx context.Context, dir string) (caught bool, verdict string) {
	if c.test == simulation {
		return c.search(ctx, dir)
	}
	pkg, test := c.where()
	expect := regexp.MustCompile(c.expect)
	verdict = "the test passes"
	for i := range maxRuns {
		cmd := exec.CommandContext(ctx, filepath.Join(dir, filepath.Base(pkg)+".test"), "-test.run=^"+test+"$", "-test.timeout=5m")
		cmd.Dir, cmd.Env = pkg, append(os.Environ(), "RAFTCASK_BUG="+c.name, "RAFTCASK_BUILT="+dir)
		out, err := cmd.CombinedOutput()
		if err == nil {
			continue
		}
		lines := strings.Split(strings.TrimSpace(string(out)), "\n")
		for _, line := range lines {
			// The logs of nodes do not count: only the test itself says why it fails.
			if !strings.Contains(line, "time=") && expect.MatchString(line) {
				return true, fmt.Sprintf("caught in run %d: %.160s", i+1, strings.TrimSpace(line))
			}
		}
		verdict = "the test fails for another reason:\n" + strings.Join(lines[max(0, len(lines)-30):], "\n")
	}
	return false, fmt.Sprintf("NOT caught in %d runs: %s", maxRuns, verdict)
}
