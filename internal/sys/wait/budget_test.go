package wait

import (
	"testing"
	"time"
)

func TestShortBudgetFollowsTheSlackUpToTheLeaderWait(t *testing.T) {
	arrived := time.Now()
	b := NewBudget(arrived, 2*time.Second, Nobody{})
	b.Longest = 15 * time.Second
	for _, step := range []struct{ slack, want int }{{0, 2}, {5, 7}, {5, 7}, {60, 15}, {1, 3}, {0, 2}} {
		if b.Stretch(time.Duration(step.slack) * time.Second); b.Length != time.Duration(step.want)*time.Second || b.Deadline.Sub(arrived) != b.Length {
			t.Errorf("with a slack of %d s: %v, until %v; want %d s", step.slack, b.Length, b.Deadline.Sub(arrived), step.want)
		}
	}
}
