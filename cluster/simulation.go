//go:build simulation

package cluster

// The methods in this file let tests/sim look into a node, and provoke states that no operator can.

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// Voters returns the ids of the voters in this node's latest configuration.
func (g *Group) Voters() []string {
	s := g.instance()
	if s == nil {
		return nil
	}
	voters, _ := votersOf(s.servers(), "")
	return voters
}

// Durable returns the last applied entry, and the voters of which a majority must have it on disk.
// It returns no voters while they change, because others may have committed the entry.
func (g *Group) Durable() (index, term uint64, voters []string) {
	index, term = g.store.Applied()
	// After a skip, the index names a snapshot that each replica makes by itself, from a skip entry
	// that a majority has. No majority needs that snapshot until an entry follows it.
	if skipped := index >= keyspace.SkippedIndexes && g.store.LastIndex() == 0; skipped {
		return index, term, nil
	}
	var entry raft.Log
	for i := index; i <= g.store.LastIndex(); i++ {
		if g.logs.GetLog(i, &entry) == nil && entry.Type == raft.LogConfiguration {
			return index, term, nil
		}
	}
	return index, term, g.Voters()
}

// CheckLog looks for a gap in the log from an entry on, or between the snapshot and the log. The
// clients might not notice a missing entry, because later writes may replace all that it changed.
// CheckLog also looks for entries of a term that the node has not reached: the node could lead in
// that term, beside another one.
func (g *Group) CheckLog(from uint64) (last uint64, err error) {
	first, last := g.store.FirstIndex(), g.store.LastIndex()
	if index, term := g.store.Applied(); term > g.stable.Term() {
		return last, fmt.Errorf("it has entry %d of term %d, and is in an earlier term", index, term)
	}
	s := g.instance()
	if first == 0 || s == nil {
		return last, nil
	}
	saved, err := s.snapshots.List()
	if err != nil {
		return last, nil //nolint:nilerr // the store is closed
	}
	end := uint64(0)
	if len(saved) > 0 {
		end = saved[0].Index
	}
	if first > end+1 {
		return last, fmt.Errorf("its log begins at entry %d, and its snapshot ends at %d", first, end)
	}
	for i := max(first, min(from, last)); i <= last; i++ {
		if _, err := g.store.Entry(i); err != nil && i >= g.store.FirstIndex() && i <= g.store.LastIndex() {
			return last, fmt.Errorf("its log goes from %d to %d, but entry %d: %w", first, last, i, err)
		}
	}
	return last, nil
}

// Alarm returns what the node believes to be wrong with its data directory, or "".
func (g *Group) Alarm() string {
	if side := g.quarantine.why(); side != nil {
		return faultText(side.fault, side.detail)
	}
	if damage := g.damage.found(); damage != nil {
		return damage.Error()
	}
	return ""
}

// Terms returns the term that raft takes to be stored, and the term of the stored vote.
func (g *Group) Terms() (term, voteTerm uint64) {
	voteTerm, _ = g.stable.GetUint64([]byte("LastVoteTerm")) // 0 without a vote
	return g.stable.Term(), voteTerm
}

// LeaseLeft returns for how long this node may still answer reads alone, and in which term.
func (g *Group) LeaseLeft() (left time.Duration, term uint64) {
	if s := g.instance(); s != nil {
		if term, leads := s.leading(); leads {
			return s.rounds.Left(term), term
		}
	}
	return 0, 0
}

// PromiseLeft returns for how long this node will still elect nobody.
func (g *Group) PromiseLeft() time.Duration { return g.voter.Left() }

// SlowCommit returns how long this leader takes its commits to be, for the lease clock.
func (g *Group) SlowCommit() time.Duration { return g.slowCommit() }

// RestartRaft makes the watchdog restart raft.
func (g *Group) RestartRaft() {
	if s := g.instance(); s != nil {
		s.setStuck(errors.New("the simulation wants it"))
	}
}

// Snapshot takes a snapshot, and keeps only the given number of log entries before it.
func (g *Group) Snapshot(trailing uint64) {
	s := g.instance()
	if s == nil {
		return
	}
	first, last := g.store.FirstIndex(), min(g.AppliedIndex(), s.raft.AppliedIndex())
	if _, err := s.snapshots.Take(false); err == nil && first > 0 && last >= first+trailing {
		g.store.ForgetBefore(last - trailing + 1)
	}
}

// DropLogCache makes a follower need a snapshot as soon as the log lacks its entries.
func (g *Group) DropLogCache() { g.logs.DropCache() }

// TellToLead sends a voter the last message of a transfer.
func (g *Group) TellToLead(id string) {
	if s := g.instance(); s != nil && id != g.nodeID && slices.Contains(g.Voters(), id) {
		self := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(g.nodeID), Addr: []byte(g.nodeID)}
		req := raft.TimeoutNowRequest{RPCHeader: self}
		_ = s.transport.TimeoutNow(raft.ServerID(id), raft.ServerAddress(id), &req, &raft.TimeoutNowResponse{}) // it may be cut off
	}
}

// ChangeVote gives a member a vote, or takes its vote away if there are more than three. It has an
// effect only on the leader.
func (g *Group) ChangeVote(id string) {
	conf, at, err := g.logs.LastConfiguration(g.store.LastIndex())
	voters, _ := votersOf(conf.Servers, "")
	server, found := findServer(conf.Servers, id)
	s := g.instance()
	if err != nil || !found || s == nil {
		return
	}
	s.rounds.EndLease()
	switch {
	case server.Suffrage != raft.Voter:
		go s.raft.AddVoter(server.ID, server.Address, at, time.Second)
	case len(voters) > 3:
		go s.raft.DemoteVoter(server.ID, at, time.Second)
	}
}
