package cluster

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/raftcask/raftcask/cluster/internal/clustertest"
)

// The wait for a voter with sorted keys must leave time for the transfer. Otherwise the node stops
// as the leader, and writes wait for an election.
func TestStoppingLeaderHandsOverAlthoughAllOthersSort(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		var sortedAt sync.Map
		_, leader, a, b := threeNodes(t, func(cfg *Config) { cfg.Peers = sortingPeers{cfg.Peers, &sortedAt} })
		sortedAt.Store(a, time.Now().Add(time.Hour))
		sortedAt.Store(b, time.Now().Add(time.Hour))
		ctx, cancel := context.WithTimeout(t.Context(), maxSortWait/3)
		defer cancel()
		leader.Group().HandOver(ctx)
		if ctx.Err() != nil {
			t.Error("the handover has used up the time for the shutdown")
		}
		if leader.Group().IsLeader() {
			t.Errorf("%s still leads", leader.id)
		}
	})
}
