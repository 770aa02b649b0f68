package engine

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
)

// mergeLock allows one job at a time to work on whole segments: a merge, the making of a hint, or
// Adopt. The rules for dropping tombstones assume that only one merge runs at a time. Short jobs
// call Lock, and long ones hold, so that Adopt need not wait for them.
type mergeLock struct {
	sync.Mutex
	giveWay  atomic.Pointer[context.CancelCauseFunc] // cancels the last job that has called hold
	adopting atomic.Int32                            // number of Adopt calls that wait for the lock
	// adoptsNext is locked while Adopt waits. Otherwise a job that has given way could take the
	// lock again and again, before Adopt gets to run.
	adoptsNext sync.Mutex
}

// errAdopting cancels work on contents that are about to be replaced. It is not a failure.
var errAdopting = errors.New("other contents are being adopted")

// preempt takes the lock for Adopt, and cancels a long job that holds it. Adopt replaces the
// contents anyway, and a replica does not vote while it waits.
func (l *mergeLock) preempt() {
	l.adopting.Add(1)
	defer l.adopting.Add(-1)
	l.adoptsNext.Lock()
	defer l.adoptsNext.Unlock()
	if end := l.giveWay.Load(); end != nil {
		(*end)(errAdopting)
	}
	l.Lock()
}

// hold takes the lock for a long job. The caller must call release. When Adopt needs the lock, the
// returned context ends with errAdopting.
func (l *mergeLock) hold(ctx context.Context) (_ context.Context, release func()) {
	l.adoptsNext.Lock()
	l.adoptsNext.Unlock() //nolint:staticcheck // only the wait matters
	l.Lock()
	ctx, end := context.WithCancelCause(ctx)
	l.giveWay.Store(&end)
	if l.adopting.Load() > 0 {
		end(errAdopting)
	}
	return ctx, func() {
		end(nil)
		l.Unlock()
	}
}
