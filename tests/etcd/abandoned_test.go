package etcd

import (
	"context"
	"testing"
	"time"
)

// The client keeps its connection, and cancels the call with a message behind the write.
func TestWriteThatTimedOutAtAFrozenNodeDoesNotUndoALaterOne(t *testing.T) {
	t.Parallel()
	const timeout, keys = 3 * time.Second, "abcdefgh"
	ctx, cluster := testContext(t), start(t, 3)
	frozen := cluster.Follower()
	impatient, other := connect(t, frozen), connect(t, cluster.Others(frozen)...)
	must(impatient.Put(ctx, "first", ""))(t)
	frozen.Pause()
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	failures := make(chan error)
	for _, key := range keys {
		go func() {
			_, err := impatient.Put(limited, string(key), "started")
			failures <- err
		}()
	}
	for range keys {
		if <-failures == nil {
			t.Error("a frozen node has answered")
		}
	}
	for _, key := range keys {
		must(other.Put(ctx, string(key), "finished"))(t)
	}
	frozen.Resume()
	must(impatient.Put(ctx, "last", ""))(t)
	for _, key := range keys {
		if got := must(impatient.Get(ctx, string(key)))(t).Kvs[0].Value; string(got) != "finished" {
			t.Errorf("the key %c is %s", key, got)
		}
	}
}
