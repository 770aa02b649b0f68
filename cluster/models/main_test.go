package main

import (
	"io"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// These tests check the runner and its list, and need no Spin. Only make models runs the searches.

func TestOnlyAnExhaustiveSearchHolds(t *testing.T) {
	const clean = "State-vector 60 byte, depth reached 41, errors: 0\n  9073 states, stored\n"
	for _, c := range []struct{ name, report, replay, want string }{
		{"exhaustive", clean, "", holds},
		{"counterexample", "errors: 1\n", "0 is restored\nVIOLATION: lost-write\n", "lost-write"},
		{"depth limit", "error: max search depth too small\n" + clean, "", ""},
		{"memory limit", "pan: reached -DMEMLIM bound\n" + clean, "", ""},
		{"error in the model", "assertion violated - invalid array index\nerrors: 1\n 7 states, stored\n", "0 is restored\n", ""},
		{"no output", "", "", ""},
	} {
		got, err := parseResult(c.report, c.replay)
		if got.verdict != c.want || (err != nil) != (c.want == "") {
			t.Errorf("%s: got %q and %v, want %q", c.name, got.verdict, err, c.want)
		}
	}
}

func TestRunWithoutASearchFails(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	for word, want := range map[string]string{"reads": "Spin is missing", "writes": "no search"} {
		err := run(t.Context(), io.Discard, []string{word}, false)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", word, err, want)
		}
	}
}

func TestEachSafeguardIsRemovedInSomeSearch(t *testing.T) {
	declaration := regexp.MustCompile(`(?m)^\t([a-z_]+),? +//`)
	searches, sources := readSearches(t)
	for model, source := range sources {
		safeguards := declaration.FindAllStringSubmatch(source, -1)
		if len(safeguards) == 0 {
			t.Errorf("%s declares no safeguards", model)
		}
		for _, match := range safeguards {
			removes := func(s search) bool {
				return s.model == model && s.want != holds && slices.Contains(s.settings, "OFF="+match[1])
			}
			if !slices.ContainsFunc(searches, removes) {
				t.Errorf("no search shows that %s needs %s", model, match[1])
			}
		}
	}
}

// The preprocessor ignores a misspelled setting, so the search would check something else.
func TestSettingsAreKnownToTheirModel(t *testing.T) {
	searches, sources := readSearches(t)
	for _, s := range searches {
		for _, setting := range s.settings {
			name, _, _ := strings.Cut(strings.TrimPrefix(setting, "OFF="), "=")
			if !regexp.MustCompile(`\b` + name + `\b`).MatchString(sources[s.model]) {
				t.Errorf("%s: the model has no %s", s, name)
			}
		}
	}
}

// readSearches returns all searches, and the source of each model by its name.
func readSearches(t *testing.T) ([]search, map[string]string) {
	t.Helper()
	searches, err := selectSearches(searchList, nil)
	if err != nil {
		t.Fatal(err)
	}
	sources := map[string]string{}
	for _, s := range searches {
		source, err := models.ReadFile(s.model + ".pml")
		if err != nil {
			t.Fatal(err)
		}
		sources[s.model] = string(source)
	}
	return searches, sources
}
