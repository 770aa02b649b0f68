package client

import "time"

// SpreadReads is an option for Client.With. The new Client sends its reads to all nodes in turn,
// instead of to the leader. They are linearizable all the same: a follower checks with the leader
// that its data is up to date, once for all reads that wait. So more nodes answer more reads, but
// each read takes a round trip between nodes longer. A Batch that also writes goes to the leader.
func SpreadReads() CallOption { return spread }

// NearestReads is like SpreadReads, but prefers the node that answers quickest. That keeps values
// off slow or costly links. With Stale, a read need not leave that node at all.
func NearestReads() CallOption { return nearest }

// reach says which node should get a read.
type reach uint8

const (
	toLeader reach = iota
	spread
	nearest
)

func (r reach) applyCall(s *settings) { s.reach = r }

// aboutData reports whether a read gets the same answer from every node.
func (r *request) aboutData() bool {
	return r.read && r.name != "INFO" && r.name != "ROLE" && !nodeCommands[r.name]
}

// noteRoundTrip records how long the node took to answer a request about itself. One slow answer
// says little, so the estimate rises slowly.
func (n *node) noteRoundTrip(took time.Duration) {
	if old := time.Duration(n.roundTrip.Load()); old != 0 && took > old {
		took = old + (took-old)/4
	}
	n.roundTrip.Store(int64(max(took, 1)))
}

// nearestLocked returns a connection for reads to the quickest node that has one, or nil. The
// search for the leader keeps such a connection to every node. An empty zone means any.
func (t *topology) nearestLocked(zone string) (best *conn) {
	for _, addr := range t.order {
		n := t.nodes[addr]
		c := n.reader(zone)
		if c == nil {
			continue
		}
		if best == nil || n.roundTrip.Load() < best.node.roundTrip.Load() {
			best = c
		}
	}
	return best
}

// inZoneLocked returns a connection for reads to a node of a zone, or nil: to the quickest one if
// near is set, and otherwise to each in turn.
func (t *topology) inZoneLocked(zone string, near bool) *conn {
	if near {
		return t.nearestLocked(zone)
	}
	for range t.order {
		n := t.turnLocked()
		if c := n.reader(zone); c != nil {
			return c
		}
	}
	return nil
}

// reader returns the node's connection for reads, unless the node has failed lately, or is outside
// a zone that is not empty.
func (n *node) reader(zone string) *conn {
	outside := zone != "" && n.zone != zone
	if outside || time.Since(n.failedAt) <= discoverEvery {
		return nil
	}
	return n.ready(readLane)
}
