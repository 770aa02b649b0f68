package cluster

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/raftcask/raftcask/cluster/internal/watermark"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// A node answers nothing while it loads its keys, and the node with the newest data may have the
// most to load. Restored nodes would form a majority meanwhile. So it sends them its saved
// watermarks (heal_watermarks.go).

const (
	// tellPause is well below the time that a restored node needs from its start to an election.
	tellPause = 100 * time.Millisecond
	// tellTimeout lets a request reach a distant node, which drops it after its deadline. Requests
	// overlap, so that one to an old address does not delay the next.
	tellTimeout = time.Second
)

// tellWhileLoading sends the saved watermarks to each node that they name, until stop is called.
func (n *Node) tellWhileLoading() (stop func()) {
	saved, err := watermark.Read[watermark.Set](n.cfg.Host.Disk(), n.cfg.Dir)
	if err != nil || saved.ClusterID == "" || saved.ClusterID != n.ClusterID() {
		return func() {} // watermarks.open reports the error
	}
	data, _ := encodeRequest(envelope{Op: opState, From: n.ID(), Watermarks: &saved}, stateRequest{}) // never fails
	ctx, cancel := context.WithCancel(n.ctx)
	var senders sync.WaitGroup
	for _, id := range slices.Sorted(maps.Keys(saved.Of)) {
		if id != n.ID() {
			tell := func() { n.tellOnce(ctx, id, data) }
			senders.Go(func() { every(ctx, tellPause, func() { senders.Go(tell) }) })
		}
	}
	senders.Go(func() {
		slow := wait.For(ctx, tellPause)
		if slow { // the others may have new addresses, as pods have
			_ = n.startGossip(true) // Open tries again
		}
	})
	return func() {
		cancel()
		senders.Wait()
	}
}

func (n *Node) tellOnce(ctx context.Context, id string, request []byte) {
	addr, err := n.addrs.DialAddr(id)
	if err != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, tellTimeout) // a slower dial goes on, for a later call
	defer cancel()
	_, _ = n.cfg.Peers.Call(ctx, addr, Control, request) // the answer does not matter
}
