package cli

import (
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig/vtime"
)

// TestLongCommandYieldsOnlyWhileClientsWrite runs in simulated time.
func TestLongCommandYieldsOnlyWhileClientsWrite(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		var y Yielder
		step := func(what string, work time.Duration, index int64, want time.Duration) {
			t.Helper()
			time.Sleep(work)
			y.Note(index)
			began := time.Now()
			y.Rest(t.Context())
			if got := time.Since(began); got != want {
				t.Errorf("%s: it rests for %v, want %v", what, got, want)
			}
		}
		step("the first step", time.Millisecond, 7, 0)
		step("nobody writes", time.Millisecond, 7, 0)
		step("a write", time.Millisecond, 8, 4*time.Millisecond)
		step("soon after a write", 2*time.Millisecond, 8, 8*time.Millisecond)
		step("a slow pipe", time.Minute, 9, 20*time.Millisecond)
		step("the writers have left", time.Second, 9, 0)
	})
}
