// Package vtime runs tests in virtual time, so that a busy machine cannot fail them.
//
//	vtime.Test(t, func(t *testing.T) {
//		time.Sleep(time.Hour) // returns as soon as all other goroutines wait too
//	})
package vtime

import (
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
)

// Test runs a function in a synctest bubble. Under the race detector, the process has one thread
// meanwhile: the detector crashes if two threads run timers of one bubble (golang/go#78156). It
// finds races with one thread too.
func Test(t *testing.T, test func(t *testing.T)) {
	t.Helper()
	if HasRaceDetector() {
		oneThread.enter()
		defer oneThread.leave()
	}
	synctest.Test(t, test)
}

// HasRaceDetector reports whether the test was built with -race.
var HasRaceDetector = sync.OnceValue(func() bool {
	build, ok := debug.ReadBuildInfo()
	return ok && slices.Contains(build.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
})

// oneThread is global because GOMAXPROCS is.
var oneThread threadLimit

// threadLimit holds GOMAXPROCS at 1 until the last of several parallel tests has left.
type threadLimit struct {
	mu     sync.Mutex
	tests  int
	before int
}

func (l *threadLimit) enter() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.tests == 0 {
		l.before = runtime.GOMAXPROCS(1)
	}
	l.tests++
}

func (l *threadLimit) leave() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.tests--
	if l.tests == 0 {
		runtime.GOMAXPROCS(l.before)
	}
}
