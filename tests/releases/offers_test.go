package releases

import (
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// offers is a set of lines of offers.txt.
type offers map[string]bool

func (o offers) add(kind string, words ...string) { o[kind+"\t"+strings.Join(words, " ")] = true }

// unnamedType matches a type of an internal package, with the name that it had in a release.
var unnamedType = regexp.MustCompile(`unnamed\.\w+`)

// promised returns the offers of a release that are of the given kinds, without the exceptions.
func promised(t *testing.T, release string, kinds ...string) offers {
	t.Helper()
	o := offers{}
	for _, kind := range kinds {
		before := len(o)
		for _, line := range readLines(t, "testdata/"+release+"/offers.txt") {
			if strings.HasPrefix(line, kind+"\t") {
				o[unnamedType.ReplaceAllString(line, "unnamed")] = true
			}
		}
		if len(o) == before {
			t.Fatalf("%s has no offers of the kind %q", release, kind)
		}
	}
	for _, line := range readLines(t, "testdata/exceptions.txt") {
		if offer, ok := strings.CutPrefix(line, release+"\t"); ok {
			delete(o, offer)
		}
	}
	return o
}

// promisedByAll is promised for all releases together.
func promisedByAll(t *testing.T, kinds ...string) offers {
	t.Helper()
	all := offers{}
	for _, release := range releases(t) {
		maps.Copy(all, promised(t, release, kinds...))
	}
	return all
}

// without returns the lines that other lacks, in order.
func (o offers) without(other offers) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(o)), func(line string) bool { return other[line] })
}

func wantKept(t *testing.T, want, now offers) {
	t.Helper()
	if gone := want.without(now); len(gone) > 0 {
		t.Errorf("a release offered the following, and it is gone or has changed; keep it, and deprecate it if there is a better way:\n%s", strings.Join(gone, "\n"))
	}
}

func TestGoNamesAreKept(t *testing.T) {
	if testing.Short() {
		t.Skip("compiles all packages")
	}
	packages := loadPackages(t, checkout, "./...")
	for _, release := range releases(t) {
		want := promised(t, release, "go")
		wantKept(t, want, goNames(packages, want))
	}
}

// Each exported name is promised for ever, so the server's packages get no further ones.
func TestOnlyPackagesForApplicationsGetNewGoNames(t *testing.T) {
	if testing.Short() {
		t.Skip("compiles all packages")
	}
	forApplications := regexp.MustCompile(`^go\t(\(\*)?(client|bitcask|node)[./]`)
	frozen := promised(t, "0.9", "go")
	for _, line := range goNames(loadPackages(t, checkout, "./..."), frozen).without(frozen) {
		if !forApplications.MatchString(line) && !strings.HasSuffix(line, " is comparable") {
			t.Errorf("unexport this name, or move it to an internal package: %s", line)
		}
	}
}

func TestCommandsFlagsAndSettingsAreKept(t *testing.T) {
	p, want := current(t), promisedByAll(t, "command", "flag", "setting")
	if p.accepts(t, "command\tcask no-such-command") || p.accepts(t, "flag\tserve --no-such-flag") || p.accepts(t, "setting\tno-such-setting") {
		t.Fatal("the test does not recognize the error for an unknown name")
	}
	now := offers{}
	p.surveyHelp(t, now)
	for _, line := range want.without(now) { // the help shows neither settings nor what is deprecated
		now[line] = p.accepts(t, line)
	}
	wantKept(t, want, now)
}

func TestWhatNodesAndToolsAnswerIsKept(t *testing.T) {
	p, want := current(t), promisedByAll(t, "route", "metric", "resp", "info", "config", "json")
	now := offers{}
	p.surveyAnswers(t, now, want)
	wantKept(t, want, now)
}
