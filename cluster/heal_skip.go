package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/cluster/internal/skip"
	"github.com/raftcask/raftcask/fsm"
)

// After a readmission (heal_quarantine.go), the log may lack entries whose indexes clients have
// seen as revisions, tokens and cursors. So it skips those indexes before any leader serves.
// models/skipping.pml checks these steps:
//
//  1. A readmitted node saves that a skip is due, and tells each candidate that it votes for. Every
//     majority has such a node.
//  2. A new leader commits a skip entry, unless its log has skipped since those readmissions.
//  3. A node that learns of this commit restarts raft, and finishes the skip meanwhile (package
//     skip). It learns that from the leader, or from a node that has skipped already.
//  4. A new leader is elected, and serves. The readmitted nodes then forget that a skip was due.
//
// Release 0.11 would go on with the old indexes, beside the nodes that skip. So no skip is due if a
// member runs such a release. This cannot depend on a feature level: a cluster without a leader
// cannot raise one, and the snapshots may be from before an upgrade.
//
// raft's Restore would need room for a second copy on each disk, and a leader that crashed
// meanwhile would have applied entries that its successor lacks.
//
// The new index must follow the clock, so nobody can choose it before the election. A node that
// lacks the skip entry when the others have finished needs a snapshot.

// skipNote is the key of skips.due in raft.db.
const skipNote = "Skip"

var errSkips = errors.New("the log skips the indexes that may have been used before the restore")

// skips is a node's part in a skip.
type skips struct {
	due       atomic.Uint64            // the term of a readmission since which no leader has served, or 0
	committed atomic.Pointer[raft.Log] // a committed skip entry that may not be finished yet
}

// loadSkipDue reads what saveSkipDue has saved for the present readmission.
func (g *Group) loadSkipDue() error {
	readmission := g.identity.Get().Readmission
	if readmission == nil {
		return nil
	}
	note, err := g.stable.NoteOnce(skipNote, "0")
	if note == strconv.FormatUint(readmission.Term, 10) {
		g.skips.due.Store(readmission.Term)
	}
	return err
}

func (g *Group) saveSkipDue(term uint64) error {
	err := g.stable.Note(skipNote, strconv.FormatUint(term, 10))
	if err == nil {
		g.skips.due.Store(term)
	}
	return err
}

// skipIfDue takes step 2. It returns nil only if this leader may serve without a skip.
func (s *raftInstance) skipIfDue(ctx context.Context, term uint64) error {
	g := s.group
	if s.halted.Load() {
		return errSkips
	}
	if due := max(g.skips.due.Load(), s.tally.skipDue.Load()); due == 0 || skip.LastTerm(g.store) >= due {
		return nil
	}
	plan, err := skip.NewPlan(g.store, g.store.LastIndex()+1, time.Unix(0, g.clock.Read().Wall))
	if err != nil {
		s.setStuck(err) // another node may be able to read the data
		return err
	}
	entry, err := plan.Entry(term, g.store.Now())
	if err != nil {
		return err
	}
	g.tellCommitsToAll()
	return errors.Join(errSkips, errorOf(ctx, s.raft.ApplyLog(entry, 0)))
}

// haltingFSM applies the entries before a skip entry, and then has raft restarted. If it applied
// the skip entry, a snapshot could carry that entry to a node that would never skip.
type haltingFSM struct {
	*fsm.FSM
	instance *raftInstance
}

func (f *haltingFSM) Apply(log *raft.Log) any { return f.ApplyBatch([]*raft.Log{log})[0] }

func (f *haltingFSM) ApplyBatch(logs []*raft.Log) (responses []any) {
	if s := f.instance; !s.halted.Load() {
		i := slices.IndexFunc(logs, func(log *raft.Log) bool { return skip.Target(log) != 0 })
		if i < 0 {
			return f.FSM.ApplyBatch(logs)
		}
		if i > 0 {
			responses = f.FSM.ApplyBatch(logs[:i])
		}
		s.halted.Store(true)
		f.OnCommit(logs[i : i+1]) // a leader tells its followers
		s.group.skips.committed.Store(logs[i])
		s.setStuck(errSkips)
	}
	for len(responses) < len(logs) {
		responses = append(responses, errSkips)
	}
	return responses
}

// finishSkip carries out a skip entry that is known to be committed. raft must not run.
func (g *Group) finishSkip() error {
	entry := g.skips.committed.Load()
	if last := new(raft.Log); g.logs.GetLog(g.AppliedIndex(), last) == nil && skip.Target(last) != 0 {
		entry = last // a crash has interrupted the skip
	}
	if entry == nil || g.AppliedIndex() > entry.Index { // a snapshot has come first
		return nil
	}
	err := g.logs.Flush()
	if err == nil {
		err = g.stable.SetTerm(max(g.stable.Term(), skip.TermAfter(entry)))
	}
	if err == nil {
		err = skip.Finish(g.store, g.logs.LogStore, entry)
	}
	if err != nil {
		return fmt.Errorf("skip the indexes from before the restore: %w", err)
	}
	g.feed.Notify()
	g.log.Info("skipped ahead after a restore: revisions, fencing tokens and cursors go on above all earlier ones, and watchers must list their keys again",
		"from", entry.Index, "to", skip.Target(entry))
	return nil
}

// reconcileSkip takes step 4, and step 3 if the leader was gone too soon.
func (n *Node) reconcileSkip(ctx context.Context) {
	g := n.group
	ctx, cancel := context.WithTimeout(ctx, controlTimeout)
	defer cancel()
	if _, _, _, led := g.Leader(); led && g.skips.due.Load() != 0 && n.CatchUp(ctx) == nil {
		_ = g.saveSkipDue(0) // the next round tries again
	}
	s, ahead := g.instance(), g.watermarks.beyond(g.store.LastIndex())
	if s == nil || len(ahead) == 0 {
		return
	}
	entry, err := skip.Find(g.store, g.logs.LogStore)
	if err != nil || entry == nil {
		return
	}
	own := skip.PointOf(g.logs.LogStore, entry)
	for r := range askAll(ctx, n.send, ahead, compareRequest{Index: entry.Index}) {
		same, known := own.Compare(r.answer.Point)
		if r.err == nil && r.answer.ClusterID == n.ClusterID() && known && same && own.Term == entry.Term && r.answer.Point.Committed {
			g.skips.committed.Store(entry)
			s.setStuck(errSkips)
		}
	}
}
