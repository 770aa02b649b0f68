package leaderchange

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftcask/raftcask/internal/rig/vtime"
)

func TestChangeRightAfterACheckIsNotMissed(t *testing.T) {
	for name, s := range map[string]*Signal{"announced": {}, "polled": nil} {
		vtime.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()
			leader := 0
			seen := s.Await(ctx, func() bool {
				read := leader
				leader++
				s.Announce()
				return read == 3
			})
			if !seen {
				t.Errorf("%s: the waiter slept through change %d", name, leader)
			}
		})
	}
}

func TestOneAnnouncementWakesEachWaiterOnce(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		const waiters = 10
		var s Signal
		var checks atomic.Int32
		for range waiters {
			go s.Await(t.Context(), func() bool {
				checks.Add(1)
				return false
			})
		}
		time.Sleep(time.Hour)
		s.Announce()
		synctest.Wait()
		if got := checks.Load(); got != 2*waiters {
			t.Errorf("%d checks, want %d", got, 2*waiters)
		}
	})
}
