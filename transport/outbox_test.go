package transport

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig/vtime"
)

// A handler keeps its slot until its answer is queued, so a full outbox also stops new requests.
func TestAnswersForANodeThatReadsNothingDoNotPileUp(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		const fitting = 4
		out := newOutbox(KindForward)
		answer := frame{payload: make([]byte, outboxBytes/fitting)}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		for range fitting {
			if err := out.push(ctx.Done(), answer); err != nil {
				t.Fatal(err)
			}
		}
		if err := out.push(ctx.Done(), answer); !errors.Is(err, errOutboxFull) {
			t.Errorf("one more answer got %v, and %d bytes are queued", err, out.bytes)
		}
	})
}
