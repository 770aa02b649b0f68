package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// Each change switches one safeguard off. TestChangesFitTheCode checks that the code compiles with
// all changes, and that the test of each change exists. Only "make bugs" runs the tests with their
// changes.
func TestChangesFitTheCode(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}
	const root = "../../.."
	overlay, err := writeOverlay(root, t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	build := exec.CommandContext(t.Context(), "go", "build", "-gcflags=-e -N -l", "-overlay="+overlay, "./...")
	build.Dir = root
	if out, err := build.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
	if n := len(simulatedChanges()); n != len(alsoSimulated) {
		t.Errorf("only %d names of alsoSimulated are those of changes", n)
	}
	for _, c := range changes {
		regexp.MustCompile(c.expect)
		pkg, test := c.where()
		test, _, _ = strings.Cut(test, "/")
		files, _ := filepath.Glob(filepath.Join(root, pkg, "*_test.go")) // the pattern is good
		if !slices.ContainsFunc(files, func(file string) bool {
			text, _ := os.ReadFile(file)
			return strings.Contains(string(text), "\nfunc "+test+"(")
		}) {
			t.Errorf("%s: %s has no %s", c.name, pkg, test)
		}
	}
}
