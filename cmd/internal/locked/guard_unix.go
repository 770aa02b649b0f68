//go:build unix

package locked

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"strings"
	"syscall"

	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/sys/native"
)

// runGuarded lets a guard run the work. It sends the permits over a socket, and reads the outcome
// there, both as JSON. The caller must close permits afterwards.
func runGuarded(work *exec.Cmd, permits <-chan permit) (outcome, error) {
	adopts := native.AdoptOrphans()
	guard, socket, err := startGuard(work, adopts)
	if err != nil {
		return outcome{}, fmt.Errorf("start the command's guard: %w", err)
	}
	go func() {
		for p := range permits {
			_ = json.NewEncoder(socket).Encode(p) // it fails when the guard has ended
		}
		_ = socket.Close() // it buffers nothing
	}()
	var result outcome
	err = json.NewDecoder(socket).Decode(&result)
	_ = guard.Wait() // how it ended is in ProcessState
	if err == nil {
		return result, nil
	}
	if !adopts {
		return outcome{}, fmt.Errorf("the command's guard has ended (%v): the command may still run", guard.ProcessState)
	}
	native.KillDescendants()
	return outcome{}, fmt.Errorf("the command's guard has ended (%v), so the command was killed", guard.ProcessState)
}

func startGuard(work *exec.Cmd, adopts bool) (*exec.Cmd, *os.File, error) {
	self, err := executable()
	if err != nil {
		return nil, nil, err
	}
	// The guard inherits its end under the same number. ExtraFiles would replace descriptor 3, which
	// the user may have opened for the command.
	ends, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err != nil {
		return nil, nil, err
	}
	defer func() { _ = syscall.Close(ends[1]) }() // only the guard uses it
	syscall.CloseOnExec(ends[0])
	socket := os.NewFile(uintptr(ends[0]), "guard")
	guard := &exec.Cmd{
		Path: self,
		// Under another name, the guard survives "killall -9 raftcask".
		Args: append([]string{"guard", guardCommand, strconv.Itoa(ends[1])}, work.Args...),
		Env:  work.Env, Stdin: work.Stdin, Stdout: work.Stdout, Stderr: work.Stderr,
		// Work that may read the terminal must inherit this process's group.
		SysProcAttr: &syscall.SysProcAttr{Setpgid: !native.MayReadTerminal(work, adopts)},
	}
	if err := guard.Start(); err != nil {
		return nil, nil, errors.Join(err, socket.Close())
	}
	return guard, socket, nil
}

// findProgram searches as execvp(3) does: also in a relative directory of PATH, and without PATH.
func findProgram(name string) (path string, err error) {
	if _, isSet := os.LookupEnv("PATH"); !isSet && !strings.Contains(name, "/") {
		for _, dir := range []string{"/bin/", "/usr/bin/"} {
			if path, err = exec.LookPath(dir + name); err == nil {
				return path, nil
			}
		}
	}
	if path, err = exec.LookPath(name); errors.Is(err, exec.ErrDot) {
		return path, nil
	}
	return path, err
}

// executable prefers the path that stays valid if raftcask is upgraded while it waits for the lock.
func executable() (string, error) {
	const running = "/proc/self/exe"
	if _, err := os.Stat(running); err == nil {
		return running, nil
	}
	return os.Executable()
}

// serveAsGuard is the other side of runGuarded.
func serveAsGuard(ctx context.Context, descriptor string, work *exec.Cmd) error {
	fd, err := strconv.Atoi(descriptor)
	if err == nil {
		_, err = syscall.GetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_TYPE)
	}
	if err != nil {
		return cli.Usagef(notForUsers)
	}
	syscall.CloseOnExec(fd)
	socket := os.NewFile(uintptr(fd), "holder")
	// The signals are caught and dropped. If the guard ignored them, the work would inherit that.
	signal.Notify(make(chan os.Signal, 1), ignoreAgain(ctx).leaveOut(
		syscall.SIGHUP, syscall.SIGQUIT, syscall.SIGINT, syscall.SIGTERM, syscall.SIGTSTP, syscall.SIGTTIN, syscall.SIGTTOU)...)
	permits := make(chan permit)
	go readPermits(socket, permits) // it ends with this process
	result := supervise(func() (*native.Family, error) {
		family, err := native.StartFamily(work)
		if errors.Is(err, syscall.ENOEXEC) { // a script without #!, as in execvp(3)
			shell := exec.Command("/bin/sh", append([]string{"--", work.Path}, work.Args[1:]...)...)
			shell.Stdin, shell.Stdout, shell.Stderr = work.Stdin, work.Stdout, work.Stderr
			family, err = native.StartFamily(shell)
		}
		_, _ = syscall.Setsid() // leaves the holder's group; it fails if the guard has its own
		return family, err
	}, permits)
	_ = json.NewEncoder(socket).Encode(result) // the holder may have died
	return nil
}

func readPermits(socket io.Reader, permits chan<- permit) {
	defer close(permits)
	decoder := json.NewDecoder(socket)
	for {
		var p permit
		if err := decoder.Decode(&p); err != nil {
			return
		}
		permits <- p
	}
}
