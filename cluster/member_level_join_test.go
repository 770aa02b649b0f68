package cluster

import (
	"sync"
	"testing"
	"time"

	"github.com/raftcask/raftcask/cluster/internal/clustertest"
	"github.com/raftcask/raftcask/internal/data/downgrade"
)

// The answer to a welcome is slow. Meanwhile another leader raises the level, and hands back.
func TestOldNodeDoesNotJoinWhileTheLevelRises(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		l := holding("n3")
		c, _, _, _ := threeNodes(t, l.install)
		l.release(c)
		c.awaitReady(c.running()...)
		time.Sleep(2 * time.Second)
		first := c.leader()
		second := c.others(first)[0]
		welcomed, goOn := make(chan struct{}), make(chan struct{})
		hold, release := sync.OnceFunc(func() { close(welcomed) }), sync.OnceFunc(func() { close(goOn) })
		defer release()
		l.answers.Store(new(func(op string, _ answerFields) {
			if op == opWelcome {
				hold()
				<-goOn
			}
		}))
		l.held.Store("n4")
		c.cutLink(second.id, "n4", true)
		old := c.mustStart("n4", "", 0, first.GossipAddr())
		<-welcomed
		began := time.Now()
		first.must(t, AdminRequest{Op: AdminTransfer, Node: second.id})
		_, _ = second.Administer(t.Context(), AdminRequest{Op: downgrade.Finalize}) // it may be refused
		second.must(t, AdminRequest{Op: AdminTransfer, Node: first.id})
		if took := time.Since(began); took >= controlTimeout {
			t.Fatalf("after %v, a real welcome would have timed out", took)
		}
		release()
		time.Sleep(2 * time.Second)
		_, isMember := findServer(first.group.servers(), old.ID())
		if level := first.group.Level(); isMember && old.levels.supported() < level {
			t.Errorf("the cluster has level %d, and a member that supports only level %d", level, old.levels.supported())
		}
	})
}
