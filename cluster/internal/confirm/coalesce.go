package confirm

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/raftcask/raftcask/cluster/propose"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// maxRequests limits the requests that are under way. Only nodes that do not answer reach it.
const maxRequests = 32

// Coalescer lets many callers share the answer to one request. An answer serves everybody who was
// waiting when the request was sent, and nobody who came later.
//
// Requests may overlap, and then their answers arrive in any order. So each caller gets the answer
// to its own request from Wait. A variable with the last answer could hold that to an earlier one.
type Coalescer[T any] struct {
	wake wait.Signal

	mu   sync.Mutex
	next *waiting[T] // callers who wait for the next answer; nil if there are none
	over bool
	// asking counts the requests that are under way. crowded says that the last caller who joined
	// has met another one.
	asking  int
	crowded bool
}

// waiting is a set of callers who get the same answer.
type waiting[T any] struct {
	done   chan struct{}
	answer T // set before done is closed, as is err
	err    error
}

// NewCoalescer returns a Coalescer that asks nothing until Run is called.
func NewCoalescer[T any]() Coalescer[T] { return Coalescer[T]{wake: wait.NewSignal()} }

// join adds the caller to those who get the next answer, and returns them. It returns nil if there
// will be no more answers. The request is sent even if the caller does not wait.
func (c *Coalescer[T]) join() *waiting[T] {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.over {
		return nil
	}
	c.crowded = c.next != nil || c.asking > 0
	if c.next == nil {
		c.next = &waiting[T]{done: make(chan struct{})}
	}
	c.wake.Notify()
	return c.next
}

// alone calls ask on the caller's goroutine if no other caller seems to be about, and reports
// whether ask has succeeded. Its answer serves nobody else.
func (c *Coalescer[T]) alone(ask func() bool) bool {
	c.mu.Lock()
	if c.over || c.crowded || c.next != nil || c.asking > 0 {
		c.mu.Unlock()
		return false
	}
	c.asking++
	c.mu.Unlock()
	defer c.asked()
	return ask()
}

func (c *Coalescer[T]) asked() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.asking--
}

// Ask makes sure that the request will be sent after this call. It does not wait for the answer.
func (c *Coalescer[T]) Ask() { c.join() }

// Wait waits for the answer to a request that is sent after this call has begun.
func (c *Coalescer[T]) Wait(ctx context.Context) (answer T, err error) {
	mine := c.join()
	if mine == nil {
		return answer, ErrClosed
	}
	select {
	case <-mine.done:
		return mine.answer, mine.err
	case <-ctx.Done():
		return answer, fmt.Errorf("%w: %s", ErrNotConfirmed, propose.CauseText(ctx.Err()))
	}
}

// Run asks whenever somebody has joined. The next request leaves when the last one is answered, or
// after the time that gap returns, unless that is 0. gap may be nil. When ctx ends, those who still
// wait get ErrClosed.
func (c *Coalescer[T]) Run(ctx context.Context, gap func() time.Duration, ask func() (T, error)) {
	var asking sync.WaitGroup
	defer asking.Wait()
	slots := make(chan struct{}, maxRequests)
	for {
		select {
		case <-ctx.Done():
			c.answer(true, func() (none T, _ error) { return none, ErrClosed })
			return
		case <-c.wake:
		}
		var pause time.Duration
		if gap != nil {
			pause = gap()
		}
		if pause == 0 {
			c.answer(false, ask)
			continue
		}
		slots <- struct{}{}
		answered, late := make(chan struct{}), time.NewTimer(pause)
		asking.Go(func() {
			c.answer(false, ask)
			close(answered)
			<-slots
		})
		select {
		case <-answered:
		case <-late.C:
		}
		late.Stop()
	}
}

func (c *Coalescer[T]) answer(last bool, ask func() (T, error)) {
	c.mu.Lock()
	now := c.next
	c.next, c.over = nil, c.over || last
	if now != nil {
		c.asking++
	}
	c.mu.Unlock()
	if now != nil {
		now.answer, now.err = ask()
		c.asked()
		close(now.done)
	}
}
