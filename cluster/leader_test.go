package cluster

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/cluster/internal/clustertest"
)

// TestTransferWaitsForWritesInFlight: otherwise their outcome would be unknown.
func TestTransferWaitsForWritesInFlight(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		_, n := oneNode(t, nil)
		started, finish, written := make(chan struct{}), make(chan struct{}), make(chan error, 1)
		go func() {
			written <- errors.Join(n.group.Propose(t.Context(), 1, 256, func(tx *Tx, _ int) {
				close(started)
				<-finish
				_ = tx.Put([]byte("k"), []byte("1"), 0)
			})...)
		}()
		<-started
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		if err := n.group.Transfer(ctx, ""); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("beside a write it did not wait, but said %v", err)
		}
		close(finish)
		if err := <-written; err != nil {
			t.Error(err)
		}
	})
}

// TestCloseHandsLeadershipOver: otherwise writes fail until the other nodes notice that their
// leader has gone.
func TestCloseHandsLeadershipOver(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, old, a, b := threeNodes(t, func(cfg *Config) { cfg.Timing.Heartbeat = 3 * time.Second })
		term := old.group.term()
		c.forget(old)
		must(t, old.Close(t.Context()))
		if a.group.term() == term && b.group.term() == term {
			t.Error("the leader has gone, and nobody has taken over")
		}
	})
}

// TestTransferEndsWithItsContext, even if the leader can commit nothing after the transfer has
// failed: one follower is gone, and the disk of the other one is full.
func TestTransferEndsWithItsContext(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		var disks faultyDisks
		c, leader, gone, full := threeNodes(t, disks.install)
		c.write("k", "1")
		disks.fill(full.id)
		c.kill(gone)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		done := make(chan error, 1)
		go func() { done <- leader.group.Transfer(ctx, gone.ID()) }()
		select {
		case err := <-done:
			if err == nil {
				t.Error("leadership was handed to a node that is gone")
			}
		case <-time.After(8 * time.Second):
			t.Error("the transfer goes on 7 s after its time was over")
		}
		disks.heal(full.id)
		clustertest.Until(t, time.Minute, func() error { return tryPut(leader, "k", "2") })
	})
}

// TestEstablishmentEndsWithItsLeadership: otherwise a node could serve before it has applied
// everything from earlier terms.
func TestEstablishmentEndsWithItsLeadership(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		var disks faultyDisks
		_, n := oneNode(t, disks.install)
		s, release := n.group.instance(), disks.hang(t, n.id, nil)
		leads := make(chan bool)
		s.worker.Go(func() { s.monitor(leads) })
		leads <- true // the leader's first entry waits for the disk, which hangs
		leads <- false
		leads <- false // monitor receives this only after it has handled the value before
		release()
		must(t, s.barrier(t.Context()))
		time.Sleep(50 * time.Millisecond)
		if _, ok := s.leading(); ok {
			t.Error("leadership was lost, and established afterwards")
		}
	})
}

func TestNonVotersAreNotAsked(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		servers := []raft.Server{
			{Suffrage: raft.Voter, ID: "a", Address: "a"}, {Suffrage: raft.Nonvoter, ID: "n", Address: "n"},
			{Suffrage: raft.Voter, ID: "b", Address: "old"}, {Suffrage: raft.Staging, ID: "s", Address: "s"},
		}
		others, self := votersOf(servers, "a")
		if len(others) != 1 || others[0] != "b" || !self {
			t.Errorf("others %v, self %v", others, self)
		}
		if _, self := votersOf(servers, "n"); self {
			t.Error("a non-voter counts itself")
		}
	})
}
