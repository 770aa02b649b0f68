package bench

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"
)

// mostAtOnce limits the requests that wait for an answer at the same time.
const mostAtOnce = 10_000

// load generates the requests.
type load struct {
	keys  []string
	sets  int // how many of a hundred requests are writes
	do    func(key string, set bool) error
	meter *meter
}

// send makes a single request. Its latency counts from the time when it was due.
func (l *load) send(due time.Time) {
	set := rand.IntN(100) < l.sets
	err := l.do(l.keys[rand.IntN(len(l.keys))], set)
	l.meter.add(set, time.Since(due), err)
}

// runClients starts a number of clients. Each of them sends one request after another, until the
// time is over or ctx ends.
func (l *load) runClients(ctx context.Context, clients int, length time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, length)
	defer cancel()
	var running sync.WaitGroup
	for range clients {
		running.Go(func() {
			for ctx.Err() == nil {
				l.send(time.Now())
			}
		})
	}
	running.Wait()
}

// sendAtRate sends requests at a fixed rate. It returns how many were not sent because too many
// others were waiting for their answers. It stops early when ctx ends.
func (l *load) sendAtRate(ctx context.Context, rate int, length time.Duration, sleep func(time.Duration)) (notSent int) {
	var running sync.WaitGroup
	defer running.Wait()
	places := make(chan struct{}, mostAtOnce)
	begin, all := time.Now(), int(length.Seconds()*float64(rate))
	late, cancel := context.WithTimeout(ctx, length+time.Second) // the last requests may be sent a little late
	defer cancel()
	for n := range all {
		due := begin.Add(time.Duration(n) * time.Second / time.Duration(rate))
		if wait := time.Until(due); wait > 0 {
			sleep(wait)
		}
		select {
		case places <- struct{}{}:
		case <-late.Done():
		}
		if ctx.Err() != nil {
			return 0
		}
		if late.Err() != nil {
			return all - n
		}
		running.Go(func() {
			l.send(due)
			<-places
		})
	}
	return 0
}
