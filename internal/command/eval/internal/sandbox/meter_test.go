package sandbox

import (
	"strings"
	"testing"
)

// Package eval tests the same for the functions that have names, and tests the rest of the sandbox
// with whole scripts.
func TestEveryOperatorLooksAtTheClock(t *testing.T) {
	s := New()
	for i, f := range s.operators {
		m := &Meter{effort: effortPerLook}
		m.Start(Budget{Time: -1}).Stop()
		s.Begin(m)
		s.State.Push(f)
		if err := s.Try(s.State, 0); err == nil || !strings.Contains(err.Error(), "took longer") {
			t.Errorf("%s: %v", operatorNames[i][1:], err)
		}
	}
}
