//go:build unix

package native

import (
	"os"
	"os/signal"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// TerminalSize returns the size of a terminal, or zeros if it is not known.
func TerminalSize(f *os.File) (columns, rows int) {
	size, err := unix.IoctlGetWinsize(int(f.Fd()), unix.TIOCGWINSZ)
	if err != nil {
		return 0, 0
	}
	return int(size.Col), int(size.Row)
}

// TakeKeys makes a terminal deliver each key at once and without an echo, also Ctrl-C and Ctrl-Z.
func TakeKeys(f *os.File) (restore func(), _ error) {
	fd := int(f.Fd())
	before, err := unix.IoctlGetTermios(fd, getTermios)
	if err != nil {
		return nil, err
	}
	mode := *before
	mode.Lflag &^= unix.ECHO | unix.ICANON | unix.ISIG
	mode.Cc[unix.VMIN], mode.Cc[unix.VTIME] = 1, 0
	restore = func() { _ = unix.IoctlSetTermios(fd, setTermios, before) } // fails only if the terminal is gone
	return restore, unix.IoctlSetTermios(fd, setTermios, &mode)
}

// AllowEscapes makes a terminal obey escape sequences. On Unix, it does already.
func AllowEscapes(*os.File) (restore func(), _ error) { return func() {}, nil }

// Suspend does what Ctrl-Z does, and returns when the process continues.
func Suspend() {
	continued := make(chan os.Signal, 1)
	signal.Notify(continued, syscall.SIGCONT)
	defer signal.Stop(continued)
	_ = syscall.Kill(0, syscall.SIGTSTP) // a process may always signal its own group
	select {
	case <-continued:
	case <-time.After(time.Second): // without a shell that controls jobs, the system drops the signal
	}
}
