package executor

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig/vtime"
)

func TestForwardedWriteToAFarLeaderWaitsOnlyForTheGap(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		const trip, gap = 40 * time.Millisecond, 3 * time.Millisecond
		r := newRig(t, 512<<10)
		r.follower.forwarder.gap = func() time.Duration { return gap }
		r.network = func(_ context.Context, _ []byte, serve func() ([]byte, error)) ([]byte, error) {
			time.Sleep(trip)
			return serve()
		}
		var clients sync.WaitGroup
		for c := range 60 {
			clients.Go(func() {
				began := time.Now()
				r.want(r.follower, fmt.Sprintf("INCR k%d", c), "(integer) 1")
				if took := time.Since(began); took > trip+gap+2*time.Millisecond {
					t.Errorf("write %d takes %s", c, took)
				}
			})
			time.Sleep(time.Millisecond)
		}
		clients.Wait()
		if n := r.writes.Load(); n > 25 {
			t.Errorf("60 clients needed %d messages", n)
		}
	})
}
