//go:build unix

package native

import (
	"errors"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Family is a command and the processes that it starts.
//
// A process group does not hold them all: timeout(1) and shells make groups of their own, and a
// command that may read the terminal must stay in its caller's group. So on Linux, this process
// adopts the command's orphans, and the family is all its descendants. Elsewhere, and without
// /proc, the family is the command's group, or the command alone if it reads from the terminal.
//
// This process must have no other children. Only the goroutine that has started a Family may use it.
type Family struct {
	// Changed receives a value when a child of this process has ended.
	Changed chan os.Signal

	pid      int
	session  int
	ownGroup bool
	adopts   bool
	ended    bool
	code     int
}

// process is a descendant of this process.
type process struct{ pid, group, session int }

// MayReadTerminal reports whether a command must stay in its caller's group. Programs ask for
// passwords on /dev/tty, whatever their input is. But without adoption, only a group of its own
// holds the family together, so then only the input counts.
func MayReadTerminal(cmd *exec.Cmd, adopts bool) bool {
	if in, isFile := cmd.Stdin.(*os.File); !adopts {
		return isFile && IsTerminal(in)
	}
	terminal, err := os.OpenFile("/dev/tty", os.O_RDONLY|syscall.O_NONBLOCK, 0)
	return err == nil && terminal.Close() == nil
}

// StartFamily starts a command whose input and output are files. The caller must call Release.
func StartFamily(cmd *exec.Cmd) (*Family, error) {
	session, err := unix.Getsid(0)
	if err != nil {
		return nil, err
	}
	f := &Family{Changed: make(chan os.Signal, 1), session: session, adopts: AdoptOrphans()}
	f.ownGroup = !MayReadTerminal(cmd, f.adopts)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: f.ownGroup}
	runtime.LockOSThread()
	dieWithThread(cmd.SysProcAttr)
	signal.Notify(f.Changed, syscall.SIGCHLD)
	if err := cmd.Start(); err != nil {
		f.Release()
		return nil, err
	}
	f.pid = cmd.Process.Pid
	return f, nil
}

// Signal sends a signal to each process, parents first. It can miss one that is just starting, and
// skips those of other users. SIGCONT follows SIGTERM, because a stopped process cannot act on it.
func (f *Family) Signal(sig syscall.Signal) {
	if sig == syscall.SIGTERM {
		defer f.Signal(syscall.SIGCONT)
	}
	// The command comes first, because listing the others takes time. Once it has ended, another
	// process may get its id.
	byID := !f.ended || !f.adopts
	if byID {
		_ = syscall.Kill(f.target(), sig)
	}
	if !f.adopts {
		return
	}
	for _, p := range descendants() {
		inTarget := f.target() == p.pid || f.target() == -p.group
		if !byID || !inTarget {
			_ = syscall.Kill(p.pid, sig)
		}
	}
}

// Poll reports whether the command itself has ended, and its exit code as a shell would give it.
func (f *Family) Poll() (code int, ended bool) {
	for {
		var status syscall.WaitStatus
		pid, _ := syscall.Wait4(-1, &status, syscall.WNOHANG, nil) // it fails if there is no child
		if pid <= 0 {
			return f.code, f.ended
		}
		if pid != f.pid || f.ended {
			continue
		}
		f.ended = true
		f.code = status.ExitStatus()
		if status.Signaled() {
			f.code = 128 + int(status.Signal())
		}
	}
}

// Remains reports whether the command, which has ended, has left a process behind. A daemon is a
// process that has left the session.
func (f *Family) Remains(countDaemons bool) bool {
	if !f.adopts {
		return f.ownGroup && !HasEnded(f.target())
	}
	// A child that forks and ends during the listing cannot hide: it is listed until the next Poll.
	return slices.ContainsFunc(descendants(), func(p process) bool { return countDaemons || p.session == f.session })
}

// Release frees what the Family needs. Remaining processes keep running.
func (f *Family) Release() {
	signal.Stop(f.Changed)
	runtime.UnlockOSThread()
}

// target returns the argument of kill(2) for the command, or for its group if it has its own.
func (f *Family) target() int {
	if f.ownGroup {
		return -f.pid
	}
	return f.pid
}

// KillDescendants returns when this process has no descendant. AdoptOrphans must have succeeded.
func KillDescendants() {
	for {
		pid, err := syscall.Wait4(-1, nil, syscall.WNOHANG, nil)
		if errors.Is(err, syscall.ECHILD) {
			return
		}
		if pid > 0 {
			continue
		}
		for _, p := range descendants() {
			_ = syscall.Kill(p.pid, syscall.SIGKILL) // it may have ended
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// Monotonic reads a clock that nobody can set, and that all processes of this machine share.
func Monotonic() time.Duration {
	var now unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_MONOTONIC, &now) // it fails only for an unknown clock
	return time.Duration(now.Nano())
}

// IgnoredSignals returns the signals that this process has inherited as ignored. It must be called
// before signal.Notify. Of all other signals, Go's runtime has replaced that setting at its start.
func IgnoredSignals() (ignored []os.Signal) {
	for _, sig := range []syscall.Signal{syscall.SIGHUP, syscall.SIGINT, syscall.SIGTSTP, syscall.SIGTTIN, syscall.SIGTTOU} {
		if isIgnored(sig) {
			ignored = append(ignored, sig)
		}
	}
	return ignored
}
