package cluster

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/cluster/internal/triage"
	"github.com/raftcask/raftcask/cluster/internal/votes"
	"github.com/raftcask/raftcask/internal/data/restored"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// A node that was set back (heal_watermarks.go) is quarantined: its raft stops, and it only answers
// requests. Usually the others have a healthy majority, and it comes back under a new id
// (heal.go). A directory that an operator has marked as restored begins in quarantine, so its safety
// depends on no watermark and no timing.
//
// If too few voters are left for that, the cluster waits. There is one way out without a person,
// datadir.Readmission, by which a cluster comes back from snapshots of all its volumes.
// The node asks every member that anybody remembers (heal_survey.go). If all of them answer, and
// the most advanced log of a voter contains all other logs, the node goes on under its old id, on
// two conditions. (If a node without a vote is ahead, a voter first copies its log: heal_fetch.go.)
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
// Before the cluster serves again, its log skips the indexes of the lost entries (heal_skip.go).

// quarantine knows whether this node may take part in its cluster, and saves that.
type quarantine struct {
	identity *datadir.IdentityStore
	stable   *votes.Store
	log      *slog.Logger
	wake     wait.Signal // wakes the membership loop, which stops raft

	cause atomic.Pointer[quarantineCause] // nil while the node takes part
}

// quarantineCause is why a node takes no part in its cluster.
type quarantineCause struct {
	fault        datadir.Fault // RolledBack or LastCopy
	detail       string
	since        time.Time
	knownMembers []string // see noteRollback
}

// load continues the quarantine that an earlier process has saved.
func (q *quarantine) load() {
	if evidence := q.identity.Get().RolledBack; evidence != "" {
		q.cause.Store(&quarantineCause{fault: datadir.RolledBack, detail: evidence, since: time.Now()})
	}
}

// why returns the cause of the quarantine, or nil if this node takes part.
func (q *quarantine) why() *quarantineCause { return q.cause.Load() }

// declared reports whether this node is quarantined because an operator has marked it as restored.
func (q *quarantine) declared() bool {
	side := q.cause.Load()
	return side != nil && restored.IsDeclared(side.detail)
}

// takesPart returns an error if this node is quarantined.
func (q *quarantine) takesPart() error {
	if side := q.cause.Load(); side != nil {
		return errors.New(faultText(side.fault, side.detail))
	}
	return nil
}

// noteRollback quarantines this node, unless it was readmitted for the given term. The membership
// loop stops raft. Until then the transport refuses all requests and counts no votes.
//
// The known members are saved with the verdict, because the directory may not know them as members.
func (q *quarantine) noteRollback(term uint64, evidence string, knownMembers []string) {
	if side := q.cause.Load(); side != nil { // first: a readmission is saved before this is cleared
		if q.declared() && side.knownMembers == nil {
			q.cause.CompareAndSwap(side, &quarantineCause{side.fault, side.detail, side.since, knownMembers})
		}
		return
	}
	if readmission := q.identity.Get().Readmission; readmission != nil && term < readmission.Term {
		return
	}
	first := q.cause.CompareAndSwap(nil, &quarantineCause{datadir.RolledBack, evidence, time.Now(), knownMembers})
	if !first {
		return
	}
	q.log.Error("the data directory was rolled back to an earlier state; this node is in quarantine until it has the current data", "evidence", evidence)
	if err := q.identity.Update(func(id *datadir.Identity) error { id.RolledBack, id.KnownMembers = evidence, knownMembers; return nil }); err != nil {
		q.log.Warn("cannot save that the data directory was rolled back", "error", err)
	}
	q.wake.Notify()
}

// noteLastCopy quarantines this node for as long as it runs.
func (q *quarantine) noteLastCopy(evidence string) {
	q.cause.Store(&quarantineCause{fault: datadir.LastCopy, detail: evidence, since: time.Now()})
	q.log.Error("ACKNOWLEDGED WRITES MAY BE LOST: this node has committed entries that the cluster lacks, because other data directories were rolled back; "+
		"it keeps them, and stays in quarantine", "evidence", evidence, "advice", triage.LastCopyAdvice)
	if err := q.identity.Update(func(id *datadir.Identity) error { id.LastCopy = true; return nil }); err != nil {
		q.log.Warn("cannot save that the data directory must be kept", "error", err)
	}
	q.wake.Notify()
}

// saveReadmission moves this node to the term of a readmission, and saves the readmission. raft
// must not run meanwhile. The quarantine lasts until lift.
func (q *quarantine) saveReadmission(readmission *datadir.Readmission) error {
	if err := q.stable.SetTerm(max(readmission.Term, q.stable.Term())); err != nil {
		return err
	}
	return q.identity.Update(func(id *datadir.Identity) error { id.RolledBack, id.Readmission = "", readmission; return nil })
}

// lift ends the quarantine.
func (q *quarantine) lift() { q.cause.Store(nil) }

// mayElect reports whether this node's past lets it help to elect a candidate with this last entry.
func (q *quarantine) mayElect(last datadir.Watermark) bool {
	if q.takesPart() != nil {
		return false
	}
	readmission := q.identity.Get().Readmission
	return readmission == nil || last.Compare(readmission.Floor) >= 0
}

// onProbation reports whether this node has a readmission, and no leader has brought it up to date
// since. The argument is the node's last applied entry.
func (q *quarantine) onProbation(applied datadir.Watermark) bool {
	readmission := q.identity.Get().Readmission
	return readmission != nil && applied.Term < readmission.Term
}

// resume lets this node vote again.
func (n *Node) resume(d decision) {
	g, readmission := n.group, d.readmission
	skipDue := readmission.Term
	if d.cannotSkip != "" {
		skipDue = 0
	}
	err := g.supervisor.resume(func() error {
		if err := g.saveSkipDue(skipDue); err != nil {
			return err
		}
		return g.quarantine.saveReadmission(&readmission)
	})
	if err != nil {
		n.noteStep(triage.Step{Reason: "its own disk: " + err.Error()})
		return
	}
	g.quarantine.lift()
	n.step.Store(nil)
	n.log.Warn("too few voters have a sound data directory, but all members answer: the cluster goes on with the log that contains all others; "+
		"writes that only the lost states of the directories had are gone", "log_ends_with", readmission.Floor.String())
	if skipDue == 0 {
		n.log.Warn("revisions, fencing tokens and cursors from after the snapshots will be issued again, because a member runs release 0.11 or earlier",
			"member", datadir.NameOf(d.cannotSkip))
	}
}

// reviewReadmission asks again while no leader was elected since the readmission. The node with the
// most advanced log may be gone, or may have been set back again.
func (n *Node) reviewReadmission(ctx context.Context) {
	if _, _, _, led := n.group.Leader(); led || !n.group.quarantine.onProbation(n.group.lastApplied()) {
		return
	}
	old, d := n.identity.Get().Readmission, n.survey(ctx, triage.Case{Node: triage.Member{ID: n.ID(), Fault: datadir.RolledBack}})
	if d.Action != triage.Resume {
		n.noteStep(d.Step)
		return
	}
	n.step.Store(nil)
	if d.readmission.Floor.Compare(old.Floor) < 0 {
		lower := &datadir.Readmission{Floor: d.readmission.Floor, Term: old.Term}
		_ = n.identity.Update(func(id *datadir.Identity) error { id.Readmission = lower; return nil }) // the next round tries again
	}
}

// outdated answers the leader, which has found that this node's directory is from an earlier life
// of the node: from before it joined, or from before it was healed.
func (n *Node) outdated(from string, req outdatedRequest, a *answerHead) error {
	id := n.identity.Get()
	if req.ClusterID == "" || cmp.Or(id.ClusterID, req.ClusterID) != req.ClusterID {
		a.refuse("it belongs to cluster %q", id.ClusterID)
		return nil
	}
	n.group.quarantine.noteRollback(^uint64(0), req.Reason, []string{from})
	// With the cluster id, the node would take part. So one write saves both.
	return n.identity.Update(func(id *datadir.Identity) error {
		if id.ClusterID == "" {
			id.ClusterID, id.Prepared, id.RolledBack = req.ClusterID, nil, req.Reason
		}
		return nil
	})
}
