package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// holds is the verdict of a search that has visited every state and found no violation.
const holds = "holds"

// A search that reaches one of these limits is incomplete, and fails.
const (
	memoryLimit = "-DMEMLIM=2000" // in MiB
	depthLimit  = "-m100000"      // in steps
)

var (
	storedStates = regexp.MustCompile(`(\S+) states, stored`)
	// The verifier reports "errors: 0" and exits with 0 even if it has skipped states.
	reachedLimit = regexp.MustCompile(`not completed|too small|MEMLIM|out of memory|Interrupted`)
)

// checker runs Spin.
type checker struct {
	compiler string
	cpu      time.Duration // of all programs that it has run
}

// result is the outcome of a search that is exhaustive, or has found a counterexample.
type result struct {
	verdict string // holds, or the name of the violation
	states  int
	trace   string // the steps that lead to the violation
}

func newChecker() (*checker, error) {
	if _, err := exec.LookPath("spin"); err != nil {
		return nil, fmt.Errorf("the model checker Spin is missing (on Debian: apt-get install spin): %w", err)
	}
	compiler := cmp.Or(os.Getenv("CC"), "cc")
	if _, err := exec.LookPath(compiler); err != nil {
		return nil, fmt.Errorf("a C compiler is missing (set CC, or on Debian: apt-get install gcc libc6-dev): %w", err)
	}
	return &checker{compiler: compiler}, nil
}

// check generates, compiles and runs the verifier for one search.
func (c *checker) check(ctx context.Context, s search) (result, error) {
	dir, err := os.MkdirTemp("", "raftcask-models-")
	if err != nil {
		return result{}, err
	}
	defer func() { _ = os.RemoveAll(dir) }() // a leftover directory does not change the result
	if err := os.CopyFS(dir, models); err != nil {
		return result{}, err
	}
	if _, err := c.spin(ctx, dir, s, "-a"); err != nil {
		return result{}, err
	}
	// A breadth-first search finds the shortest counterexample, and seldom repays the optimizer.
	mode, hashBits := "-DBFS", "-w20"
	if s.want == holds {
		mode, hashBits = "-O1", "-w23"
	}
	// Partial order reduction is unsound for the models' "provided" clauses.
	if _, err := c.run(ctx, dir, c.compiler, "-w", mode, "-DSAFETY", "-DNOREDUCE", memoryLimit, "-o", "pan", "pan.c"); err != nil {
		return result{}, err
	}
	// -E: a model that has reached its bounds stops, which is not a deadlock.
	report, err := c.run(ctx, dir, filepath.Join(dir, "pan"), "-E", "-n", hashBits, depthLimit)
	if err != nil {
		return result{}, err
	}
	var replay string
	if strings.Contains(report, "assertion violated") {
		replay, _ = c.spin(ctx, dir, s, "-T", "-t") // parseResult refuses a replay without a violation
	}
	return parseResult(report, replay)
}

func (c *checker) spin(ctx context.Context, dir string, s search, args ...string) (string, error) {
	args = append(args, "-P"+c.compiler+" -E -x c")
	for _, setting := range s.settings {
		args = append(args, "-D"+setting)
	}
	return c.run(ctx, dir, "spin", append(args, s.model+".pml")...)
}

// run returns the output of a program, also if the program fails.
func (c *checker) run(ctx context.Context, dir, program string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if state := cmd.ProcessState; state != nil {
		c.cpu += state.UserTime() + state.SystemTime()
	}
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s", filepath.Base(program), err, out)
	}
	return string(out), err
}

// parseResult reads the verifier's report, and the replay of its counterexample if there is one.
func parseResult(report, replay string) (result, error) {
	var r result
	if match := storedStates.FindStringSubmatch(report); match != nil {
		states, _ := strconv.ParseFloat(match[1], 64) // 0 counts as incomplete
		r.states = int(states)
	}
	for line := range strings.Lines(replay) {
		r.trace += "       " + line
		if name, found := strings.CutPrefix(line, "VIOLATION: "); found {
			r.verdict = strings.TrimSpace(name)
			return r, nil
		}
	}
	if r.states == 0 || !strings.Contains(report, "errors: 0") || reachedLimit.MatchString(report) {
		return result{}, fmt.Errorf("the search is incomplete:\n%s%s", report, r.trace)
	}
	r.verdict = holds
	return r, nil
}
