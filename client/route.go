package client

// A node answers the commands of a connection in order, so a slow command delays all behind it.
// The function route therefore sorts calls by what they may wait for. Quick calls of one kind share
// a connection, their lane. A call that may take long gets a connection of its own (lend.go).

import (
	"github.com/raftcask/raftcask/client/internal/renewal"
	"github.com/raftcask/raftcask/internal/sys/flow"
)

// way describes the connection that requests need.
type way struct {
	lane   lane
	anyone bool // Any node may answer.
	near   bool // The nearest node should answer.
	quick  bool // The requests can share a connection. Otherwise they need one of their own.
	waits  bool // The last request blocks, and its connection does not count against PoolSize.
	spare  bool // The request is a renewal beside one that has no answer yet.
	bytes  int  // It is about the size of the requests.
}

// large reports whether the requests would delay small ones on the same connection.
func (w way) large() bool { return w.bytes > flow.SmallBytes }

const (
	maxShared      = 1000    // a call with more requests gets a connection of its own
	maxSharedBytes = 1 << 20 // a call with more bytes of arguments gets one too
)

// route returns a way that suits all the requests.
func route(requests []request) way {
	w := way{lane: readLane, anyone: true, near: true, quick: true}
	bytes := 0
	for i := range requests {
		r := &requests[i]
		switch {
		case r.renewal != renewal.None:
			w.lane = renewalLane
			w.spare = r.renewal == renewal.Spare
		case r.confirms:
			w.lane = confirmLane
		case !r.read:
			w.lane = writeLane
		}
		w.anyone = w.anyone && (r.stale != "" || r.reach != toLeader)
		w.near = w.near && r.reach == nearest
		w.quick = w.quick && r.quick
		w.waits = r.waits
		for _, arg := range r.args {
			bytes += len(arg)
		}
	}
	w.quick = w.quick && len(requests) <= maxShared && bytes <= maxSharedBytes
	w.bytes = bytes + len(requests)*requestBytes
	sharedWrite := w.lane == writeLane && w.quick
	if sharedWrite && w.large() {
		w.lane = bulkLane
	}
	return w
}
