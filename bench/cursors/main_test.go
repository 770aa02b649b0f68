package main

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"testing"
)

func TestEveryReadIsMeasured(t *testing.T) {
	dir := t.TempDir()
	out := filepath.Join(dir, "result.md")
	var stdout, stderr bytes.Buffer
	if code := run([]string{"-keys", "10000", "-rounds", "1", "-length", "2ms", "-dir", dir, "-out", out}, &stdout, &stderr); code != 0 {
		t.Fatalf("exit code %d\n%s%s", code, &stdout, &stderr)
	}
	text, err := os.ReadFile(out)
	if err != nil {
		t.Fatal(err)
	}
	row := regexp.MustCompile(`keys (for|back)wards( \| [\d.]+ [mµ]s){2} \| \*\*[\d.]+\*\*`)
	if n := len(row.FindAll(text, -1)); n != 20 {
		t.Errorf("%d of 20 rows are complete\n%s", n, text)
	}
}
