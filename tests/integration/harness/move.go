package harness

import (
	"context"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig"
)

const moveTimeout = 3 * time.Minute

// Move is a running raftcask command with --follow.
type Move struct {
	*Process
	t     testing.TB
	input io.Writer
	seen  int // the bytes of its output that Await has passed
}

// StartMove starts `raftcask args… --follow`, and ends it with the test.
func StartMove(t testing.TB, args ...string) *Move {
	t.Helper()
	cmd := exec.Command(binary, append(args, "--follow")...)
	input, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	m := &Move{t: t, input: input}
	if m.Process, err = rig.StartLogged(cmd, filepath.Join(TempDir(t), "log")); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := m.Kill(); err != nil {
			t.Errorf("end %v: %v", cmd.Args, err)
		}
	})
	return m
}

// Expect waits until the command has said the texts in this order, after all that was expected
// before.
func (m *Move) Expect(texts ...string) {
	m.t.Helper()
	for _, text := range texts {
		if err := m.Await(context.Background(), moveTimeout, func() error {
			i := strings.Index(m.Output()[m.seen:], text)
			if i < 0 {
				return fmt.Errorf("the move has not said %q", text)
			}
			m.seen += i + len(text)
			return nil
		}); err != nil {
			m.t.Fatalf("%v\n%s", err, m.Output())
		}
	}
}

// CutOver presses Enter, and goes on as End does.
func (m *Move) CutOver(code int, text string) {
	m.t.Helper()
	_, _ = io.WriteString(m.input, "\n") // if the command has ended, End shows why
	m.End(code, text)
}

// Finish presses Enter, and returns the exit code.
func (m *Move) Finish() int {
	m.t.Helper()
	_, _ = io.WriteString(m.input, "\n") // the command may have ended
	code, err := m.Wait(moveTimeout)
	if err != nil {
		m.t.Fatalf("%v:\n%s", err, m.Output())
	}
	return code
}

// End fails the test unless the command exits with a code, and has said a text.
func (m *Move) End(code int, text string) {
	m.t.Helper()
	if got, err := m.Wait(moveTimeout); err != nil || got != code || !strings.Contains(m.Output(), text) {
		m.t.Fatalf("want exit code %d and %q, got %d, %v:\n%s", code, text, got, err, m.Output())
	}
}
