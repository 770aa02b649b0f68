package top

import (
	"context"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/raftcask/raftcask/internal/sys/native"
)

const (
	// These switch to the alternate screen, hide the cursor and stop long lines from wrapping; and
	// back.
	enterScreen = "\x1b[?1049h\x1b[?25l\x1b[?7l"
	leaveScreen = "\x1b[?7h\x1b[?25h\x1b[?1049l"
	// A line is erased before it is written, because erasing after the last column takes a
	// character.
	home, eraseLine = "\x1b[H", "\x1b[2K"

	ctrlC, ctrlD, ctrlZ, ctrlBackslash = 0x03, 0x04, 0x1a, 0x1c

	// resizeCheck is how often the screen looks at its size. Windows has no signal for a change.
	resizeCheck = 200 * time.Millisecond
)

// screen is a terminal that shows one report at a time.
type screen struct {
	in, out *os.File // in is nil unless it is a terminal
	undo    []func()
}

// screenOf returns nil unless the output is a terminal that can move its cursor.
func screenOf(in io.Reader, out io.Writer) *screen {
	s := &screen{in: terminal(in), out: terminal(out)}
	if s.out == nil || os.Getenv("TERM") == "dumb" {
		return nil
	}
	return s
}

func terminal(stream any) *os.File {
	if f, ok := stream.(*os.File); ok && native.IsTerminal(f) {
		return f
	}
	return nil
}

// sizeOf returns the size of a terminal, and 80 × 24 for any other output.
func sizeOf(out io.Writer) (columns, rows int) {
	if f := terminal(out); f != nil {
		columns, rows = native.TerminalSize(f)
	}
	if columns == 0 || rows == 0 {
		return 80, 24
	}
	return columns, rows
}

// show shows reports until the user or a signal ends it.
func (s *screen) show(ctx context.Context, w *watcher, interval time.Duration) error {
	ctx, stop := signal.NotifyContext(ctx, syscall.SIGHUP, syscall.SIGQUIT)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer stop()
	defer s.leave()
	if err := s.enter(); err != nil {
		return err
	}
	reports := make(chan *report)
	watching.Go(func() {
		for r := range w.reports(ctx, interval) {
			select {
			case reports <- r:
			case <-ctx.Done():
			}
		}
	})
	return s.follow(ctx, reports, s.keys(ctx))
}

// follow draws each report, and obeys the keys.
func (s *screen) follow(ctx context.Context, reports <-chan *report, keys <-chan byte) error {
	var r *report
	var drawn string
	for resized := time.Tick(resizeCheck); ; {
		select {
		case <-ctx.Done():
			return nil
		case <-resized:
		case r = <-reports:
		case key := <-keys:
			switch key {
			case 'q', 'Q', ctrlC, ctrlD, ctrlBackslash:
				return nil
			case ctrlZ:
				s.leave()
				native.Suspend()
				if err := s.enter(); err != nil {
					return err
				}
			}
			drawn = ""
		}
		if frame := s.frame(r); frame != drawn {
			drawn = frame
			if _, err := s.out.WriteString(frame); err != nil {
				return err
			}
		}
	}
}

// frame returns the bytes that replace the whole screen. Before the first report, r is nil.
func (s *screen) frame(r *report) string {
	columns, rows := sizeOf(s.out)
	lines := make([]string, rows)
	if r != nil {
		copy(lines, r.layOut(columns, rows))
	}
	return home + eraseLine + strings.Join(lines, "\r\n"+eraseLine)
}

func (s *screen) enter() error {
	restore, err := native.AllowEscapes(s.out)
	if err != nil {
		return err
	}
	s.undo = append(s.undo, restore)
	if s.in != nil {
		restore, err = native.TakeKeys(s.in)
		if err != nil {
			return err
		}
		s.undo = append(s.undo, restore)
	}
	s.undo = append(s.undo, func() { _, _ = s.out.WriteString(leaveScreen) }) // fails only if the terminal is gone
	_, err = s.out.WriteString(enterScreen)
	return err
}

// leave restores the terminal.
func (s *screen) leave() {
	for _, undo := range slices.Backward(s.undo) {
		undo()
	}
	s.undo = nil
}

// keys returns the keys that the user presses. Nobody waits for its goroutine, because nothing can
// interrupt the read of a terminal on all systems. It ends with the process.
func (s *screen) keys(ctx context.Context) <-chan byte {
	if s.in == nil {
		return nil
	}
	keys := make(chan byte)
	go func() {
		for key := make([]byte, 1); ; {
			if _, err := io.ReadFull(s.in, key); err != nil {
				return
			}
			select {
			case keys <- key[0]:
			case <-ctx.Done():
				return
			}
		}
	}()
	return keys
}
