package cluster

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftcask/raftcask/cluster/internal/clustertest"
)

// unheard loses the requests of a node for the terms of others, if lost returns true for it.
type unheard struct {
	Peers
	id   string
	lost *atomic.Pointer[func(id string) bool]
}

func (p unheard) Call(ctx context.Context, addr string, ch Channel, req []byte) ([]byte, error) {
	if lost := p.lost.Load(); ch == Confirm && lost != nil && (*lost)(p.id) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return p.Peers.Call(ctx, addr, ch, req)
}

func TestReadOnAFollowerNeedsAMajorityButNoRound(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		var lost atomic.Pointer[func(id string) bool]
		c := newTestCluster(t, func(cfg *Config) { cfg.Peers = unheard{cfg.Peers, cfg.NodeID, &lost} })
		first := c.mustStart("n1", "", 5)
		for i := 2; i <= 5; i++ {
			c.mustStart(fmt.Sprint("n", i), "", 5, first.GossipAddr())
		}
		c.awaitReady(c.running()...)
		follower := c.others(c.leader())[0]
		read := func(value string, wantRound bool) {
			t.Helper()
			c.write("k", value)
			clustertest.Until(t, time.Minute, func() error { // the follower may lag
				rounds := &c.leader().group.Counters().Rounds
				before := rounds.Load()
				tx, err := follower.ReadHere(t.Context())
				if err != nil {
					return err
				}
				if got, _, _, _ := tx.Get([]byte("k")); string(got) != value {
					t.Fatalf("the follower shows %q after %q was acknowledged", got, value)
				}
				if n := rounds.Load() - before; (n > 0) != wantRound {
					return fmt.Errorf("the leader has run %d rounds", n)
				}
				return nil
			})
		}
		read("1", false)
		lost.Store(new(func(string) bool { return true }))
		if _, err := follower.ReadHere(t.Context()); err == nil {
			t.Fatal("two of five nodes have confirmed a read")
		}
		lost.Store(nil)
		read("2", false)
		lost.Store(new(func(id string) bool { return id == follower.id }))
		read("3", true)
		lost.Store(nil)
		read("4", false)
	})
}
