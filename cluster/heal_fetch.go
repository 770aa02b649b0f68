package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/cluster/internal/triage"
	"github.com/raftcask/raftcask/fsm"
)

// After a restore of volumes, a read replica or a standby may have the newest log. It cannot be
// elected, and raft sends entries only from a leader. So a quarantined voter fetches that log
// itself, and the next survey chooses the voter. heal_export.go has the other side.
//
// Why this is safe. The survey has found that the log contains all others. The voter stays in
// quarantine, so it acknowledges nothing. Wherever the copy stops, the voter's directory looks like
// another snapshot of its volume, and a readmission is safe for any snapshots.
//
// Letting the other node lead instead would need a configuration that no majority has agreed to.
// The copy uses optional fields of the survey's request. It cannot wait for a feature level,
// because a cluster without a leader cannot raise one.

// pieceTimeout limits the request for one piece.
const pieceTimeout = 30 * time.Second

// logSource is the node with the chosen log.
type logSource struct {
	id  string
	log *logReport
}

// copyLog carries out triage.Copy. After a failure, the next survey leads here again.
func (n *Node) copyLog(ctx context.Context, d decision) {
	g := n.group
	if last := n.step.Load(); last == nil || last.Action != triage.Ask {
		n.noteStep(d.Step)
	}
	err := g.supervisor.whilePaused(func() error {
		fetchErr := logFetch{g, d.source}.run(ctx)
		members, _, err := g.logs.LastConfiguration(math.MaxUint64)
		if err == nil {
			g.supervisor.lastServers.Store(&members.Servers)
		}
		return errors.Join(fetchErr, err)
	})
	g.feed.Notify()
	if err != nil {
		n.noteStep(triage.CopyFailed(d.source.id, err))
		return
	}
	n.log.Info("copied the newest data from a node without a vote", "from", datadir.NameOf(d.source.id), "log_ends_with", d.source.log.End.String())
}

// logFetch makes this node's log equal to that of the source. raft must not run meanwhile.
type logFetch struct {
	group  *Group
	source logSource
}

func (f logFetch) run(ctx context.Context) error {
	g, end := f.group, f.source.log.End
	if err := (replicas{g}).CheckTerm(end.Term); err != nil {
		return err
	}
	// No node starts with a log that is ahead of its term.
	if err := g.stable.SetTerm(max(end.Term, g.stable.Term())); err != nil {
		return err
	}
	for shared := g.lastApplied(); shared.Index < end.Index; {
		in := &pieceReader{ctx: ctx, send: g.sendWithin(pieceTimeout), source: f.source.id, next: pieceArgs{End: end, From: shared.Index + 1}}
		err := in.fetch()
		if err != nil {
			return err
		}
		if snapshot := in.piece.Snapshot; snapshot != nil {
			shared = datadir.Watermark{Term: snapshot.Term, Index: snapshot.Index}
			err = f.adopt(snapshot, in)
		} else {
			shared, err = f.appendAfter(shared, in)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// adopt replaces this node's data with a snapshot, unless its log has the snapshot's last entry.
func (f logFetch) adopt(meta *raft.SnapshotMeta, in io.Reader) error {
	g := f.group
	if g.logs.Holds(meta.Index, meta.Term) {
		return nil
	}
	if err := fsm.CheckConfiguration(raft.EncodeConfiguration(meta.Configuration)); err != nil {
		return err
	}
	snapshots := fsm.NewSnapshotStore(g.logs.LogStore)
	defer snapshots.Close()
	sink, err := snapshots.Create(raft.SnapshotVersionMax, meta.Index, meta.Term, meta.Configuration, meta.ConfigurationIndex, nil)
	if err != nil {
		return err
	}
	if _, err := io.Copy(sink, in); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	if err := sink.Close(); err != nil {
		return err
	}
	_, received, err := snapshots.Open(sink.ID())
	if err != nil {
		return err
	}
	machine := fsm.New(g.store, g.log)
	machine.OnFatal = g.fatal
	return machine.Restore(received)
}

// appendAfter stores the entries that follow one which both logs have, with the checks of a
// follower. It returns the last of them.
func (f logFetch) appendAfter(shared datadir.Watermark, in io.Reader) (datadir.Watermark, error) {
	g := f.group
	var entries []*raft.Log
	if err := json.NewDecoder(in).Decode(&entries); err != nil {
		return shared, err
	}
	if len(entries) == 0 {
		return shared, fmt.Errorf("it has sent nothing after %s", shared)
	}
	req := &raft.AppendEntriesRequest{Term: f.source.log.End.Term, PrevLogEntry: shared.Index, PrevLogTerm: shared.Term, Entries: entries}
	if err := fsm.CheckRequest(req); err != nil {
		return shared, err
	}
	if err := g.logs.CheckEntries(shared.Term, entries); err != nil {
		return shared, err
	}
	isNew := func(e *raft.Log) bool { return !g.logs.Holds(e.Index, e.Term) }
	if first := slices.IndexFunc(entries, isNew); first >= 0 {
		if err := g.logs.StoreLogs(entries[first:]); err != nil { // it drops the entries that conflict
			return shared, err
		}
	}
	if err := g.logs.Flush(); err != nil { // this node may have written some of them as a leader
		return shared, err
	}
	last := entries[len(entries)-1]
	return datadir.Watermark{Term: last.Term, Index: last.Index}, g.store.Commit(min(last.Index, f.source.log.Applied))
}

// pieceReader reads one export of another node.
type pieceReader struct {
	ctx    context.Context
	send   sender
	source string
	next   pieceArgs
	piece  logPiece // without the bytes that were read
}

func (r *pieceReader) Read(p []byte) (int, error) {
	for len(r.piece.Data) == 0 {
		if r.piece.Last {
			return 0, io.EOF
		}
		if err := r.fetch(); err != nil {
			return 0, err
		}
	}
	n := copy(p, r.piece.Data)
	r.piece.Data = r.piece.Data[n:]
	return n, nil
}

func (r *pieceReader) fetch() error {
	a, err := ask(r.ctx, r.send, r.source, logRequest{Piece: &r.next})
	if err != nil {
		return err
	}
	if a.Piece == nil {
		return errors.New("its answer has no part of the log")
	}
	r.piece = *a.Piece
	r.next.Offset += int64(len(r.piece.Data))
	return nil
}
