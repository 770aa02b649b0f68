package cpulimit

import (
	"runtime"
	"sync"
	"sync/atomic"
	"time"
)

// crowd keeps the scheduler's queue short. Go runs goroutines in the order in which they became
// ready. If one write wakes 10,000 clients, a heartbeat stands behind all of them at each of its
// steps, and the followers elect another leader. So while that queue is long, clients wait here
// instead, and go on a few at a time.
type crowd struct {
	passes atomic.Uint32
	// probed is when the goroutine of probe has joined the scheduler's queue; nil if none runs.
	probed atomic.Pointer[time.Time]

	mu      sync.Mutex
	waiting []chan struct{} // oldest first; guarded by mu
	queued  atomic.Bool     // clients have waited since the probe began
}

const (
	// probeEvery is after how many passes the queue is measured.
	probeEvery = 64
	// longQueue is the time in the queue from which clients wait.
	longQueue = 10 * time.Millisecond
	// together is how many of them go on at once.
	together = 16
	// Go polls sockets only 100 times a second while any goroutine is ready, and takes 128 each
	// time. After each longQueue, the clients leave it pollTime for the sockets of the other nodes.
	pollTime = time.Millisecond
)

// Pace returns at once, unless this process is far behind with its work. A client's goroutine calls
// it when it was woken, perhaps with thousands of others, and is about to compute. It holds nothing
// afterwards, so a client that then waits for anything delays no other one.
func (l *Limiter) Pace() {
	if l == nil {
		return
	}
	c := &l.crowd
	switch probed := c.probed.Load(); {
	case probed == nil:
		if c.passes.Add(1)%probeEvery == 0 && c.probed.CompareAndSwap(nil, new(time.Now())) {
			go c.probe()
		}
	case c.queued.Load() || time.Since(*probed) > longQueue:
		c.wait()
	}
}

func (c *crowd) wait() {
	c.mu.Lock()
	if c.probed.Load() == nil {
		c.mu.Unlock()
		return
	}
	ready := make(chan struct{})
	c.waiting = append(c.waiting, ready)
	c.queued.Store(true)
	c.mu.Unlock()
	<-ready
}

// probe lets some clients go on whenever all that was ready has run. It ends when none waits.
func (c *crowd) probe() {
	for rested := time.Now(); ; {
		if runtime.Gosched(); !c.release() {
			return
		}
		if time.Since(rested) > longQueue {
			time.Sleep(pollTime)
			rested = time.Now()
		}
	}
}

func (c *crowd) release() (some bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.waiting) == 0 {
		c.waiting = nil
		c.queued.Store(false)
		c.probed.Store(nil)
		return false
	}
	n := min(len(c.waiting), together)
	for _, ready := range c.waiting[:n] {
		close(ready)
	}
	c.waiting = c.waiting[n:]
	return true
}
