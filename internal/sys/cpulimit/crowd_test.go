package cpulimit

import (
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// The test counts clients instead of measuring time, so a busy machine does not disturb it.
func TestHeartbeatDoesNotStandBehindACrowd(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	const clients, work = 4000, 100 * time.Microsecond
	limiter, woken := New(1), make(chan struct{})
	var asleep, all sync.WaitGroup
	var served atomic.Int64
	for range clients {
		asleep.Add(1)
		all.Go(func() {
			asleep.Done()
			<-woken
			limiter.Pace()
			for began := time.Now(); time.Since(began) < work; {
				continue
			}
			served.Add(1)
		})
	}
	asleep.Wait()
	close(woken)
	most := int64(0)
	for before := int64(0); before < clients; before = served.Load() {
		runtime.Gosched()
		most = max(most, served.Load()-before)
	}
	if all.Wait(); most > clients/2 {
		t.Errorf("%d of %d clients went before a goroutine that was ready", most, clients)
	}
}
