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

func TestPartsTogetherHaveEachChangeOnce(t *testing.T) {
	names := func(part string) (list []string) {
		chosen, err := choose(nil, part)
		if err != nil {
			t.Fatal(err)
		}
		for _, c := range chosen {
			list = append(list, c.name)
		}
		return list
	}
	all := slices.Sorted(slices.Values(names("1/1")))
	together := slices.Sorted(slices.Values(slices.Concat(names("1/3"), names("2/3"), names("3/3"))))
	if len(all) != len(changes)+len(alsoSimulated) || !slices.Equal(together, all) {
		t.Errorf("three parts have %d changes, and the whole has %d", len(together), len(all))
	}
}

func TestMistypedChoiceIsNoSuccess(t *testing.T) {
	for _, part := range []string{"", "2", "0/3", "4/3", "1/0", "1/3x"} {
		if _, err := choose(nil, part); err == nil {
			t.Errorf("part %q was accepted", part)
		}
	}
	if _, err := choose([]string{"no-such-change"}, "1/1"); err == nil {
		t.Error("a name that matches nothing was accepted")
	}
}

func TestEachSearchHasASeed(t *testing.T) {
	searches, err := choose([]string{simulatedPrefix}, "1/1")
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range searches {
		if firstSeeds[c.name] == 0 {
			t.Errorf("seeds.go has no seed for %s; begin with 2", c.name)
		}
	}
	if len(firstSeeds) != len(searches) {
		t.Errorf("seeds.go has %d seeds for %d searches", len(firstSeeds), len(searches))
	}
}
