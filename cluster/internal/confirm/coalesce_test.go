package confirm

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig/vtime"
)

// overlapping runs a Coalescer with a gap of a millisecond. The answer to a request is its number.
func overlapping(t *testing.T, takes func(request int64) time.Duration) (c *Coalescer[int64], asked *atomic.Int64) {
	c, asked = new(NewCoalescer[int64]()), new(atomic.Int64)
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		c.Run(ctx, func() time.Duration { return time.Millisecond }, func() (int64, error) {
			n := asked.Add(1)
			time.Sleep(takes(n))
			return n, nil
		})
	})
	t.Cleanup(func() { cancel(); running.Wait() })
	return c, asked
}

// TestOverlappingReadsGetTheAnswersToTheirOwnRequests: an earlier answer may lack a write that was
// acknowledged before the read began.
func TestOverlappingReadsGetTheAnswersToTheirOwnRequests(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		times := []time.Duration{0, 40 * time.Millisecond, 10 * time.Millisecond, 90 * time.Millisecond, 20 * time.Millisecond}
		c, _ := overlapping(t, func(request int64) time.Duration { return times[request] })
		var reads sync.WaitGroup
		for request := int64(1); request < 5; request++ {
			reads.Go(func() {
				began := time.Now()
				if got, err := c.Wait(t.Context()); got != request || err != nil || time.Since(began) != times[request] {
					t.Errorf("read %d gets answer %d after %s: %v", request, got, time.Since(began), err)
				}
			})
			time.Sleep(2 * time.Millisecond)
		}
		reads.Wait()
	})
}

func TestRequestsToSilentNodesDoNotPileUp(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		c, asked := overlapping(t, func(int64) time.Duration { return time.Second })
		for range 5000 {
			c.Ask()
			time.Sleep(100 * time.Microsecond)
		}
		if asked.Load() != maxRequests {
			t.Errorf("%d requests are under way, want %d", asked.Load(), maxRequests)
		}
	})
}

func TestLateRoundDoesNotShortenTheLease(t *testing.T) {
	var now time.Duration
	l := lease{length: time.Second, now: func() time.Duration { return now }}
	early := l.begin()
	now = 100 * time.Millisecond
	l.extend(7, l.begin())
	if l.extend(7, early); l.left(7) != 900*time.Millisecond {
		t.Errorf("the lease lasts for %s", l.left(7))
	}
}
