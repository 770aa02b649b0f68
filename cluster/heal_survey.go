package cluster

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/cluster/internal/gossip"
	"github.com/raftcask/raftcask/cluster/internal/triage"
	"github.com/raftcask/raftcask/fsm"
	"github.com/raftcask/raftcask/internal/data/restored"
)

// Without a leader, a node with a fault collects the facts for package triage itself. No single
// directory says who the members are, because each one may be old.
//
// Only the operator can say that an address in --join is no member (mark-restored --members). The
// snapshot of a cluster that has shrunk to one node looks the same if the cluster has later grown
// again at the same addresses. A node that skipped those addresses would then lead beside the real
// cluster.

// logReport is the answer to opLog.
type logReport struct {
	End datadir.Watermark `json:"end"`
	// Term is the highest term that the node has reached, or remembers of others.
	Term   uint64   `json:"term"`
	Voters []string `json:"voters"`
	// Earlier has the voters of the last committed configuration, if there is a later one.
	Earlier    []string `json:"earlier,omitempty"`
	Readmitted bool     `json:"pardoned,omitempty"` // see quarantine.onProbation

	Members      []string  `json:"members,omitempty"`   // of the latest configuration
	KnownMembers []string  `json:"witnesses,omitempty"` // see quarantine.noteRollback
	Applied      uint64    `json:"applied,omitempty"`
	Point        fsm.Point `json:"point,omitzero"` // of the entry Applied
	Manual       bool      `json:"manual,omitempty"`

	CanSkip bool `json:"can_skip,omitempty"` // false from release 0.11 or earlier (heal_skip.go)
}

func (r *logReport) hasVoter(id string) bool {
	return slices.Contains(r.Voters, id) || slices.Contains(r.Earlier, id)
}

// reportLog returns nil if the log cannot be read.
func (g *Group) reportLog() *logReport {
	applied, servers := g.lastApplied(), g.servers()
	r := &logReport{End: applied, Term: g.stable.Term(), Readmitted: g.quarantine.onProbation(applied), Applied: applied.Index, Point: g.logs.Point(applied.Index), Manual: g.cfg.OnHeal == nil}
	r.CanSkip = true
	r.Voters, _ = votersOf(servers, "")
	for _, server := range servers {
		r.Members = append(r.Members, string(server.ID))
	}
	if side := g.quarantine.why(); side != nil {
		r.KnownMembers = slices.Concat(side.knownMembers, g.identity.Get().KnownMembers) // they may not be saved yet
	} else if r.Readmitted {
		r.KnownMembers = g.identity.Get().KnownMembers
	}
	for index := g.store.LastIndex(); index > applied.Index; index-- {
		var entry raft.Log
		if g.logs.GetLog(index, &entry) != nil {
			return nil
		}
		r.End = r.End.Max(datadir.Watermark{Term: entry.Term, Index: index})
		if entry.Type == raft.LogConfiguration {
			committed, _, err := g.logs.LastConfiguration(applied.Index)
			if err != nil {
				return nil
			}
			r.Earlier, _ = votersOf(committed.Servers, "")
		}
	}
	if watermarks := g.watermarks.tell(); watermarks != nil {
		for _, mark := range watermarks.Of {
			r.Term = max(r.Term, mark.Term)
		}
	}
	return r
}

// survey asks all nodes that this one knows about their logs, and decides.
func (n *Node) survey(ctx context.Context, c triage.Case) (d decision) {
	declared := n.group != nil && n.group.quarantine.declared()
	if declared { // first, so that others has the nodes at all seeds that answer
		n.addUnknownMembers(ctx, &c)
	}
	answers, ids := map[string]*logAnswer{}, n.others()
	if n.group != nil {
		ids = append(ids, n.ID())
	} else {
		answers[n.ID()] = &logAnswer{Disk: &DiskState{Fault: c.Node.Fault}}
	}
	for r := range askAll(ctx, n.send, ids, logRequest{}) {
		if r.err == nil && r.answer.ClusterID == n.ClusterID() {
			answers[r.id] = &r.answer
		}
	}
	chosen, best, remembered := "", &logReport{}, slices.Sorted(maps.Keys(answers))
	for _, id := range slices.Clone(remembered) {
		a := answers[id]
		if a.Log == nil {
			continue
		}
		d.readmission.Term = max(d.readmission.Term, a.Log.Term+1)
		if !a.Log.CanSkip {
			d.cannotSkip = id
		}
		remembered = slices.Concat(remembered, a.Log.Voters, a.Log.Earlier, a.Log.Members, a.Log.KnownMembers)
		outvoted := a.Disk != nil && a.Disk.Fault == datadir.LastCopy // it will never be a candidate
		order := a.Log.End.Compare(best.End)
		sparesCopy := order == 0 && a.Log.hasVoter(id) && !best.hasVoter(chosen)
		if !outvoted && (order > 0 || sparesCopy) {
			chosen, best = id, a.Log
		}
	}
	if !best.hasVoter(chosen) {
		c.Source, d.source = chosen, logSource{chosen, best}
	}
	if chosen == "" {
		remembered = append(remembered, ids...)
	}
	if own := answers[n.ID()]; !declared && chosen != "" && own != nil && own.Log != nil {
		n.showHistory(ctx, chosen, min(own.Log.Applied, best.Applied))
	}
	if declared {
		remembered = append(remembered, n.runningMembers()...)
	}
	remembered = slices.Compact(slices.Sorted(slices.Values(remembered)))
	if own := answers[n.ID()]; own != nil && own.Log != nil && n.identity.Get().RolledBack != "" { // whoever has named them may not answer next time
		_ = n.identity.Update(func(id *datadir.Identity) error { id.KnownMembers = remembered; return nil }) // the next round tries again
	}
	for _, id := range remembered {
		a, answered := answers[id]
		replaces := func(other string) bool { return answers[other] != nil && datadir.NameOf(other) == datadir.NameOf(id) }
		if !answered && !slices.Contains(best.Members, id) && slices.ContainsFunc(best.Members, replaces) {
			continue // it has healed, and answers under its new id
		}
		var disk *DiskState
		if answered {
			disk = a.Disk
		}
		m := describe(n.addrs, id, answered, disk)
		m.Replaced = m.Replaced || (!answered && datadir.NameOf(id) == datadir.NameOf(n.ID()))
		m.Voter = slices.Contains(best.Voters, id)
		if answered && a.Log != nil {
			m.Manual, m.Votes = a.Log.Manual, !a.Log.Readmitted && (m.Fault == "" || m.Fault == datadir.Damaged)
			m.Writes = n.compareLogs(ctx, chosen, best, a.Log)
			m.Alone = slices.Equal(a.Log.Voters, []string{id}) && a.Log.End != best.End
			if a.Log.Readmitted && m.Fault != datadir.LastCopy {
				m.Fault = datadir.RolledBack
			}
		}
		c.Members = append(c.Members, m)
		if id == n.ID() {
			c.Node.Voter, c.Node.Alone = m.Voter, m.Alone
		}
	}
	d.Step, d.readmission.Floor = triage.Decide(c), best.End
	return d
}

// listenTime is enough for a leader, which asks each member once a second.
const listenTime = 2 * time.Second

// addUnknownMembers says where a directory that was marked as restored looks for members that have
// joined after its snapshot.
func (n *Node) addUnknownMembers(ctx context.Context, c *triage.Case) {
	c.Named = restored.Members(n.identity.Get().RolledBack)
	tried := n.gossip.Tried()
	if c.Named == nil {
		listed, _ := n.gossip.SilentInLists(ctx, n.cfg.Join) // Silent has the names that cannot be resolved
		c.SilentSeeds = append(n.gossip.Silent(n.cfg.Join), listed...)
	}
	mayBeSought := len(n.others()) == 0 && time.Since(n.opened) < listenTime
	c.Listens = mayBeSought || !tried
}

// runningMembers returns the nodes of this cluster that gossip shows. They may have joined after all
// snapshots that answer, and still load their keys.
func (n *Node) runningMembers() (ids []string) {
	for _, m := range n.addrs.Alive() {
		if m.ClusterID == n.ClusterID() && !m.Removed {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// showHistory lets another node compare its log with this one's. If it has another history than
// most voters, it becomes a last copy, and is not chosen again.
func (n *Node) showHistory(ctx context.Context, id string, index uint64) {
	_, _ = ask(ctx, n.send, id, compareRequest{Index: index, Point: n.group.logs.Point(index)}) // the next survey tries again
}

// compareLogs says whether the log of the chosen node contains another one.
func (n *Node) compareLogs(ctx context.Context, chosen string, best, other *logReport) triage.Comparison {
	switch {
	case other.End.Compare(best.End) > 0:
		return triage.More
	case other == best || other.Applied == 0:
		return triage.Contained
	}
	a, err := ask(ctx, n.send, chosen, compareRequest{Index: other.Applied})
	if err != nil {
		return triage.Unknown
	}
	return contains(a.Point, other.Applied, other.Point)
}

// describe returns what a member has said about its directory, if it has answered.
func describe(addrs *gossip.Book, id string, answered bool, disk *DiskState) triage.Member {
	m := triage.Member{ID: id, Answers: answered}
	switch {
	case !answered:
		m.Replaced = slices.ContainsFunc(addrs.Alive(), func(node gossip.Member) bool {
			return node.ID != id && datadir.NameOf(node.ID) == datadir.NameOf(id)
		})
	case !disk.Troubled():
	case disk.Stage == StageCopying:
		m.Healing = true
	default:
		m.Fault, m.Stuck = disk.Fault, disk.Stage == StageManual
	}
	return m
}
