package cluster

import (
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/raftcask/raftcask/cluster/internal/clustertest"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

func stuckSoon(cfg *Config) { cfg.Timing.StallLimit = 3 * time.Second }

// stick begins a write of the key "stuck" whose evaluation lasts until release is called. release
// returns the outcome of the write.
func stick(t *testing.T, n *testNode) (release func() error) {
	t.Helper()
	began, end, outcome := make(chan struct{}), make(chan struct{}), make(chan error, 1)
	go func() {
		outcome <- errors.Join(n.group.Propose(t.Context(), 1, 16, func(tx *Tx, _ int) {
			close(began)
			<-end
			_ = tx.Put([]byte("stuck"), []byte("old"), 0)
		})...)
	}()
	select {
	case <-began:
	case err := <-outcome:
		t.Fatalf("the write was not evaluated: %v", err)
	}
	release = sync.OnceValue(func() error { close(end); return <-outcome })
	t.Cleanup(func() { _ = release() })
	return release
}

func TestLeaderWhoseProposerIsStuckIsReplaced(t *testing.T) {
	onRealClock(t) // the stuck write has the lock of its request
	c := newTestCluster(t, func(cfg *Config) { stuckSoon(cfg); cfg.Engine.FS = simdisk.NewMem() })
	c.three()
	c.spread("k")
	old := c.leader()
	a, b := c.others(old)[0], c.others(old)[1]
	release := stick(t, old)
	if err := tryPut(old, "queued", "1"); !Definite(err) {
		t.Errorf("a write behind the stuck one: %v", err)
	}
	clustertest.Until(t, 20*time.Second, func() error {
		if !a.group.IsLeader() && !b.group.IsLeader() {
			return errors.New("the stuck node still leads")
		}
		return nil
	})
	if err := old.Ready(); err == nil || !strings.Contains(err.Error(), "stuck") {
		t.Errorf("the stuck node's readiness: %v", err)
	}
	c.writeWithout(old, "stuck", "new")
	if release() == nil {
		t.Error("the stuck write was acknowledged after another node had taken over")
	}
	c.awaitReady(old)
	c.write("last", "1")
	for _, n := range []*testNode{old, a, b} {
		c.awaitValue(n, "last", "1")
		if value, _ := n.local("stuck"); value != "new" {
			t.Errorf("%s has %q: the stuck write replaced a later one", n.ID(), value)
		}
		if _, found := n.local("queued"); found {
			t.Errorf("%s has the write that was refused", n.ID())
		}
	}
}

func TestOnlyNodeServesAgainWhenItsProposerDoes(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, n := oneNode(t, stuckSoon)
		term := n.group.LeaderTerm()
		release := stick(t, n)
		n.awaitReason(t, "stuck")
		if n.ClusterStatus(t.Context()).Writes {
			t.Error("the status says that writes are possible")
		}
		err := release()
		c.awaitReady(n)
		c.write("last", "1")
		if _, applied := n.local("stuck"); applied && Definite(err) || !applied && err == nil {
			t.Errorf("applied: %v, but the outcome was %v", applied, err)
		}
		if now := n.group.LeaderTerm(); now != term {
			t.Errorf("the term went from %d to %d", term, now)
		}
	})
}

// One operation takes longer than the limit, because each of its reads is slow.
func TestSlowReadsAreNotTakenForAStuckProposer(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, n := oneNode(t, stuckSoon)
		c.write("k", "v")
		n.group.Propose(t.Context(), 1, 16, func(tx *Tx, _ int) {
			for range 40 {
				time.Sleep(50 * time.Millisecond) // the disk
				_, _, _, _ = tx.Get([]byte("k"))
				if err := n.group.watch.Stalled(); err != nil {
					t.Error(err)
					return
				}
			}
		})
	})
}

func TestManyQuickOperationsDoNotHoldUpTheFirst(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		_, n := oneNode(t, func(cfg *Config) { cfg.Timing.Write = time.Minute })
		before := n.group.Counters().Entries.Load()
		errs := n.group.Propose(t.Context(), 200, 200, func(tx *Tx, i int) {
			time.Sleep(time.Millisecond) // the work
			_ = tx.Put([]byte{'k', byte(i)}, nil, 0)
		})
		if entries := n.group.Counters().Entries.Load() - before; errs != nil || entries < 3 {
			t.Errorf("200 ms of operations went into %d entries: %v", entries, errors.Join(errs...))
		}
	})
}
