package rig

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/raftcask/raftcask/internal/rig/vtime"
)

// fakeTest records whether a test has failed, and runs its clean-up on demand.
type fakeTest struct {
	testing.TB
	cleanups []func()
	failed   bool
}

func (f *fakeTest) Cleanup(fn func())     { f.cleanups = append(f.cleanups, fn) }
func (f *fakeTest) Fatalf(string, ...any) { f.failed = true }

func (f *fakeTest) end() {
	for i := range f.cleanups {
		f.cleanups[len(f.cleanups)-1-i]()
	}
}

func serveUntil(closed chan struct{}) { <-closed }

func isServing(stack string) bool { return strings.Contains(stack, "rig.serveUntil") }

func TestGoroutineThatOutlivesItsTestIsALeak(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		test, closed := &fakeTest{TB: t}, make(chan struct{})
		defer close(closed)
		CheckLeaks(test, isServing)
		go serveUntil(closed)
		synctest.Wait()
		test.end()
		if !test.failed {
			t.Error("the leak was not reported")
		}
	})
}

func TestLateGoroutineOfAnEarlierServerIsNoLeak(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		test, closed := &fakeTest{TB: t}, make(chan struct{})
		CheckLeaks(test, isServing)
		test.Cleanup(func() { close(closed) }) // the first server
		CheckLeaks(test, isServing)            // the helper that starts a second one
		go serveUntil(closed)
		synctest.Wait()
		test.end()
		if test.failed {
			t.Error("a goroutine that ends with its server was reported")
		}
	})
}
