package cluster

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cluster/internal/clustertest"
)

// TestLeaderAnswersNoReadBeforeItShowsWhatAFollowerShows holds up the leader's engine, so that a
// follower applies a write first.
func TestLeaderAnswersNoReadBeforeItShowsWhatAFollowerShows(t *testing.T) {
	onRealClock(t) // commits wait for the lock of the walk
	c, leader, follower, _ := threeNodes(t, func(cfg *Config) { cfg.ReadLease, cfg.Timing.Write = true, time.Minute })
	c.awaitLevel() // the walk would hold up its entry, and the write behind it
	c.write("k", "old")
	g := leader.Group()
	clustertest.While(t, "the keys are not in order", func() bool { return !g.Store().InOrder() })
	must(t, g.ConfirmLeader(t.Context()))
	walking, stop := make(chan struct{}), make(chan struct{})
	release := sync.OnceFunc(func() { close(stop) })
	defer release()
	go func() { // commits wait for a walk
		m, err := g.Store().Walk(nil, func([]byte, engine.Item) engine.Step {
			close(walking)
			<-stop
			return engine.Step{Stop: true}
		})
		if err == nil {
			m.Close()
		}
	}()
	<-walking
	written := make(chan error, 1)
	go func() { written <- tryPut(leader, "k", "new") }()
	c.awaitValue(follower, "k", "new")

	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if g.ConfirmLeader(ctx) == nil || g.Lease(ctx) != nil {
		t.Error("the leader would answer with the old value")
	}
	release()
	must(t, <-written)

	// raft commits a barrier, but the engine never reaches it.
	must(t, g.instance().barrier(t.Context()))
	must(t, g.ConfirmLeader(t.Context()))
}
