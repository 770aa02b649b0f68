package rig

import (
	"fmt"
	"runtime/pprof"
	"strings"
	"sync"
	"testing"
)

// leakChecks has the running tests that have called CheckLeaks.
var leakChecks sync.Map

// CheckLeaks fails the test if goroutines that it has started still run after its clean-up. The
// function ours selects goroutines by their stacks. Call CheckLeaks before starting anything,
// because clean-up functions run in reverse order. The test must not be parallel.
//
// Only the first call of a test counts. A later check would run before the test's earlier servers
// are closed, and would blame the test for any goroutine that those servers start.
func CheckLeaks(t testing.TB, ours func(stack string) bool) {
	t.Helper()
	_, checked := leakChecks.LoadOrStore(t, true)
	if checked {
		return
	}
	before := goroutines()
	t.Cleanup(func() {
		leakChecks.Delete(t)
		Eventually(t, func() error {
			var left []string
			for id, stack := range goroutines() {
				if before[id] == "" && ours(stack) && !strings.Contains(stack, "testing.tRunner") {
					left = append(left, stack)
				}
			}
			if len(left) > 0 {
				return fmt.Errorf("%d goroutines are left:\n%s", len(left), strings.Join(left, "\n\n"))
			}
			return nil
		})
	})
}

// goroutines returns the stacks of all goroutines, by id. It must leave out none: a goroutine that
// has not run yet shows nothing of what it will call.
func goroutines() map[string]string {
	var stacks strings.Builder
	_ = pprof.Lookup("goroutine").WriteTo(&stacks, 2) // a Builder never fails
	found := make(map[string]string)
	for stack := range strings.SplitSeq(stacks.String(), "\n\n") {
		id, _, _ := strings.Cut(stack, " [")
		found[id] = stack
	}
	return found
}
