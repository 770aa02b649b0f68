package cluster

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/cluster/internal/clustertest"
)

// longKey takes about 1 KiB in the index.
func longKey(i int) string { return fmt.Sprintf("%d:%01000d", i, 0) }

// fillMemory adds keys from a number on until one is refused, and returns the number of that one.
func (c *testCluster) fillMemory(from int) int {
	c.t.Helper()
	for i := from; i < from+500; i++ {
		if err := tryPut(c.leader(), longKey(i), ""); errors.Is(err, ErrNoMemory) {
			return i
		}
	}
	c.t.Fatal("no key is refused")
	return 0
}

func (c *testCluster) writeKeys(from, to int) {
	for i := from; i < to; i++ {
		c.write(longKey(i), "")
	}
}

// awaitLimit waits until a limit counts at the leader.
func (c *testCluster) awaitLimit(want int64) {
	c.t.Helper()
	clustertest.Until(c.t, time.Minute, func() error {
		if got := c.leader().group.memory.Limit(); got != want {
			return fmt.Errorf("the limit is %d, want %d", got, want)
		}
		return nil
	})
}

func TestSmallestVoterLimitsTheCluster(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, leader, small, _ := threeNodes(t, func(cfg *Config) { cfg.Limits.Memory.Bytes = 1 << 30 })
		small.group.SetMaxMemory(50 << 10)
		c.awaitLimit(50 << 10)
		c.fillMemory(0)
		time.Sleep(10 * time.Second)
		if m := leader.group.Memory(); !m.Full || m.IndexBytes > 55<<10 || !leader.group.IsLeader() {
			t.Errorf("the leader has %+v, and leads: %t", m, leader.group.IsLeader())
		}
		must(t, tryPut(leader, longKey(0), "an overwrite"))
		small.group.SetMaxMemory(0)
		c.awaitLimit(1 << 30)
		must(t, tryPut(leader, "new", ""))
	})
}

func TestDefaultLimitCountsOnceTheClusterHasBeenBelowIt(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		var limit MemoryLimit
		c, n := oneNode(t, func(cfg *Config) { cfg.Limits.Memory = limit })
		restart := func() {
			c.kill(n)
			n = c.mustStart("n1", n.peerAddr, 1)
			c.awaitReady(n)
		}
		c.writeKeys(0, 80)
		limit = MemoryLimit{Bytes: 50 << 10, Default: true}
		log := c.keepLog()
		restart()
		time.Sleep(2 * silentVoterTime)
		must(t, tryPut(n, "after the upgrade", ""))
		if !strings.Contains(log.String(), "writes go on") {
			t.Errorf("no warning:\n%s", log)
		}

		must(t, errors.Join(n.group.Propose(t.Context(), 70, 1, func(tx *Tx, i int) { _ = tx.Delete([]byte(longKey(i))) })...))
		c.awaitLimit(limit.Bytes)
		next := c.fillMemory(80)
		time.Sleep(2 * memoryCheck)
		limit.Bytes /= 4
		restart()
		time.Sleep(memoryCheck) // for the order of the keys
		if err := tryPut(n, longKey(next), ""); !errors.Is(err, ErrNoMemory) {
			t.Errorf("after a restart with %+v: %v", n.group.Memory(), err)
		}
	})
}

func TestSmallStandbyStopsNobodysWrites(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, leader, lost, stays := threeNodes(t, func(cfg *Config) {
			cfg.Timing.Replace = time.Second
			if cfg.NodeID == "n4" {
				cfg.Limits.Memory.Bytes = 10 << 10
			}
		})
		log := c.keepLog()
		standby := c.mustStart("n4", "", 0, leader.GossipAddr())
		members := []string{"n1:Voter", "n2:Voter", "n3:Voter", "n4:Nonvoter"}
		c.awaitMembers(leader, members...)
		c.writeKeys(0, 20)
		c.kill(lost)
		time.Sleep(30 * time.Second)
		c.awaitMembers(leader, members...)
		must(t, tryPut(leader, "new", ""))
		if !strings.Contains(log.String(), "this node is too small") {
			t.Errorf("the standby does not say so:\n%s", log)
		}
		standby.group.SetMaxMemory(1 << 20)
		c.awaitMembers(leader, sorted(leader.id+":Voter", lost.id+":Nonvoter", stays.id+":Voter", "n4:Voter")...)
	})
}
