package wait

import (
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig/vtime"
)

func TestDeadlineFollowsFromTheLeaderWaitAndTheSize(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		leaderWait time.Duration
		bytes      int64
		want       time.Duration
	}{{0, 10, 2000 * ms}, {4000 * ms, 10, 4000 * ms}, {0, 8 << 20, 2800 * ms}, {15000 * ms, 64 << 20, 21400 * ms}} {
		vtime.Test(t, func(t *testing.T) {
			arrival, lastTry := time.Now(), time.Duration(0)
			b := NewBudget(arrival, c.leaderWait, c.bytes, Nobody{})
			b.Retry(t.Context(), func() time.Duration { return Forever }, func() bool {
				lastTry = b.Spent()
				return false
			})
			if got := b.Deadline().Sub(arrival); got != c.want || b.Spent() != c.want || lastTry > c.want-OutcomeTime {
				t.Errorf("%+v: the deadline is %v, the last try began after %v, and the wait ended after %v", c, got, lastTry, b.Spent())
			}
		})
	}
}
