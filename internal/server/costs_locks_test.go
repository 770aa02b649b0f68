package server

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftcask/raftcask/client/lock"
)

func TestCostsOfALockWith500Contenders(t *testing.T) {
	if testing.Short() {
		t.Skip("make costs runs it")
	}
	t.Parallel()
	few := measureContention(t, 50)
	many := measureContention(t, 500)
	for _, column := range []string{"trips", "entries", "logged", "evals"} {
		t.Logf("%s for each holder: %.2f with 50 contenders, %.2f with 500", column, few[column], many[column])
		if many[column] > 2*few[column] {
			t.Errorf("%s has more than doubled", column)
		}
	}
}

// measureContention returns the costs for each holder while the line has its full length. It fails
// the test if a contender waits for many more holders than there are contenders.
func measureContention(t *testing.T, contenders int64) costCounts {
	const trip, counted = 2 * time.Millisecond, 1000
	var c costCluster
	var totals [2]costCounts // before and after the counted holders
	withHolding(t, func(h *holding) {
		c.holding = h
		h.moveApart(trip)
		began := time.Now()
		var holders atomic.Int64
		var running sync.WaitGroup
		for range contenders {
			db := h.sdk()
			running.Go(func() {
				for before := int64(0); before < contenders+counted; before = holders.Load() {
					held, err := lock.Acquire(h.ctx, db, "k", time.Minute)
					if err != nil {
						t.Error(err)
						return
					}
					n := holders.Add(1)
					if before > 0 && n-before > contenders+5 {
						t.Errorf("one of %d contenders has waited for %d others", contenders, n-before-1)
					}
					if n == contenders || n == contenders+counted {
						now := c.totals()
						now["trips"] = float64(time.Since(began) / trip)
						totals[(n-contenders)/counted] = now
					}
					if err := held.Release(); err != nil {
						t.Error(err)
					}
				}
			})
		}
		running.Wait()
	}, func(cfg *Config) {
		cfg.MaxClients = 10_000
		cfg.ClientMemory = 1 << 30
		cfg.Engine.SegmentBytes = 256 << 20
		cfg.Host.Compute = nil
		cfg.Host.Evaluated = func(string) { c.evaluations.Add(1) }
	})
	counts := costCounts{}
	for column, end := range totals[1] {
		counts[column] = (end - totals[0][column]) / counted
	}
	return counts
}
