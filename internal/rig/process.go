package rig

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"syscall"
	"time"

	"github.com/raftcask/raftcask/internal/sys/native"
)

// Process is a child process.
type Process struct {
	cmd     *exec.Cmd
	exited  chan struct{} // closed when the child is gone and has been waited for
	log     string        // the path of its output, or empty
	earlier int           // bytes of log that are from earlier processes
}

// Start starts a command in a process group of its own, so that Ctrl-C reaches only this program.
// If this program dies, the child gets SIGKILL, or the Pdeathsig that cmd names.
func Start(cmd *exec.Cmd) (*Process, error) { return start(cmd, syscall.SIGKILL) }

func start(cmd *exec.Cmd, onDeath syscall.Signal) (*Process, error) {
	child, err := native.Start(cmd, native.Tie{Group: true, OnDeath: onDeath})
	if err != nil {
		return nil, fmt.Errorf("start %s: %w", cmd.Path, err)
	}
	p := &Process{cmd: cmd, exited: make(chan struct{})}
	go func() {
		_ = child.Wait() // how it ended is in cmd.ProcessState
		child.Release()
		close(p.exited)
	}()
	return p, nil
}

// StartLogged starts a server, and appends its output to a file. If this program dies, the server
// gets SIGTERM, so that it can end its own children.
func StartLogged(cmd *exec.Cmd, log string) (*Process, error) {
	out, err := os.OpenFile(log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return nil, err
	}
	defer func() { _ = out.Close() }() // only the child writes to it
	cmd.Stdout, cmd.Stderr = out, out
	earlier, err := out.Seek(0, io.SeekEnd)
	if err != nil {
		return nil, err
	}
	p, err := start(cmd, syscall.SIGTERM)
	if err == nil {
		p.log, p.earlier = log, int(earlier)
	}
	return p, err
}

// Running reports whether the process runs.
func (p *Process) Running() bool {
	select {
	case <-p.exited:
		return false
	default:
		return true
	}
}

// PID returns the id of the process.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Signal sends a signal. A process that is gone already is not an error.
func (p *Process) Signal(sig os.Signal) error {
	if err := p.cmd.Process.Signal(sig); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	return nil
}

// Kill ends the process with SIGKILL and waits for it.
func (p *Process) Kill() error {
	err := p.Signal(syscall.SIGKILL)
	<-p.exited
	return err
}

// Wait returns the exit code, or an error when the process is still there after the timeout. The
// exit code of a process that a signal ended is -1.
func (p *Process) Wait(timeout time.Duration) (int, error) {
	select {
	case <-p.exited:
		return p.cmd.ProcessState.ExitCode(), nil
	case <-time.After(timeout):
		return 0, fmt.Errorf("%v, pid %d, still runs after %v", p.cmd.Args, p.PID(), timeout)
	}
}

// Stop sends SIGTERM, and SIGKILL after the timeout. It is an error if the process has ended
// before.
func (p *Process) Stop(timeout time.Duration) error {
	if !p.Running() {
		return fmt.Errorf("%s ended before it was told to:\n%s", p.cmd.Path, p.Tail())
	}
	err := p.Signal(syscall.SIGTERM)
	if err == nil {
		_, err = p.Wait(timeout)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("%w:\n%s", err, p.Tail()), p.Kill())
	}
	return nil
}

// Await is Until for a condition that needs the process. It also fails if the process ends.
func (p *Process) Await(ctx context.Context, limit time.Duration, ok func() error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	err := Until(ctx, limit, func() error {
		if !p.Running() {
			cancel(errors.New("it ended before it was ready"))
		}
		return ok()
	})
	if err != nil {
		return fmt.Errorf("%s: %w\n%s", p.cmd.Path, err, p.Tail())
	}
	return nil
}

// awaitListener waits until the process accepts connections.
func (p *Process) awaitListener(ctx context.Context, addr string) error {
	return p.Await(ctx, TestTimeout, func() error {
		conn, err := net.Dial("tcp", addr)
		if err != nil {
			return err
		}
		return conn.Close()
	})
}

// Output returns what a process of StartLogged has written.
func (p *Process) Output() string {
	text, _ := os.ReadFile(p.log) // without a log, there is none
	return string(text[min(p.earlier, len(text)):])
}

// Tail returns the end of Output.
func (p *Process) Tail() string {
	text := p.Output()
	return text[max(0, len(text)-4000):]
}
