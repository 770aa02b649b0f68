package handover

import (
	"context"
	"sync"
	"time"
)

// closeTime is how long Close waits for the waiters at most.
const closeTime = time.Second

// Waiters is what the waiters of one Client share. It is safe for concurrent use.
type Waiters struct {
	closing context.Context
	stop    context.CancelFunc

	mu      sync.Mutex
	present int           // the calls of Enter that have not left
	gone    chan struct{} // closed when none is present after Close has begun
}

// NewWaiters returns the Waiters of a new Client.
func NewWaiters() *Waiters {
	w := &Waiters{gone: make(chan struct{})}
	w.closing, w.stop = context.WithCancel(context.Background())
	return w
}

// Enter makes Close wait until leave is called. The context ends when Close begins. The function
// leave may be called more than once.
func (w *Waiters) Enter() (closing context.Context, leave func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closing.Err() != nil && w.present == 0 { // it is too late
		return w.closing, func() {}
	}
	w.present++
	return w.closing, sync.OnceFunc(func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.present--
		w.noteGoneLocked()
	})
}

// Close tells the waiters to leave their lines. The function wait returns when they have, or when
// closeTime has passed since the call of Close.
func (w *Waiters) Close() (wait func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closing.Err() == nil {
		w.stop()
		w.noteGoneLocked()
	}
	late := time.After(closeTime)
	return func() {
		select {
		case <-w.gone:
		case <-late:
		}
	}
}

func (w *Waiters) noteGoneLocked() {
	if w.closing.Err() != nil && w.present == 0 {
		close(w.gone)
	}
}
