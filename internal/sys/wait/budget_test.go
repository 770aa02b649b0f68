package wait

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestShortBudgetFollowsTheSlackUpToTheLeaderWait(t *testing.T) {
	arrived := time.Now()
	b := NewShortBudget(arrived, 2*time.Second, 15*time.Second, Nobody{})
	for _, step := range []struct{ slack, want int }{{0, 2}, {5, 7}, {5, 7}, {60, 15}, {1, 3}, {0, 2}} {
		b.BeginTry(0, time.Duration(step.slack)*time.Second)
		if got := b.Deadline().Sub(arrived); got != time.Duration(step.want)*time.Second {
			t.Errorf("with a slack of %d s: %v, want %d s", step.slack, got, step.want)
		}
	}
}

func TestTriesFollowTheTimeLine(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		begins, slack time.Duration
		bytes         int64
		ends          time.Duration
	}{
		{0, 0, 10, 1800 * ms},
		{1100 * ms, 0, 10, 1800 * ms}, // still the first election
		{1200 * ms, 0, 10, 3000 * ms},
		{0, 0, 8 << 20, 2600 * ms},
		{0, 4000 * ms, 10, 5800 * ms},
		{0, time.Minute, 10, 15000 * ms},
		{14000 * ms, 4000 * ms, 10, 15800 * ms}, // the last try outlasts the deadline, without slack
	} {
		synctest.Test(t, func(t *testing.T) {
			arrived := time.Now()
			b := NewBudget(arrived, 15*time.Second, Nobody{})
			time.Sleep(c.begins)
			b.BeginTry(c.bytes, c.slack)
			if got := b.TryDeadline().Sub(arrived); got != c.ends || b.OutcomeTimeout() != 15*time.Second-c.begins {
				t.Errorf("%+v: the try ends after %v, and its outcome is awaited for %v", c, got, b.OutcomeTimeout())
			}
		})
	}
}
