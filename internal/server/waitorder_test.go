package server

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"
)

func TestIdleWorkersGetABurstOfJobsTogetherAndInTheirOrder(t *testing.T) {
	t.Parallel()
	const workers = 24
	withSlowSyncs(t, func(r *rack, delay func(syncTimes)) {
		delay(always(2 * time.Millisecond))
		roles := r.roles()
		entries := &roles[0].node().Group().Counters().Entries
		for _, at := range roles[:2] {
			var waiting sync.WaitGroup
			servedAt := make(chan uint64, workers) // counted in entries
			for i := range workers {
				waiting.Go(func() {
					want := fmt.Sprintf("job%02d", i)
					if got := at.do("BLMOVE jobs taken LEFT RIGHT 0"); got != want {
						r.t.Errorf("at %s, a worker got %s, want %s", at.name, got, want)
					}
					servedAt <- entries.Load()
				})
				time.Sleep(10 * time.Millisecond)
			}
			next := 0
			for _, burst := range []int{1, 7, 16} {
				push := []string{"RPUSH", "jobs"}
				for range burst {
					push = append(push, fmt.Sprintf("job%02d", next))
					next++
				}
				before := entries.Load()
				roles[2].do(strings.Join(push, " "))
				for range burst {
					// The first pop may leave alone, and another entry may have begun since.
					if n := <-servedAt - before; n > 5 {
						r.t.Errorf("at %s, one of %d jobs took %d entries", at.name, burst, n)
					}
				}
				time.Sleep(300 * time.Millisecond)
			}
			waiting.Wait()
		}
	})
}

func TestWorkersOfABusyQueueStarveNoWaiterOfTheirSecondQueue(t *testing.T) {
	t.Parallel()
	withSlowSyncs(t, func(r *rack, delay func(syncTimes)) {
		delay(always(5 * time.Millisecond))
		at := r.leader()
		at.do("RPUSH high" + strings.Repeat(" job", 2000))
		idle := at.dial().send("BRPOP low 0.4")
		var busy sync.WaitGroup
		defer busy.Wait()
		for i := range 25 {
			time.Sleep(time.Millisecond)
			busy.Go(func() {
				worker := at.dial()
				for range 70 {
					worker.send("BRPOP high low 2").gets("high job")
					time.Sleep(time.Duration(i) * 400 * time.Microsecond)
				}
			})
		}
		at.do("LPUSH low job")
		idle.gets("low job")
	})
}
