package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/raftcask/raftcask/bench/internal/testbed"
	"github.com/raftcask/raftcask/internal/rig"
)

// writer is one client with a connection of its own.
type writer struct {
	put   func(ctx context.Context, key, value string) error
	close func() error
}

// load runs the writers. They continue after errors, and load counts the errors.
type load struct {
	writers []writer
	cancel  context.CancelFunc
	wg      sync.WaitGroup

	mu      sync.Mutex
	written uint64
	last    time.Time // of the last acknowledged write
	gap     gap       // since the mark
}

// gap is what happened to the writers during a measurement.
type gap struct {
	longest time.Duration // between two acknowledged writes
	errors  int
	lost    int // locks of the SDK
}

// startLoad spreads the writers over the followers.
func startLoad(ctx context.Context, system string, c *testbed.Cluster) (*load, error) {
	through := c.Followers()
	ctx, cancel := context.WithCancel(ctx)
	l := &load{cancel: cancel, last: time.Now()}
	value := strings.Repeat("x", valueBytes)
	for i := range writers {
		w, err := connect(system, c, through[i%len(through)])
		if err != nil {
			return nil, errors.Join(err, l.close())
		}
		l.writers = append(l.writers, w)
		l.wg.Go(func() {
			for n := 0; ctx.Err() == nil; n++ {
				err := w.put(ctx, fmt.Sprintf("writer-%d-%d", i, n%keyCount), value)
				if l.note(err); err != nil {
					time.Sleep(time.Millisecond) // the election needs the processors too
				}
			}
		})
	}
	return l, nil
}

func (l *load) note(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err != nil {
		l.gap.errors++
		return
	}
	now := time.Now()
	l.gap.longest = max(l.gap.longest, now.Sub(l.last))
	l.last = now
	l.written++
}

// mark begins a measurement.
func (l *load) mark() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.gap = gap{}
}

// sinceMark returns the measurement. The time since the last acknowledged write is a gap too.
func (l *load) sinceMark() gap {
	l.mu.Lock()
	defer l.mu.Unlock()
	g := l.gap
	g.longest = max(g.longest, time.Since(l.last))
	return g
}

func (l *load) count() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.written
}

// awaitWrite waits for the next acknowledged write.
func (l *load) awaitWrite(ctx context.Context) error {
	before := l.count()
	return rig.Until(ctx, time.Minute, func() error {
		if l.count() == before {
			return errors.New("no write is acknowledged")
		}
		return nil
	})
}

func (l *load) close() error {
	l.cancel()
	var errs []error
	for _, w := range l.writers {
		errs = append(errs, w.close())
	}
	l.wg.Wait()
	return errors.Join(errs...)
}
