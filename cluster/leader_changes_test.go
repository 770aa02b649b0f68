package cluster

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/raftcask/raftcask/cluster/internal/clustertest"
)

func TestWaitersLearnOfEachChangeOfTheLeader(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, old, a, b := threeNodes(t, nil)
		nodes := []*testNode{old, a, b}
		seen := make([]atomic.Value, len(nodes))
		for i, n := range nodes {
			go n.group.LeaderChanges.Await(t.Context(), func() bool {
				id, _, _, _ := n.group.Leader()
				seen[i].Store(id)
				return false
			})
		}
		check := func(event string) {
			synctest.Wait()
			for i, n := range nodes {
				if id, _, _, _ := n.group.Leader(); seen[i].Load() != id {
					t.Errorf("after %s, %s follows %q, and its waiter knows %q", event, n.id, id, seen[i].Load())
				}
			}
		}
		check("the start")
		c.isolate(old, true)
		c.writeWithout(old, "k", "1")
		check("an election")
		c.isolate(old, false)
		c.awaitValue(old, "k", "1")
		check("the old leader's return")
		must(t, old.group.supervisor.restart(errors.New("stuck")))
		check("a restart of raft")
		c.spread("later")
		check("a write")
		old.group.supervisor.pause()
		check("a pause of raft")
	})
}
