package cli

import (
	"bufio"
	"context"
	"errors"
	"io"
	"os"
)

// ErrNoInput ends a move whose cut-over nobody can begin any more.
var ErrNoInput = errors.New("--follow waits for a line on standard input, but that has ended; run it in a terminal, or give it a pipe")

// Move is the dialog of a command with --follow. The command says "ready: …" when it has caught
// up, and a line on its input begins the cut-over. Tools depend on both.
type Move struct {
	line  chan struct{}
	ready bool
}

// BeginMove waits in the background for a line. If the input ends without one, it cancels the
// returned context with the cause ErrNoInput. The caller must call cancel at the end.
func BeginMove(ctx context.Context, in io.Reader) (_ *Move, _ context.Context, cancel func()) {
	m := &Move{line: make(chan struct{})}
	ctx, end := context.WithCancelCause(ctx)
	go func() { // a read cannot be interrupted, so it may last until the program ends
		if bufio.NewScanner(in).Scan() {
			close(m.line)
		} else {
			end(ErrNoInput)
		}
	}()
	return m, ctx, func() { end(nil) }
}

// CanBeReadAgain reports whether the paths that are not empty name regular files. A move reads its
// passwords and certificates again when it connects again, unless one has come through a pipe.
func CanBeReadAgain(paths ...string) bool {
	for _, path := range paths {
		if path == "" {
			continue
		}
		info, err := os.Stat(path)
		if err != nil || !info.Mode().IsRegular() {
			return false
		}
	}
	return true
}

// Ready tells the user that the cut-over may begin, unless it has told so already.
func (m *Move) Ready(shown *Progress) {
	if !m.ready {
		m.ready = true
		shown.Say("ready: stop the writers, and press Enter")
	}
}

// Behind takes Ready back.
func (m *Move) Behind() { m.ready = false }

// CutOver returns a channel that is closed when the line has come. Before Ready it returns nil, so
// an early line waits until the command has caught up.
func (m *Move) CutOver() <-chan struct{} {
	if !m.ready {
		return nil
	}
	return m.line
}
