package wait

import (
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig/vtime"
)

func TestLoopsWakeTogetherWheneverTheyBegan(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		const period = 50 * time.Millisecond
		for work := time.Duration(0); work < 2*period; work += time.Millisecond {
			time.Sleep(work)
			began := time.Now()
			Tick(t.Context(), period)
			if took := time.Since(began); took < period/2 || took > period*3/2 || time.Now().UnixNano()%int64(period) != 0 {
				t.Fatalf("a tick that began at %v ended at %v", began, time.Now())
			}
		}
	})
}
