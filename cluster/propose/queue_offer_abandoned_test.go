package propose

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

func TestHalfClosedClientLearnsTheOutcomeOfAWriteInFlight(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		p, r := testProposer(t, nil)
		r.setHold(true)
		ctx, cancel := context.WithCancelCause(t.Context())
		time.AfterFunc(100*time.Millisecond, func() { cancel(wait.ErrAbandoned) })
		time.AfterFunc(200*time.Millisecond, func() { r.release(nil) })
		if err := errors.Join(p.Propose(ctx, 1, 1, put("k", "1"))...); err != nil {
			t.Error(err)
		}
	})
}
