package cluster

import (
	"context"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/cluster/internal/gossip"
)

// Gossip knows one address for each node. When a node moves, gossip keeps the old address until it
// considers the node dead, which takes ten seconds. Meanwhile gossip reports a conflict. If the
// node answers at the new address only, it has moved. If it answers at both, there are two copies
// of the node, and one of them must stop.

// resolve checks a node for which gossip has reported a second address.
func (n *Node) resolve(ctx context.Context, m gossip.Member) {
	if m.ID == n.ID() {
		n.meetTwin(ctx, m.PeerAddr, n.cfg.PeerAddr)
		return
	}
	req := stateRequest{}
	if _, err := ask(ctx, n.sendToAddr, m.ID+"@"+m.PeerAddr, req); err != nil {
		return // the node does not answer there, so this is probably an old address
	}
	if _, err := ask(ctx, n.send, m.ID, req); err != nil {
		n.addrs.Move(m)
	}
}

// meetTwin asks another process that runs as the same node where its log ends. If that log is
// longer, this node stops (yieldTo). If the parameter own has this node's address, the other
// process compares the logs too.
func (n *Node) meetTwin(ctx context.Context, addr, own string) {
	a, err := ask(ctx, n.sendToAddr, n.ID()+"@"+addr, twinRequest{Addr: own})
	if err == nil {
		n.yieldTo(a.Run, a.LastIndex, a.Term, addr)
	}
}

// yieldTo stops this node if another process runs as the same node and has a longer log. If both
// logs end at the same entry, the process that was started later must stop.
//
// Raft requires that each id has one log and one vote. A copied data directory (a cloned machine,
// or a restored volume beside the original) breaks this: both copies vote, and either may
// acknowledge entries that the other lacks. As in an election, the log that ends later is taken for
// the complete one. The applied index would prove less, because a node acknowledges entries before
// it applies them. The start time decides only if the logs are equal, because the clock of a
// restored machine may be wrong.
func (n *Node) yieldTo(run string, index, term uint64, where string) {
	ownIndex, ownTerm := n.group.logEnd()
	order := datadir.Watermark{Term: term, Index: index}.Compare(datadir.Watermark{Term: ownTerm, Index: ownIndex})
	startedFirst := order == 0 && run < n.run
	switch {
	case run == n.run || run == "":
	case order > 0 || startedFirst:
		n.stop(fmt.Errorf("%w: another process (%s) runs as node %s, from a copy of %s, and has all that this one has; "+
			"move this directory away, and start this node with --join, an empty one and an id of its own", ErrIdentity, where, datadir.NameOf(n.ID()), n.cfg.Dir))
	default:
		n.log.Error("a copy of this node's data directory is in use; its process is told to stop", "where", where)
	}
}

// logEnd returns the last entry that this node has stored, whether it is committed or not.
func (g *Group) logEnd() (index, term uint64) {
	var last raft.Log
	if g.logs.GetLog(g.store.LastIndex(), &last) == nil {
		return last.Index, last.Term
	}
	return g.store.Applied() // the log is empty after a snapshot
}

// A cluster can grow from one node. If that node later starts from an old copy of its directory, it
// knows no other voter, and leads alone. The writes that it acknowledges are lost when it meets the
// others. So before a leader without other voters serves, it compares its log with those of all
// nodes of its cluster that it can reach. Later it does the same with nodes that are not members
// (membership.tellRemoved).

// meetOthers ends the process and returns an error if this node runs from an old copy of its
// directory.
func (s *raftInstance) meetOthers(ctx context.Context) error {
	if others, _ := s.voters(); len(others) > 0 {
		return nil
	}
	g := s.group
	var ids []string
	for _, m := range g.addrs.Alive() {
		ids = append(ids, m.ID)
	}
	for r := range askAll(ctx, g.send, ids, stateRequest{}) {
		if r.err != nil || r.answer.ClusterID != g.clusterID() || r.answer.Removed {
			continue
		}
		if g.divergence.outdatedBy(ctx, r.id, min(r.answer.Applied, s.raft.CommitIndex())) {
			g.fatal(oldCopyError(g.cfg.Dir, r.id))
			return ErrIdentity
		}
	}
	return nil
}
