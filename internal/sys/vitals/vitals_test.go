package vitals

import (
	"testing"
	"time"
)

func TestSlowSyncsAreForgottenAfterFiveToTenMinutes(t *testing.T) {
	var w Window
	start := time.Now()
	for _, step := range []struct {
		minute      int
		total, want uint64
	}{{0, 0, 0}, {1, 7, 7}, {5, 7, 7}, {9, 9, 9}, {10, 9, 2}, {15, 9, 0}, {16, 1, 1}} {
		if got := w.Recent(start.Add(time.Duration(step.minute)*time.Minute), Events{SlowSyncs: step.total}).SlowSyncs; got != step.want {
			t.Errorf("minute %d: %d, want %d", step.minute, got, step.want)
		}
	}
}
