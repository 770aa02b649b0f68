package main

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
)

// slowSeconds is the time from which a package's line names its slowest test.
const slowSeconds = 10

// report prints a line for each package, and the output of the tests that have not passed.
type report struct {
	out      io.Writer
	running  map[string][]event // by package
	passed   []string           // names of tests
	skipped  int
	failures []failure
}

// failure has no test if the package has failed as a whole: in its build, by a crash or a timeout.
type failure struct{ pkg, test string }

// event is a line of go test -json.
type event struct {
	Action, Package, Test, Output string
	Elapsed                       float64 // seconds
}

func (e event) isVerdict() bool {
	return e.Action == "pass" || e.Action == "fail" || e.Action == "skip"
}

func newReport(out io.Writer) *report { return &report{out: out, running: map[string][]event{}} }

func (r *report) read(events io.Reader) error {
	for lines := bufio.NewReader(events); ; {
		line, err := lines.ReadBytes('\n')
		var e event
		if json.Unmarshal(line, &e) != nil {
			e = event{Output: string(line)}
		}
		switch {
		case e.Package == "": // the compiler's output
			fmt.Fprint(r.out, e.Output)
		case e.Test == "" && e.isVerdict():
			r.finish(e)
		default:
			r.running[e.Package] = append(r.running[e.Package], e)
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// finish takes the verdict on a package.
func (r *report) finish(pkg event) {
	events := r.running[pkg.Package]
	delete(r.running, pkg.Package)
	tests := map[string][]string{} // by verdict, without subtests
	var slowest event
	for _, e := range events {
		if e.isVerdict() && !strings.Contains(e.Test, "/") {
			tests[e.Action] = append(tests[e.Action], e.Test)
			if e.Elapsed > slowest.Elapsed {
				slowest = e
			}
		}
	}
	r.passed = append(r.passed, tests["pass"]...)
	r.skipped += len(tests["skip"])
	switch {
	case pkg.Action == "skip": // it has no test files
	case pkg.Action == "fail":
		r.fail(pkg.Package, tests["fail"], events)
	case len(tests["pass"]) == 0:
		fmt.Fprintf(r.out, "skip\t%s\t(none of its tests is in this run)\n", pkg.Package)
	case slowest.Elapsed >= slowSeconds:
		fmt.Fprintf(r.out, "ok  \t%s\t%.3fs\t(%s: %.0fs)\n", pkg.Package, pkg.Elapsed, slowest.Test, slowest.Elapsed)
	default:
		fmt.Fprintf(r.out, "ok  \t%s\t%.3fs\n", pkg.Package, pkg.Elapsed)
	}
}

func (r *report) fail(pkg string, failed []string, events []event) {
	if len(failed) == 0 {
		failed = []string{""}
	}
	for _, test := range slices.Compact(failed) {
		r.failures = append(r.failures, failure{pkg, test})
	}
	// The report of a crash counts as output of whichever test wrote last, even after its verdict.
	// So only the lines before a good verdict are left out.
	good := map[string]bool{}
	var lines []string
	for _, e := range slices.Backward(events) {
		if e.isVerdict() {
			good[e.Test] = e.Action != "fail"
		}
		if !good[e.Test] && !strings.HasPrefix(e.Output, "=== ") {
			lines = append(lines, e.Output)
		}
	}
	slices.Reverse(lines)
	fmt.Fprint(r.out, strings.Join(lines, ""))
}
