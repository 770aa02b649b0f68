package propose

import (
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig/vtime"
)

func TestOnlyAStopOfTheProcessGivesMoreTime(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		var s stillness
		for i, step := range []struct {
			after time.Duration
			grace bool
		}{{time.Hour, false}, {time.Second / 2, false}, {5 * time.Second, true}, {time.Second / 2, true}, {5 * time.Second, false}, {5 * time.Second, true}} {
			if time.Sleep(step.after); s.grace(time.Second) != step.grace {
				t.Errorf("step %d: want grace %t", i, step.grace)
			}
		}
	})
}
