package program

import (
	"bytes"
	"sync"
	"testing"

	"github.com/raftcask/raftcask/internal/rig"
)

// testTimeout is how long a test waits for something that takes well under a second.
const testTimeout = rig.TestTimeout

// eventually waits until the function ok returns true.
var eventually = rig.Holds

// lineWaiter keeps the text that is written to it. Its method wait returns when this text contains
// the expected word.
type lineWaiter struct {
	word string
	mu   sync.Mutex
	buf  bytes.Buffer
}

func newLineWaiter(word string) *lineWaiter { return &lineWaiter{word: word} }

func (w *lineWaiter) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.buf.Write(p)
}

func (w *lineWaiter) text() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.buf.String()
}

func (w *lineWaiter) wait(t testing.TB) {
	t.Helper()
	eventually(t, "the text "+w.word, func() bool { return bytes.Contains([]byte(w.text()), []byte(w.word)) })
}
