package cluster

import (
	"context"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cluster/propose"
	"github.com/raftcask/raftcask/internal/data/feed"
	"github.com/raftcask/raftcask/internal/data/note"
)

// Feed returns the feed of the group's applied entries.
func (g *Group) Feed() *feed.Feed { return g.feed }

// feedLog is the group's log as its feed sees it.
type feedLog struct{ *Group }

func (l feedLog) Applied() uint64 { return l.AppliedIndex() }

func (l feedLog) Oldest() uint64 {
	if first := l.store.FirstIndex(); first > 0 {
		return min(first-1, l.AppliedIndex())
	}
	return l.AppliedIndex()
}

func (l feedLog) Entry(index uint64) (*feed.Entry, error) {
	if index <= l.Oldest() { // raft's cache may have it, but the history should not depend on luck
		return nil, engine.ErrNoEntry
	}
	stored, err := l.logs.AppliedEntry(index)
	if err != nil {
		if errors.Is(err, engine.ErrCorrupt) {
			l.damage.note(err)
		}
		return nil, err
	}
	e := &feed.Entry{Index: index, Term: stored.Term}
	leaderTime, valid, err := stored.Changes(func(c engine.Change) {
		change := feed.Change{Op: feed.Set, Kind: c.Kind, Key: c.Key, Value: c.Value, ExpireAt: c.ExpireAt}
		switch {
		case c.Cleared:
			e.Flush = true
			return
		case c.Expired:
			change.Op = feed.Expire
		case c.Deleted:
			change.Op = feed.Delete
		}
		e.Add(change)
	})
	if valid {
		e.Time, e.Data, e.Ext = leaderTime, stored.Data, stored.Ext
	}
	if note.IsSweep(e.Ext) {
		e.DropStale()
	}
	return e, err
}

// awaitApplied returns nil when the engine shows an entry, which must be committed.
func (g *Group) awaitApplied(ctx context.Context, index uint64) error {
	return g.feed.Await(ctx, index)
}

// awaitCommitted returns nil when the engine shows all that raft had committed before the call. A
// follower can apply an entry before its leader does. Whoever has seen the entry there must find it
// in every later read.
func (s *raftInstance) awaitCommitted(ctx context.Context) error {
	g, index := s.group, s.raft.CommitIndex()
	// raft passes barriers and no-ops to no state machine, so the engine does not reach them.
	for ; index > g.AppliedIndex(); index-- {
		e, err := g.logs.AppliedEntry(index)
		if kind := raft.LogType(e.Kind); err != nil || kind == raft.LogCommand || kind == raft.LogConfiguration {
			break
		}
	}
	if index <= g.AppliedIndex() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, g.cfg.Timing.Write)
	defer cancel()
	if err := g.awaitApplied(ctx, index); err != nil {
		return fmt.Errorf("%w: %s before entry %d was applied", ErrNotConfirmed, propose.CauseText(err), index)
	}
	return nil
}

// tellCommits makes this leader tell a follower of each commit at once, for a while.
func (g *Group) tellCommits(follower string) {
	if s := g.instance(); s != nil && follower != g.nodeID {
		s.transport.TellCommits(raft.ServerID(follower))
	}
}

// tellCommitsToAll is tellCommits for every other member.
func (g *Group) tellCommitsToAll() {
	if s := g.instance(); s != nil {
		for _, server := range s.servers() {
			g.tellCommits(string(server.ID))
		}
	}
}
