// Command bugs checks that the tests notice when a safeguard is missing. Each entry of changes
// switches one safeguard off. One build contains all changes, and the environment variable
// RAFTCASK_BUG chooses the one that is active. The test that must notice this change runs until it
// fails for the right reason.
//
//	make bugs                                    all of them
//	make bugs PART=2/6                           the second of six parts, which take about equally long
//	make bugs BUGS=sim/                          those that the simulation must notice
//	go run ./tests/integration/bugs clock log    those whose name contains one of the words
//
// The working copy is not touched: the changed files are in a temporary directory, and the go
// command takes them from there (-overlay).
package main

import (
	"context"
	"errors"
	"flag"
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
	"time"
)

// maxRuns is how often a test may pass before the change counts as missed. Some tests do not notice
// their change in every run.
const maxRuns = 5

func main() {
	part := flag.String("part", "1/1", "run only part `I/N` of the chosen changes")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	chosen, err := choose(flag.Args(), *part)
	if err == nil {
		err = run(ctx, chosen)
	}
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "bugs:", err)
		os.Exit(1)
	}
}

// choose returns a part of the changes whose name contains one of the words, or of all changes if
// there are no words. The searches come first, because they take longest. They are dealt out to the
// parts in turn, like the other changes.
func choose(words []string, part string) ([]change, error) {
	var number, parts int
	_, err := fmt.Sscanf(part+"\n", "%d/%d\n", &number, &parts)
	if err != nil || number < 1 || number > parts {
		return nil, fmt.Errorf("part %q: write I/N, with I from 1 to N, such as 2/6", part)
	}
	var searches, tests []change
	for _, c := range slices.Concat(changes, simulatedChanges()) {
		switch {
		case len(words) > 0 && !slices.ContainsFunc(words, c.matches):
		case c.test == simulation:
			searches = append(searches, c)
		default:
			tests = append(tests, c)
		}
	}
	var chosen []change
	for i, c := range slices.Concat(searches, tests) {
		if i%parts == number-1 {
			chosen = append(chosen, c)
		}
	}
	if len(chosen) == 0 {
		return nil, fmt.Errorf("part %s of the changes named %q is empty", part, words)
	}
	return chosen, nil
}

func (c change) matches(word string) bool {
	return strings.Contains(c.name, word) || (word == simulatedPrefix && c.test == simulation)
}

// run tries the changes. Its error names those that were missed, and after an interruption also
// those that have no result.
func run(ctx context.Context, chosen []change) (err error) {
	dir, err := os.MkdirTemp("", "raftcask-bugs-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	if err := build(ctx, dir, chosen); err != nil {
		return err
	}

	caught := make([]bool, len(chosen))
	var workers sync.WaitGroup
	next := make(chan int)
	for range 2 * runtime.GOMAXPROCS(0) { // most of these tests only wait until a deadline
		workers.Go(func() {
			for i := range next {
				began := time.Now()
				var verdict string
				caught[i], verdict = chosen[i].try(ctx, dir)
				if caught[i] || ctx.Err() == nil {
					fmt.Printf("%3d/%d %-36s %s (%.0f s)\n", i+1, len(chosen), chosen[i].name, verdict, time.Since(began).Seconds())
				}
			}
		})
	}
	for i := range chosen {
		next <- i
	}
	close(next)
	workers.Wait()

	var left []string
	for i, c := range chosen {
		if !caught[i] {
			left = append(left, c.name)
		}
	}
	fmt.Printf("%d of %d were caught\n", len(chosen)-len(left), len(chosen))
	if len(left) > 0 {
		return fmt.Errorf("to try the others again: make bugs BUGS='%s'", strings.Join(left, " "))
	}
	return nil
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
