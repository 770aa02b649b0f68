package chaos

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// reporter is the testing.TB of a run. The harness and the traffic fail the test directly, and some
// do so in a cleanup. So the reporter notes each failure, and publishes the report last of all.
type reporter struct {
	testing.TB
	report *report // nil until the run begins

	mu       sync.Mutex
	failures []error
}

// newReporter must be called before anything else registers a cleanup that can fail the test.
func newReporter(t testing.TB) *reporter {
	r := &reporter{TB: t}
	t.Cleanup(func() {
		if r.report != nil {
			r.conclude()
			r.report.publish(t)
		}
	})
	return r
}

func (r *reporter) Error(args ...any) {
	r.Helper()
	r.TB.Error(r.note(fmt.Sprintln(args...)))
}

func (r *reporter) Errorf(format string, args ...any) {
	r.Helper()
	r.TB.Error(r.note(fmt.Sprintf(format, args...)))
}

func (r *reporter) Fatal(args ...any) {
	r.Helper()
	r.TB.Fatal(r.note(fmt.Sprintln(args...)))
}

func (r *reporter) Fatalf(format string, args ...any) {
	r.Helper()
	r.TB.Fatal(r.note(fmt.Sprintf(format, args...)))
}

func (r *reporter) note(message string) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	message = strings.TrimSuffix(message, "\n")
	r.failures = append(r.failures, errors.New(message))
	return message
}

// conclude adds the failures to the report. A data race or a panic in the test itself has no
// message here, but counts too.
func (r *reporter) conclude() {
	r.mu.Lock()
	defer r.mu.Unlock()
	report := r.report
	report.violations = slices.Concat(r.failures, report.violations)
	if len(report.violations) == 0 && (r.Failed() || !report.complete) {
		report.violate(errors.New("the test has failed: its log says why"))
	}
	if report.elapsed == 0 { // the traffic gave no result
		report.elapsed = time.Since(report.begin)
	}
}

// failingTest is a test whose failures do not fail the real one. Its Fatal returns.
type failingTest struct {
	testing.TB
	failed   bool
	cleanups []func()
	log      string
}

func (f *failingTest) Error(...any)                    { f.failed = true }
func (f *failingTest) Fatal(...any)                    { f.failed = true }
func (f *failingTest) Fail()                           { f.failed = true }
func (f *failingTest) Failed() bool                    { return f.failed }
func (f *failingTest) Cleanup(fn func())               { f.cleanups = append(f.cleanups, fn) }
func (f *failingTest) Logf(format string, args ...any) { f.log += fmt.Sprintf(format, args...) }

func TestReportOfAFailedRunHasAViolation(t *testing.T) {
	t.Setenv("RAFTCASK_ARTIFACTS", t.TempDir())
	const unexplained = "violations     1\n  the test has failed"
	for name, c := range map[string]struct {
		run  func(r *reporter)
		want string
	}{
		"no failure":          {func(*reporter) {}, "violations     0\n"},
		"writes never resume": {func(r *reporter) { r.Fatalf("nobody is %s", "served") }, "violations     1\n  nobody is served\n"},
		"a node has panicked": {func(r *reporter) { r.Cleanup(func() { r.Error("n1:", "panic") }) }, "violations     1\n  n1: panic\n"},
		"a data race":         {func(r *reporter) { r.Fail() }, unexplained},
		"the test panics":     {func(r *reporter) { r.report.complete = false }, unexplained},
	} {
		test := &failingTest{TB: t}
		r := newReporter(test)
		r.report = newReport("test", &fleet{})
		r.report.complete = true
		c.run(r)
		for _, cleanup := range slices.Backward(test.cleanups) {
			cleanup()
		}
		if !strings.Contains(test.log, c.want) {
			t.Errorf("%s: the report lacks %q:\n%s", name, c.want, test.log)
		}
	}
}
