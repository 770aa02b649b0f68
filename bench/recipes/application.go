package main

import (
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/raftcask/raftcask/internal/rig"
)

// maxPause is the manual's promise.
const maxPause = 15 * time.Second

// role is the first argument of a recipe's program.
type role string

const (
	writer   role = "writer"
	listener role = "listener"
)

// application is a process with one client. Any output on its standard output is a success: an
// acknowledged write, or a message.
type application struct {
	recipe  recipe
	role    role
	name    string
	log     string // the file with its standard error
	process *rig.Process
	pauses  map[string][]time.Duration // by fault, the longest of each round

	mu      sync.Mutex
	last    time.Time     // of the latest success
	longest time.Duration // between two successes, since takePause
}

// Write notes a success.
func (a *application) Write(p []byte) (int, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	now := time.Now()
	if !a.last.IsZero() {
		a.longest = max(a.longest, now.Sub(a.last))
	}
	a.last = now
	return len(p), nil
}

// checkSuccess returns an error unless the latest success is after a time.
func (a *application) checkSuccess(after time.Time) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case !a.process.Running():
		return fmt.Errorf("%s has ended", a.name)
	case a.last.IsZero():
		return fmt.Errorf("%s has never succeeded", a.name)
	case a.last.Before(after):
		return fmt.Errorf("%s has been stuck for %.0f s", a.name, time.Since(a.last).Seconds())
	}
	return nil
}

// failures returns the lines in which the application has reported a request that failed.
func (a *application) failures() (lines []string, _ error) {
	text, err := os.ReadFile(a.log)
	for line := range strings.Lines(string(text)) {
		if strings.Contains(line, "failed request: ") {
			lines = append(lines, line)
		}
	}
	return lines, err
}

func (a *application) checkNoFailure() error {
	lines, err := a.failures()
	if len(lines) > 0 {
		return fmt.Errorf("%s: %s", a.name, lines[0])
	}
	return err
}

// takePause returns the longest pause that has ended since the last call.
func (a *application) takePause() time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	longest := a.longest
	a.longest = 0
	return longest
}

// recordPause blames a round of a fault for the pauses so far. It returns an error if one was too
// long.
func (a *application) recordPause(fault string) error {
	pause := a.takePause()
	a.pauses[fault] = append(a.pauses[fault], pause)
	if pause > maxPause {
		return fmt.Errorf("%s paused for %.1f s, the limit is %v", a.name, pause.Seconds(), maxPause)
	}
	return nil
}
