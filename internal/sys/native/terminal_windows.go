package native

import (
	"os"

	"golang.org/x/sys/windows"
)

// TerminalSize returns the size of a terminal, or zeros if it is not known.
func TerminalSize(f *os.File) (columns, rows int) {
	var info windows.ConsoleScreenBufferInfo
	if windows.GetConsoleScreenBufferInfo(windows.Handle(f.Fd()), &info) != nil {
		return 0, 0
	}
	return int(info.Window.Right-info.Window.Left) + 1, int(info.Window.Bottom-info.Window.Top) + 1
}

// TakeKeys makes a terminal deliver each key at once and without an echo, also Ctrl-C.
func TakeKeys(f *os.File) (restore func(), _ error) {
	return changeConsole(f, 0, windows.ENABLE_ECHO_INPUT|windows.ENABLE_LINE_INPUT|windows.ENABLE_PROCESSED_INPUT)
}

// AllowEscapes makes a terminal obey escape sequences.
func AllowEscapes(f *os.File) (restore func(), _ error) {
	return changeConsole(f, windows.ENABLE_PROCESSED_OUTPUT|windows.ENABLE_VIRTUAL_TERMINAL_PROCESSING, 0)
}

func changeConsole(f *os.File, on, off uint32) (restore func(), _ error) {
	console := windows.Handle(f.Fd())
	var before uint32
	if err := windows.GetConsoleMode(console, &before); err != nil {
		return nil, err
	}
	restore = func() { _ = windows.SetConsoleMode(console, before) } // fails only if the console is gone
	return restore, windows.SetConsoleMode(console, before&^off|on)
}

// Suspend does nothing, because Windows has no job control.
func Suspend() {}
