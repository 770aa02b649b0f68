package harness

import (
	"bytes"
	"fmt"
	"os/exec"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig"
)

// Process is a child process of the test.
type Process = rig.Process

// StartProcess starts a command. The child dies with the test, however the test ends.
func StartProcess(cmd *exec.Cmd) (*Process, error) { return rig.Start(cmd) }

// Result is how a command ended and what it printed.
type Result struct {
	Code           int
	Stdout, Stderr string
}

func (o Result) String() string {
	return fmt.Sprintf("exit code %d\n--- stdout\n%s--- stderr\n%s", o.Code, o.Stdout, o.Stderr)
}

// CLI is a running raftcask command.
type CLI struct {
	*Process
	stdout, stderr bytes.Buffer // read after the process has exited
}

// StartCLI starts `raftcask args…`.
func StartCLI(t testing.TB, args ...string) *CLI {
	t.Helper()
	return StartCommand(t, exec.Command(binary, args...))
}

// StartCommand starts any command, and ends it with the test.
func StartCommand(t testing.TB, cmd *exec.Cmd) *CLI {
	t.Helper()
	c := &CLI{}
	cmd.Stdout, cmd.Stderr = &c.stdout, &c.stderr
	var err error
	if c.Process, err = StartProcess(cmd); err != nil {
		t.Fatalf("start %v: %v", cmd.Args, err)
	}
	t.Cleanup(func() {
		if err := c.Kill(); err != nil {
			t.Errorf("end %v: %v", cmd.Args, err)
		}
	})
	return c
}

// Finish waits for the end of the command.
func (c *CLI) Finish(timeout time.Duration) (Result, error) {
	code, err := c.Wait(timeout)
	if err != nil {
		return Result{}, err
	}
	return Result{code, c.stdout.String(), c.stderr.String()}, nil
}

// RunCLI runs `raftcask args…` to its end.
func RunCLI(t testing.TB, timeout time.Duration, args ...string) Result {
	t.Helper()
	o, err := StartCLI(t, args...).Finish(timeout)
	if err != nil {
		t.Fatal(err)
	}
	return o
}

// MustCLI runs `raftcask args…` and fails the test unless it exits with 0.
func MustCLI(t testing.TB, timeout time.Duration, args ...string) Result {
	t.Helper()
	o := RunCLI(t, timeout, args...)
	if o.Code != 0 {
		t.Fatalf("raftcask %v: %v", args, o)
	}
	return o
}
