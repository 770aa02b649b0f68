package program

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/raftcask/raftcask/internal/rig"
)

func TestTopRestoresTheTerminal(t *testing.T) {
	t.Parallel()
	_, ports := startDev(t, 1)
	for name, end := range map[string]any{"q": "q", "Ctrl-C": "\x03", "SIGTERM": syscall.SIGTERM, "SIGHUP": syscall.SIGHUP} {
		t.Run(name, func(t *testing.T) {
			keyboard, tty := openTerminal(t)
			mode := func() unix.Termios { return *must(unix.IoctlGetTermios(int(tty.Fd()), unix.TCGETS)) }
			before, screen := mode(), newLineWaiter("SLOW COMMAND")
			go func() { _, _ = io.Copy(screen, keyboard) }() // it ends with the terminal
			cmd := exec.Command(program, "top", "--addr", loopback(ports[0]))
			cmd.Stdin, cmd.Stdout, cmd.Stderr, cmd.Env = tty, tty, tty, append(os.Environ(), "TERM=xterm")
			top := must(rig.Start(cmd))
			t.Cleanup(func() { _ = top.Kill() }) // it has ended, unless the test has failed
			screen.wait(t)
			if mode() == before {
				t.Error("the terminal still waits for whole lines")
			}
			if sig, isSignal := end.(syscall.Signal); isSignal {
				_ = top.Signal(sig) // Wait notices a failure
			} else {
				fmt.Fprint(keyboard, end)
			}
			if code, err := top.Wait(testTimeout); code != 0 || err != nil || mode() != before {
				t.Errorf("exit code %d, %v; the mode is %v, and was %v", code, err, mode(), before)
			}
			eventually(t, "the cursor and the old screen", func() bool { return strings.HasSuffix(screen.text(), "\x1b[?25h\x1b[?1049l") })
		})
	}
}

func openTerminal(t *testing.T) (keyboard, tty *os.File) {
	keyboard = must(os.OpenFile("/dev/ptmx", os.O_RDWR|syscall.O_NOCTTY, 0))
	if err := unix.IoctlSetPointerInt(int(keyboard.Fd()), unix.TIOCSPTLCK, 0); err != nil {
		t.Fatal(err)
	}
	number := must(unix.IoctlGetInt(int(keyboard.Fd()), unix.TIOCGPTN))
	tty = must(os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|syscall.O_NOCTTY, 0))
	t.Cleanup(func() {
		tty.Close()
		keyboard.Close()
	})
	return keyboard, tty
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
