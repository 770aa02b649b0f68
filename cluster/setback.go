package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/cluster/datadir"
)

// A node that was set back (marks.go) is sidelined: its raft stops, and it only answers questions.
// Usually the others have a healthy majority, and it comes back under a new id (heal.go).
//
// If too few voters are left for that, the cluster waits. There is one way out, the pardon, by
// which a cluster comes back from snapshots of all its volumes. The node asks all voters where
// their logs end and which term they have reached. If every one of them answers, it goes on under
// its old id, on two conditions:
//
//   - Forgotten entries. It helps to elect no candidate whose log ends before the most advanced
//     one. If any voter still has an entry that this node had helped to commit, then by Raft's
//     argument each log that is at least as advanced has it too. If no voter has it, no waiting
//     would bring it back.
//   - Forgotten terms and votes. It moves to a term above all of theirs. A candidate stores its
//     term before it asks for votes, so every forgotten vote, and every leader that this node has
//     forgotten to have deposed, is of a lower term. A candidate that was set back too has
//     forgotten the votes that it got.
//
// The voters are those in the most advanced log. If its last configuration is not known to be
// committed, those of the one before it must answer too.

// sideline is why a node takes no part in its cluster.
type sideline struct {
	fault  datadir.Fault // SetBack or LastCopy
	detail string
	since  time.Time
}

// takesPart returns an error if this node is sidelined.
func (g *Group) takesPart() error {
	if side := g.sidelined.Load(); side != nil {
		return errors.New(faultText(side.fault, side.detail))
	}
	return nil
}

// noteSetBack sidelines this node, unless it was pardoned for the given term. The membership loop
// stops raft. Until then the transport refuses all requests and counts no votes.
func (g *Group) noteSetBack(term uint64, evidence string) {
	if g.sidelined.Load() != nil { // first: a pardon is saved before this is cleared
		return
	}
	if pardon := g.identity.Get().Pardon; pardon != nil && term < pardon.Term {
		return
	}
	if !g.sidelined.CompareAndSwap(nil, &sideline{datadir.SetBack, evidence, time.Now()}) {
		return
	}
	g.log.Error("the data directory was set back to an earlier state; this node takes no part in the cluster until it has the present data", "evidence", evidence)
	if err := g.identity.Update(func(id *datadir.Identity) error { id.SetBack = evidence; return nil }); err != nil {
		g.log.Warn("cannot save that the data directory was set back", "error", err)
	}
	g.elected.Notify()
}

// noteLastCopy sidelines this node for as long as it runs.
func (g *Group) noteLastCopy(evidence string) {
	g.sidelined.Store(&sideline{datadir.LastCopy, evidence, time.Now()})
	g.log.Error("ACKNOWLEDGED WRITES MAY BE LOST: this node has committed entries that the cluster lacks, because other data directories were set back; "+
		"it keeps them, and takes no part in the cluster", "evidence", evidence, "advice", lastCopyAdvice)
	if err := g.identity.Update(func(id *datadir.Identity) error { id.LastCopy = true; return nil }); err != nil {
		g.log.Warn("cannot save that the data directory must be kept", "error", err)
	}
	g.elected.Notify()
}

const lastCopyAdvice = `Keep this directory: stop the node, and "raftcask cask dump" shows its data. Then start the node with another, empty directory`

// mayElect reports whether this node's past lets it help to elect a candidate with this last entry.
func (g *Group) mayElect(last datadir.Mark) bool {
	if g.takesPart() != nil {
		return false
	}
	pardon := g.identity.Get().Pardon
	return pardon == nil || last.Compare(pardon.Floor) >= 0
}

// pause stops raft until resume.
func (g *Group) pause() {
	g.lifecycle.Lock()
	defer g.lifecycle.Unlock()
	g.pauseLocked()
}

func (g *Group) pauseLocked() {
	if s := g.current.Load(); s != nil && !g.closed {
		g.lastServers.Store(new(s.servers()))
		g.current.Store(nil)
		s.stop()
	}
}

// resume saves a pardon, and starts raft in its term.
func (g *Group) resume(pardon *datadir.Pardon) error {
	g.lifecycle.Lock()
	defer g.lifecycle.Unlock()
	if g.closed || g.retired {
		return ErrClosed
	}
	g.pauseLocked()
	if err := g.stable.SetTerm(max(pardon.Term, g.stable.Term())); err != nil {
		return err
	}
	if err := g.identity.Update(func(id *datadir.Identity) error { id.SetBack, id.Pardon = "", pardon; return nil }); err != nil {
		return err
	}
	s, err := g.newInstance()
	if err != nil {
		g.fatal(fmt.Errorf("restart raft: %w", err)) // the group cannot work without raft
		return err
	}
	g.current.Store(s)
	g.sidelined.Store(nil)
	return nil
}

// servers returns the latest configuration, also while raft is paused.
func (g *Group) servers() []raft.Server {
	if s := g.instance(); s != nil {
		return s.servers()
	}
	if last := g.lastServers.Load(); last != nil {
		return *last
	}
	return nil
}

// logReport is the answer to opLog.
type logReport struct {
	End datadir.Mark `json:"end"`
	// Term is the highest term that the node has reached, or remembers of others.
	Term   uint64   `json:"term"`
	Voters []string `json:"voters"`
	// Earlier has the voters of the last committed configuration, if there is a later one.
	Earlier []string `json:"earlier,omitempty"`
	// Pardoned: the node was set back, and no leader has brought it up to date since.
	Pardoned bool `json:"pardoned,omitempty"`
}

func (g *Group) reportLog() (*logReport, error) {
	applied := g.mark()
	r := &logReport{End: applied, Term: g.stable.Term()}
	r.Voters, _ = votersOf(g.servers(), "")
	pardon := g.identity.Get().Pardon
	r.Pardoned = pardon != nil && applied.Term < pardon.Term
	changing := false
	for index := g.store.LastIndex(); index > applied.Index; index-- {
		var entry raft.Log
		if err := g.logs.GetLog(index, &entry); err != nil {
			return nil, fmt.Errorf("read entry %d: %w", index, err)
		}
		r.End = r.End.Max(datadir.Mark{Term: entry.Term, Index: index})
		changing = changing || entry.Type == raft.LogConfiguration
	}
	if changing {
		committed, _, err := g.logs.LastConfiguration(applied.Index)
		if err != nil {
			return nil, err
		}
		r.Earlier, _ = votersOf(committed.Servers, "")
	}
	if marks := g.witness.tell(); marks != nil {
		for _, mark := range marks.Of {
			r.Term = max(r.Term, mark.Term)
		}
	}
	return r, nil
}

// survey is what all voters have said about their logs.
type survey struct {
	pardon datadir.Pardon
	voters []string
	silent []string // names of the voters that have not answered
	sound  int      // voters whose disks are in order
}

// survey asks all nodes that this one knows.
func (n *Node) survey(ctx context.Context) *survey {
	answers, best, out := map[string]controlAnswer{}, &logReport{}, &survey{}
	for a := range askAll(ctx, n.ask, append(n.others(), n.ID()), controlRequest{Op: opLog}) {
		if a.err != nil || a.Log == nil || a.ClusterID != n.ClusterID() {
			continue
		}
		answers[a.id], out.pardon.Term = a.controlAnswer, max(out.pardon.Term, a.Log.Term+1)
		outvoted := a.Disk != nil && a.Disk.Fault == datadir.LastCopy // it will never be a candidate
		if slices.Contains(slices.Concat(a.Log.Voters, a.Log.Earlier), a.id) && !outvoted && a.Log.End.Compare(best.End) >= 0 {
			best = a.Log
		}
	}
	out.pardon.Floor, out.voters = best.End, best.Voters
	for _, id := range slices.Compact(slices.Sorted(slices.Values(slices.Concat(best.Voters, best.Earlier)))) {
		a, answered := answers[id]
		switch {
		case !answered:
			out.silent = append(out.silent, datadir.NameOf(id))
		case a.Impaired == "" && !a.Log.Pardoned && slices.Contains(best.Voters, id):
			out.sound++
		}
		// A voter that has missed its own promotion does not list itself.
		if answered && (a.Disk == nil || a.Disk.Fault != datadir.LastCopy) {
			out.pardon.Floor = out.pardon.Floor.Max(a.Log.End)
		}
	}
	return out
}

// seekPardon lets this node go on if the others cannot without it, and all voters answer. If not,
// it returns what the cluster waits for, or "" if the others are enough.
func (n *Node) seekPardon(ctx context.Context) (waits string) {
	s := n.survey(ctx)
	switch {
	case !slices.Contains(s.voters, n.ID()) || s.sound >= quorumOf(len(s.voters)):
		return ""
	case len(s.silent) > 0:
		return strings.Join(s.silent, " and ") + ", which may have newer data than the nodes that answer"
	}
	if err := n.group.resume(&s.pardon); err != nil {
		return "its own disk: " + err.Error()
	}
	n.log.Warn("too few voters have a sound data directory, but all of them answer: the cluster goes on with the most advanced log among them; "+
		"writes that only the lost states of the directories had are gone", "log_ends_with", s.pardon.Floor.String())
	return ""
}

// lowerFloor asks again while no leader was elected since the pardon. The most advanced log may be
// that of a node which the others have outvoted since, and which will never lead.
func (n *Node) lowerFloor(ctx context.Context) {
	old := n.identity.Get().Pardon
	if old == nil || n.group.mark().Term >= old.Term {
		return
	}
	s := n.survey(ctx)
	if len(s.silent) > 0 || !slices.Contains(s.voters, n.ID()) || s.pardon.Floor.Compare(old.Floor) >= 0 {
		return
	}
	lower := &datadir.Pardon{Floor: s.pardon.Floor, Term: old.Term}
	_ = n.identity.Update(func(id *datadir.Identity) error { id.Pardon = lower; return nil }) // the next round tries again
}

// outdated answers the leader, which has found that this node's directory is from an earlier life
// of the node: from before it joined, or from before it was healed.
func (n *Node) outdated(req *controlRequest, a *controlAnswer) error {
	id := n.identity.Get()
	if req.ClusterID == "" || cmp.Or(id.ClusterID, req.ClusterID) != req.ClusterID {
		a.refuse("it belongs to cluster %q", id.ClusterID)
		return nil
	}
	n.group.noteSetBack(^uint64(0), req.Reason)
	// With the cluster id, the node would take part. So one write saves both.
	return n.identity.Update(func(id *datadir.Identity) error {
		if id.ClusterID == "" {
			id.ClusterID, id.Prepared, id.SetBack = req.ClusterID, nil, req.Reason
		}
		return nil
	})
}
