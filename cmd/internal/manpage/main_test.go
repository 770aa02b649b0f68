package main

import (
	"strings"
	"testing"

	"github.com/raftcask/raftcask/cmd/internal/program"
)

func TestPageHasCommandsAndFlags(t *testing.T) {
	text := page(program.Commands(), "v1.2.3", "2026-01-31")
	for _, want := range []string{".SS raftcask cluster init [flags]\n", `\fB\-\-data\fR \fIdirectory\fR`, `(default raftcask\-data)`} {
		if !strings.Contains(text, want) {
			t.Errorf("the page lacks %q", want)
		}
	}
}

func TestHelpIsNotReadAsRoff(t *testing.T) {
	got := paragraphs(".hidden a\\b\n'quoted'\n\n  a --flag")
	if want := "\\&.hidden a\\eb\n\\(aqquoted\\(aq\n.PP\n.nf\n  a \\-\\-flag\n.fi\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
