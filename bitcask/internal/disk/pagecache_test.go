package disk

import (
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig/vtime"
)

func TestStoreIsColdOnlyWhileReadsWaitMuch(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		c := NewPageCache()
		for _, phase := range []struct {
			reads       int
			each, pause time.Duration
			cold        bool
		}{
			{1000, time.Millisecond, 20 * time.Millisecond, false},
			{3, time.Millisecond, time.Millisecond, true},
			{10_000, time.Millisecond, 0, true},
			{60, time.Millisecond, 40 * time.Millisecond, false},
			{1, time.Second, 5 * time.Second, true},
			{1, 0, 5 * time.Second, false},
		} {
			for range phase.reads {
				c.noteWait(phase.each)
				time.Sleep(phase.pause)
			}
			if c.Cold() != phase.cold {
				t.Errorf("%+v: the opposite", phase)
			}
		}
	})
}
