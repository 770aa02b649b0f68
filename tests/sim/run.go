package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"time"

	"github.com/raftcask/raftcask/tests/sim/report"
)

// runLimit ends a run whose clock stands still. A broad run takes half a minute.
const runLimit = 10 * time.Minute

// outcome is a finished run.
type outcome struct {
	report.Run
	seed uint64
	log  string        // the path of the nodes' log, if it was kept
	cost time.Duration // of a processor
}

// run simulates one seed. Each run has a process of its own, because dead nodes leave their
// goroutines behind. The nodes' log stays if the run fails, or if keepLog is set.
func (p program) run(search context.Context, seed uint64, keepLog bool) (outcome, error) {
	o := outcome{seed: seed}
	limit := runLimit
	if !p.exact {
		limit = time.Minute
	}
	ctx, cancel := context.WithTimeout(search, limit)
	defer cancel()
	var log bytes.Buffer
	cmd := exec.CommandContext(ctx, p.path, "-test.run=^TestRun$")
	cmd.Env = append(os.Environ(), "GOMAXPROCS=1", "GOGC=off", "GODEBUG=asyncpreemptoff=1,gcshrinkstackoff=1", fmt.Sprintf("%s=%d", report.SeedVariable, seed))
	cmd.Env = append(cmd.Env, "TMPDIR="+filepath.Dir(p.path))                // a run that panics leaves files behind
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGQUIT) } // prints the goroutines
	cmd.Stderr, cmd.WaitDelay = &log, 10*time.Second
	if err := p.countInto(cmd, seed); err != nil {
		return o, err
	}
	out, err := cmd.Output()
	if cmd.ProcessState != nil {
		o.cost = cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	}
	_, text, reported := bytes.Cut(out, []byte(report.Marker))
	switch {
	case search.Err() != nil || interrupted(cmd.ProcessState):
		return o, errInterrupted
	case cmd.ProcessState == nil:
		return o, err
	case reported:
		if err := json.Unmarshal(text, &o.Run); err != nil {
			return o, fmt.Errorf("the report of seed %d: %w", seed, err)
		}
	case ctx.Err() != nil && !p.exact:
		fmt.Printf("seed %d is abandoned: with Go's own runtime, the clock stands still while anybody waits for a mutex\n", seed)
	case ctx.Err() != nil:
		o.Violations = []report.Violation{{Checker: "no endless loop", Text: fmt.Sprintf("the run has not ended within %v", limit)}}
	default:
		o.Violations = []report.Violation{{Checker: "no panic", Text: fmt.Sprintf("%v\n%s%s", err, out, lastWords.Find(log.Bytes()))}}
	}
	if keepLog || len(o.Violations) > 0 {
		o.log = filepath.Join(os.TempDir(), fmt.Sprintf("raftcask-sim-%d.log", seed))
		return o, os.WriteFile(o.log, log.Bytes(), 0o600)
	}
	return o, nil
}

var errInterrupted = errors.New("interrupted")

// interrupted reports whether Ctrl-C has ended a process. The search may hear of it a moment later.
func interrupted(state *os.ProcessState) bool {
	if state == nil {
		return false
	}
	status, ok := state.Sys().(syscall.WaitStatus)
	return ok && status.Signaled() && status.Signal() == syscall.SIGINT
}

var lastWords = regexp.MustCompile(`(?m)^(panic|fatal error): (.*\n){1,20}`)

// failure tells what went wrong, and how to repeat it. Only the first violation has its time line.
func (o outcome) failure() string {
	var b strings.Builder
	fmt.Fprintf(&b, "FAILED  %s=%d make sim\n  plan: %s\n  log:  %s\n", report.SeedVariable, o.seed, o.Plan, o.log)
	for i, v := range o.Violations {
		fmt.Fprintf(&b, "  [%s] %s\n", v.Checker, v.Text)
		if v.Promise != "" {
			fmt.Fprintf(&b, "    promised: %q\n", v.Promise)
		}
		if i == 0 && len(v.Timeline) > 0 {
			fmt.Fprintf(&b, "    %s\n", strings.Join(v.Timeline, "\n    "))
		}
	}
	return b.String()
}
