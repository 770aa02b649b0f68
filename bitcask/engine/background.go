package engine

import (
	"context"
	"sync"

	"github.com/raftcask/raftcask/internal/sys/wait"
)

// background holds what starts, wakes and ends the goroutines of a store.
type background struct {
	ctx     context.Context // ends at Close
	stop    context.CancelFunc
	workers sync.WaitGroup
	syncNow wait.Signal // for writeBehind
	// foreground is read-locked during the calls that Close must wait for: Merge, TruncateAfter,
	// Checkpoint.Save and Adopt. Lock it before merges.lock.
	foreground sync.RWMutex
}

func newBackground() background {
	ctx, stop := context.WithCancel(context.Background())
	return background{ctx: ctx, stop: stop, syncNow: wait.NewSignal()}
}

// start runs the background goroutines; Close waits for them.
func (s *Store) start() {
	if !s.opts.Merge.Disabled {
		s.workers.Go(s.merges.maintain)
		if !s.opts.Replicated {
			s.workers.Go(s.sweeper.run)
		}
	}
	if s.opts.Durability != Always {
		s.workers.Go(s.writeBehind)
	}
	if s.opts.Replicated && !s.opts.noCommitNotes {
		s.workers.Go(func() { s.files.noteCommits(s.ctx) })
	}
	if s.opts.Ordered {
		s.workers.Go(func() { s.visible.sortKeys(s.ctx) })
	}
	if !s.opts.Scrub.Disabled {
		s.workers.Go(s.scrubber.run)
	}
}

// inForeground runs maintenance for a caller. Close cancels the context and waits for the work to
// end.
func (s *Store) inForeground(ctx context.Context, work func(context.Context) error) error {
	s.foreground.RLock()
	defer s.foreground.RUnlock()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stop := context.AfterFunc(s.ctx, cancel)
	defer stop()
	err := work(ctx)
	if err != nil && s.health.closing.Load() {
		return ErrClosed
	}
	return err
}
