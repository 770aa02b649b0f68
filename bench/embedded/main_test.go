package main

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestMain lets the benchmark start the test's own binary as the child process of each phase.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == "child" {
		main()
	}
	os.Exit(m.Run())
}

func TestEveryEngineIsMeasured(t *testing.T) {
	dir := t.TempDir()
	out := filepath.Join(dir, "out", "result.md")
	var stdout, stderr bytes.Buffer
	if code := run([]string{"-keys", "2000", "-rounds", "1", "-seconds", "0.05", "-dir", dir, "-out", out}, &stdout, &stderr); code != 0 {
		t.Fatalf("exit code %d\n%s%s", code, stdout.String(), stderr.String())
	}
	text, err := os.ReadFile(out)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range engines {
		if n := strings.Count(string(text), "\n| "+e.name+" |"); n != 2 {
			t.Errorf("%s has %d rows, should have one in each of two tables\n%s", e.name, n, text)
		}
	}
	if !regexp.MustCompile(`\n\| 64( \| [1-9]\d*){3} \|`).Match(text) {
		t.Errorf("the transactions are missing\n%s", text)
	}
	if left, _ := filepath.Glob(filepath.Join(dir, "tmp-*")); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
	row := regexp.MustCompile(`\| [1-9]\d* \| (pebble|rosedb|pogreb), [1-9]\d* \| \*\*[\d.]+\*\* \| [1-9]\d* \| [\d.]+ \|`)
	if n := len(row.FindAllString(stdout.String(), -1)); n != 5 {
		t.Errorf("%d of 5 rows are complete\n%s", n, stdout.String())
	}
}

func TestBadFlagsAreOneLine(t *testing.T) {
	for _, args := range [][]string{{"x"}, {"-rounds", "0"}, {"-keys", "1"}} {
		var stdout, stderr bytes.Buffer
		if code := run(args, &stdout, &stderr); code != 2 || strings.Count(stderr.String(), "\n") != 1 {
			t.Errorf("%v: exit code %d, %q", args, code, stderr.String())
		}
	}
}
