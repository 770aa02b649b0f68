package confirm

import (
	"context"
	"fmt"
	"sync"

	"github.com/raftcask/raftcask/cluster/propose"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// Coalescer lets many callers share the answer to one question. It never asks twice at the same
// time. An answer serves everybody who was waiting when the question was asked, and nobody who came
// later.
type Coalescer struct {
	wake wait.Signal

	mu   sync.Mutex
	next *waiting // callers who wait for the next answer; nil if there are none
	over bool
}

// waiting is a set of callers who get the same answer.
type waiting struct {
	done chan struct{}
	err  error // set before done is closed
}

// NewCoalescer returns a Coalescer that asks nothing until Run is called.
func NewCoalescer() Coalescer { return Coalescer{wake: wait.NewSignal()} }

// join adds the caller to those who get the next answer, and returns them. It returns nil if there
// will be no more answers. The question is asked even if the caller does not wait.
func (c *Coalescer) join() *waiting {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.over {
		return nil
	}
	if c.next == nil {
		c.next = &waiting{done: make(chan struct{})}
	}
	c.wake.Notify()
	return c.next
}

// Ask makes sure that the question will be asked after this call. It does not wait for the answer.
func (c *Coalescer) Ask() { c.join() }

// Wait waits for the answer to a question that is asked after this call has begun.
func (c *Coalescer) Wait(ctx context.Context) error {
	mine := c.join()
	if mine == nil {
		return ErrClosed
	}
	select {
	case <-mine.done:
		return mine.err
	case <-ctx.Done():
		return fmt.Errorf("%w: %s", ErrNotConfirmed, propose.CauseText(ctx.Err()))
	}
}

// Run asks whenever somebody has joined. When ctx ends, those who still wait get ErrClosed.
func (c *Coalescer) Run(ctx context.Context, ask func() error) {
	for {
		select {
		case <-ctx.Done():
			c.answer(true, func() error { return ErrClosed })
			return
		case <-c.wake:
			c.answer(false, ask)
		}
	}
}

func (c *Coalescer) answer(last bool, ask func() error) {
	c.mu.Lock()
	now := c.next
	c.next, c.over = nil, last
	c.mu.Unlock()
	if now != nil {
		now.err = ask()
		close(now.done)
	}
}
