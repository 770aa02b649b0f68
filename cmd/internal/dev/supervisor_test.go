package dev

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestClusterWithAPasswordFileIsNotCalledOpen(t *testing.T) {
	for _, name := range []string{"SECRET", "SECRET_FILE", "PASSWORD"} {
		t.Setenv("RAFTCASK_"+name, "")
	}
	for file, open := range map[string]bool{"": true, "password": false} {
		t.Setenv("RAFTCASK_PASSWORD_FILE", file)
		var said strings.Builder
		dir := t.TempDir()
		s := supervisor{program: filepath.Join(dir, "missing"), nodes: layout(dir, options{nodes: 1}), stderr: &said}
		if err := s.run(t.Context()); err == nil {
			t.Fatal("a missing program has started")
		}
		if strings.Contains(said.String(), "no password") != open {
			t.Errorf("with the file %q, dev says:\n%s", file, said.String())
		}
	}
}
