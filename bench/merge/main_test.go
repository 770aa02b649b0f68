package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestEveryLoadIsMeasured(t *testing.T) {
	dir := t.TempDir()
	out := filepath.Join(dir, "out", "result.md")
	var stdout, stderr bytes.Buffer
	if code := run([]string{"-keys", "2000", "-rounds", "1", "-seconds", "0.05", "-turns", "3", "-segment", "100000", "-dir", dir, "-out", out}, &stdout, &stderr); code != 0 {
		t.Fatalf("exit code %d\n%s%s", code, stdout.String(), stderr.String())
	}
	text, err := os.ReadFile(out)
	if err != nil {
		t.Fatal(err)
	}
	for _, l := range loads {
		if n := strings.Count(string(text), "\n| "+l.name+" |"); n != 2 {
			t.Errorf("%s has %d rows, should have one for gets and one for puts\n%s", l.name, n, text)
		}
	}
	for _, l := range spaceLoads {
		if n := strings.Count(string(text), "\n| "+l.name+" |"); n != 1 {
			t.Errorf("%s has %d rows\n%s", l.name, n, text)
		}
	}
	if left, _ := filepath.Glob(filepath.Join(dir, "tmp-*")); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
}

func TestBadFlagsAreOneLine(t *testing.T) {
	for _, args := range [][]string{{"x"}, {"-rounds", "0"}, {"-only", "half"}, {"-keys", "1"}, {"-turns", "1"}} {
		var stdout, stderr bytes.Buffer
		if code := run(args, &stdout, &stderr); code != 2 || strings.Count(stderr.String(), "\n") != 1 {
			t.Errorf("%v: exit code %d, %q", args, code, stderr.String())
		}
	}
}
