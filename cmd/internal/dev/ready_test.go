package dev

import (
	"strings"
	"testing"
)

// wholeLines fails the test if a write ends in the middle of a line.
type wholeLines struct {
	t    *testing.T
	text strings.Builder
}

func (w *wholeLines) Write(p []byte) (int, error) {
	if !strings.HasSuffix(string(p), "\n") {
		w.t.Errorf("the ready line could follow %q", p)
	}
	return w.text.Write(p)
}

func TestReadyLineBeginsALineWhenBothOutputsAreOnePipe(t *testing.T) {
	out := &wholeLines{t: t}
	readyTable(out, []*node{{id: "n1", resp: "127.0.0.1:7379"}})
	if !strings.Contains(out.text.String(), "n1    127.0.0.1:7379") {
		t.Errorf("the table is %q", out.text.String())
	}
}
