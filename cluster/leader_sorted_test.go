package cluster

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftcask/raftcask/cluster/internal/clustertest"
)

// sortingPeers lets nodes say that they sort their keys, each until a time.
type sortingPeers struct {
	Peers
	until *sync.Map
}

func (p sortingPeers) Call(ctx context.Context, addr string, ch Channel, req []byte) ([]byte, error) {
	var change atomic.Pointer[func(string, answerFields)]
	for node, until := range p.until.Range {
		n := node.(*testNode)
		if (strings.HasPrefix(addr, n.id) || strings.Contains(addr, n.peerAddr)) && time.Now().Before(until.(time.Time)) {
			change.Store(new(func(_ string, a answerFields) { a["sorting"] = []byte("true") }))
		}
	}
	return answers{p.Peers, &change}.Call(ctx, addr, ch, req)
}

func TestNodeThatSortsIsNotMadeTheLeader(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		var sortedAt sync.Map
		c, leader, slow, quick := threeNodes(t, func(cfg *Config) { cfg.Peers = sortingPeers{cfg.Peers, &sortedAt} })
		soon := time.Now().Add(10 * time.Second)
		sortedAt.Store(quick, soon)
		sortedAt.Store(slow, soon.Add(time.Hour))
		leader.mustRefuse(t, AdminRequest{Op: AdminTransfer, Node: slow.id}, "still sorting")
		leader.Group().HandOver(t.Context())
		if early := time.Until(soon); early > 0 || c.leader() != quick {
			t.Errorf("%s leads, %v before %s has sorted its keys", c.leader().id, early, quick.id)
		}
	})
}
