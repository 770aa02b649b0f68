package executor

import (
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// steadyLoad is a Load that does not change.
type steadyLoad struct {
	noLoad
	slack, backlog time.Duration
}

func (l steadyLoad) Slack() time.Duration   { return l.slack }
func (l steadyLoad) Backlog() time.Duration { return l.backlog }

func TestNoTryOutlastsItsBudget(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		command                                string
		begins, slack, backlog, ends, answerBy time.Duration
	}{
		{"SET k v", 0, 0, 0, 1800 * ms, 15000 * ms},
		{"SET k v", 1100 * ms, 0, 0, 1800 * ms, 15000 * ms}, // still the first election
		{"SET k v", 1200 * ms, 0, 0, 3000 * ms, 15000 * ms},
		{"SET k " + strings.Repeat("v", 8<<20), 0, 0, 0, 2600 * ms, 15800 * ms},
		{"SET k v", 0, 4000 * ms, 0, 5800 * ms, 15000 * ms},
		{"SET k v", 0, time.Minute, 0, 14800 * ms, 15000 * ms},
		{"SET k v", 14000 * ms, 0, 0, 14800 * ms, 15000 * ms},
		{"GET k", 14000 * ms, 0, 0, 15000 * ms, 15000 * ms},
		{"SET k v", 0, 0, 1000 * ms, 3800 * ms, 17000 * ms},
		{"SET k v", 14000 * ms, time.Minute, time.Minute, 16500 * ms, 18000 * ms},
	} {
		vtime.Test(t, func(t *testing.T) {
			arrival, batch := time.Now(), calls(t, c.command)
			budget := wait.NewBudget(arrival, 15*time.Second, batchSize(batch), wait.Nobody{})
			time.Sleep(c.begins)
			limit := beginTry(batch, &budget, steadyLoad{slack: c.slack, backlog: c.backlog})
			if got := limit.end.Sub(arrival); got != c.ends || limit.answerBy.Sub(arrival) != c.answerBy {
				t.Errorf("%+.12v: the try ends after %v, and its outcome is awaited for %v", c, got, limit.OutcomeTimeout())
			}
		})
	}
}

func TestLongCommandAddsOnlyItsOwnTime(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		arrival := time.Now()
		budget := wait.NewBudget(arrival, 15*time.Second, 0, wait.Nobody{})
		time.Sleep(10 * time.Second)
		limit := beginTry(calls(t, "SET k v"), &budget, noLoad{})
		time.Sleep(time.Minute)
		limit.Renew()
		if got := budget.Deadline().Sub(arrival); got != 75*time.Second || time.Until(limit.end) != wait.TryTime {
			t.Errorf("the deadline is %v after the arrival, and the try ends in %v", got, time.Until(limit.end))
		}
	})
}
