package executor

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig/vtime"
)

// Each message on its way needs a receipt, which takes memory on all nodes.
func TestCrowdAtAFollowerLeavesABoundedNumberOfReceipts(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		r := newRig(t, 512<<10)
		r.network = func(_ context.Context, _ []byte, serve func() ([]byte, error)) ([]byte, error) {
			time.Sleep(5 * time.Millisecond)
			return serve()
		}
		// A write with so little time left travels in a message of its own.
		ctx, cancel := context.WithTimeout(t.Context(), sharedTime-time.Millisecond)
		defer cancel()
		var clients sync.WaitGroup
		for c := range maxSlots + 100 {
			clients.Go(func() {
				reply := r.follower.Exec(ctx, calls(t, fmt.Sprintf("SET %d v", c)))[0]
				if reply.IsErr() {
					t.Errorf("client %d got %v", c, reply)
				}
			})
		}
		clients.Wait()
		if n := r.CountKeys().Hidden - 1; n > maxSlots {
			t.Errorf("the clients have left %d receipts", n)
		}
	})
}
