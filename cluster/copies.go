package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/cluster/internal/gossip"
	"github.com/raftcask/raftcask/cluster/internal/saferaft"
	"github.com/raftcask/raftcask/cluster/internal/triage"
	"github.com/raftcask/raftcask/fsm"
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
	later := term > ownTerm || term == ownTerm && index > ownIndex
	switch {
	case run == n.run || run == "":
	case later || term == ownTerm && index == ownIndex && run < n.run:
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

// A node whose directory was replaced by an old copy lacks entries that it had acknowledged.
// Together with a node that never had them, it could outvote the only node that still has them. So
// a node that has just started asks the others before it helps to elect a leader. If another voter
// has a later log than the candidate, this node does not vote for the candidate. The node stops
// asking once it has everything that a leader has reported as committed. It does not wait long for
// the answers, because some nodes may be down. A voter that answers, but never calls, counts as down
// too: it cannot ask for votes, so the others would wait for it for ever.

// callAwaited is how long a voter with a later log has to call this node. A server asks for the
// ClusterStatus once a second, which calls all nodes, and notices those that do not answer.
const callAwaited = 5 * time.Second

// othersHaveMore reports whether another voter could lead, and has a later log than the candidate.
// It asks only if this node has just started.
func (g *Group) othersHaveMore(lastIndex, lastTerm uint64) bool {
	s := g.instance()
	if s == nil {
		return true // raft is starting, and the candidate will ask again
	}
	if g.counters.Elected.Load() > 0 || s.caughtUp() {
		return false
	}
	others, _ := s.voters()
	for _, m := range g.addrs.Alive() { // an old copy does not know who votes now
		if !slices.Contains(others, m.ID) {
			others = append(others, m.ID)
		}
	}
	ctx, cancel := context.WithTimeout(s.ctx, g.cfg.Timing.Heartbeat/4+g.farthest())
	defer cancel()
	more := false
	for r := range askAll(ctx, g.send, others, exceedsRequest{Index: lastIndex, Term: lastTerm}) {
		if r.err != nil || !r.answer.OK || r.answer.ClusterID != g.clusterID() {
			continue
		}
		if s.waitsFor(r.id, datadir.Mark{Term: lastTerm, Index: lastIndex}) {
			more = true
		}
	}
	if more {
		g.log.Info("no vote for a candidate: another node has a later log", "last_entry", lastIndex, "term", lastTerm)
	}
	return more || s.ctx.Err() != nil // if the instance has ended, some answers may be missing
}

// waitsFor reports whether a voter with a later log still counts against a candidate. It always
// does if it has applied an entry that the candidate lacks: only a rollback lets that candidate win.
func (s *raftInstance) waitsFor(voter string, candidate datadir.Mark) bool {
	return s.callers.await(voter) < callAwaited || s.group.witness.of(voter).Compare(candidate) > 0
}

// caughtUp reports whether raft has committed everything that a leader has reported as committed.
func (s *raftInstance) caughtUp() bool {
	told := s.transport.Committed.Load()
	return told > 0 && s.raft.CommitIndex() >= told
}

// exceeds reports whether this node could lead, and has a later log than one that ends with the
// given entry. A node that could not lead must not keep others from leading.
func (g *Group) exceeds(index, term uint64) bool {
	s := g.instance()
	if s == nil || g.impaired() != "" || g.watch.Stalled() != nil {
		return false
	}
	_, votes := s.voters()
	ownIndex, ownTerm := g.logEnd()
	return votes && (ownTerm > term || ownTerm == term && ownIndex > index)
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
		if g.outdatedBy(ctx, r.id, min(r.answer.Applied, s.raft.CommitIndex())) {
			g.stopAsCopy(r.id)
			return ErrIdentity
		}
	}
	return nil
}

// If a node starts from an old copy of its directory, two logs can differ in entries that should be
// equal (fsm/digest.go). A node that notices a difference asks all voters what they have at that
// entry. A node that differs from a majority stops. A follower accepts nothing from a leader whose
// log differs, so such a leader cannot commit anything.

// checkEntries checks a request from a leader before raft sees it.
func (g *Group) checkEntries(req *raft.AppendEntriesRequest) error {
	if saferaft.IsHeartbeat(req) {
		return nil
	}
	if err := g.logs.Settle(); err != nil { // the leader will count this node's yes, so the log must be on disk
		return err
	}
	err := g.logs.SkipSnapshot(req)
	if err == nil {
		err = g.logs.CheckEntries(req.PrevLogTerm, req.Entries)
	}
	var diverged *fsm.DivergedError
	if !errors.As(err, &diverged) {
		return err
	}
	if req.Term < g.stable.Term() {
		return nil // raft refuses a deposed leader
	}
	g.noteDiverged(diverged)
	return err
}

func (g *Group) noteDiverged(d *fsm.DivergedError) {
	if g.diverged.CompareAndSwap(nil, d) {
		g.log.Error("the logs of two nodes differ; the nodes are finding out which log is wrong", "up_to_entry", d.Index, "term", d.Term)
	}
}

// comparePoint answers another node that compares its log with this one's. If the two differ, this
// node asks the voters too (settleDivergence).
func (g *Group) comparePoint(req compareRequest) fsm.Point {
	own := g.logs.Point(req.Index)
	if same, known := own.Compare(req.Point); known && !same {
		g.noteDiverged(&fsm.DivergedError{Index: req.Index, Term: own.Term})
	}
	return own
}

// includes says whether this node has committed everything that another node has. The arguments
// describe the last entry that the other node has committed.
func (g *Group) includes(index uint64, theirs fsm.Point) triage.Comparison {
	if own := g.logs.Point(index); own.Committed {
		return contains(own, index, theirs)
	}
	return triage.More
}

// contains compares two logs at an entry that the second one has committed.
func contains(first fsm.Point, index uint64, second fsm.Point) triage.Comparison {
	switch same, known := first.Compare(second); {
	case index == 0 || known && same:
		return triage.Contained
	case known:
		return triage.More
	}
	return triage.Unknown
}

// settleDivergence stops this node if its log differs from that of a majority of the voters.
func (n *Node) settleDivergence(ctx context.Context) {
	d, s := n.group.diverged.Load(), n.group.instance()
	if d == nil || s == nil {
		return
	}
	own := n.group.logs.Point(d.Index)
	if own.Term != d.Term { // another leader's entries have replaced the one that differed
		n.group.diverged.CompareAndSwap(d, nil)
		return
	}
	others, voter := s.voters()
	leader, _, _, led := n.group.Leader()
	if led && leader != n.ID() && !slices.Contains(others, leader) && n.group.outdatedBy(ctx, leader, d.Index) {
		n.group.stopAsCopy(leader)
		return
	}
	alike, different, voters := 0, 0, len(others)
	if voter {
		alike, voters = 1, voters+1
	}
	for r := range askAll(ctx, n.send, others, compareRequest{Index: d.Index, Point: own}) {
		switch same, known := own.Compare(r.answer.Point); {
		case !known:
		case same:
			alike++
		default:
			different++
		}
	}
	switch {
	case different > voters/2 && n.cfg.OnHeal != nil && n.identity.Get().Format >= healingLevel:
		// The node stays, so that the status and the metrics of the whole cluster show it.
		n.group.noteLastCopy(fmt.Sprintf("its log differs from that of most others, up to entry %d of term %d", d.Index, d.Term))
	case different > voters/2:
		n.stop(fmt.Errorf("%w: the log of this node differs from that of most others, up to entry %d of term %d: "+
			"some data directory is an old copy, or a disk has lost what it had. "+
			"It may hold acknowledged writes that the others lack. %s and --join, and run \"raftcask cluster remove %s\" to let it take its old place",
			ErrIdentity, d.Index, d.Term, triage.LastCopyAdvice, datadir.NameOf(n.ID())))
	case alike > voters/2:
		n.group.diverged.CompareAndSwap(d, nil) // this node agrees with the majority, so its log is right
	}
}

// outdatedBy reports whether this node has lost entries that another one has. That is certain if
// their logs differ at an entry, and this node was the only voter in the last configuration that
// both have. The next entries could not be committed without this node, so it must have had them.
// This happens when the directory of a cluster's first node is replaced by a copy from the time
// when that node was alone.
func (g *Group) outdatedBy(ctx context.Context, id string, index uint64) bool {
	compare := func(index uint64) (same, known bool) {
		own := g.logs.Point(index)
		a, err := ask(ctx, g.send, id, compareRequest{Index: index, Point: own})
		if err != nil {
			return false, false
		}
		return own.Compare(a.Point)
	}
	if index == 0 {
		return false
	}
	same, known := compare(index)
	for known && !same {
		members, before, err := g.logs.LastConfiguration(index - 1)
		if err != nil || before == 0 {
			return false
		}
		index = before
		if same, known = compare(index); known && same {
			others, self := votersOf(members.Servers, g.nodeID)
			return self && len(others) == 0
		}
	}
	return false
}

// stopAsCopy stops this node because another one has entries that were committed after this node's
// directory was copied.
func (g *Group) stopAsCopy(id string) {
	g.fatal(fmt.Errorf("%w: %s is an old copy: %s, of the same cluster, has committed entries that are not in it. "+
		"It may hold writes that were acknowledged since it was put back. %s and --join; if the other nodes have no leader, see \"raftcask recover --help\"",
		ErrIdentity, g.cfg.Dir, datadir.NameOf(id), triage.LastCopyAdvice))
}
