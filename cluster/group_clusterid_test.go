package cluster

import (
	"bytes"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/cluster/internal/clustertest"
)

// TestLogNamesItsCluster: the first entry of every leader contains the cluster id, and adds no key
// that clients would see. A replica that receives entries of another cluster stops.
func TestLogNamesItsCluster(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		_, n := oneNode(t, nil)
		names := 0
		for i := uint64(1); i <= n.group.store.LastIndex(); i++ {
			var log raft.Log
			must(t, n.group.logs.GetLog(i, &log))
			names += bytes.Count(log.Extensions, []byte(n.ClusterID()))
		}
		if keys := n.group.store.CountKeys().Visible; names != 1 || keys != 0 {
			t.Errorf("%d entries name the cluster, and there are %d keys", names, keys)
		}
		term := n.group.term()
		n.group.checkCluster(7, term-1, "another")
		n.group.checkCluster(7, term, n.ClusterID())
		mustRun(t, n)
		n.group.checkCluster(7, term, "another")
		n.awaitEnd(t, ErrIdentity)
	})
}
