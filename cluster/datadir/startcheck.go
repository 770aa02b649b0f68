package datadir

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cluster/internal/votes"
	"github.com/raftcask/raftcask/fsm"
)

// startState is the state of a group on disk.
type startState struct {
	applied, appliedTerm uint64 // index and term of the last entry that the engine has applied
	first, last          uint64 // log indexes, 0 when the log is empty
	lastTerm             uint64 // term of the last log entry
	atApplied            uint64 // term of the log entry at the applied index, 0 if the log does not have it
	snapshot             uint64 // index of raft's snapshot, 0 if there is none
	snapshotApplied      uint64 // last entry in the engine's snapshot; raft's snapshot may end later, with a barrier, which the engine never sees
	term                 uint64 // raft's current term
	started              bool   // identity.Started
}

func (st *startState) hasData() bool { return st.applied > 0 || st.last > 0 || st.snapshot > 0 }

// check verifies what raft takes for granted. A node whose log or vote was lost must not continue
// under its old id: it could vote twice, or help to elect a leader that lacks acknowledged entries.
func (st *startState) check() error {
	refuse := func(format string, a ...any) error {
		return faultError{fmt.Errorf("%w: %s; %s", ErrRefused, fmt.Sprintf(format, a...), RejoinAdvice), st.fault()}
	}
	switch {
	case st.started && !st.hasData():
		return refuse("the log is empty, but this node has had entries: they were lost")
	case st.applied > 0 && st.appliedTerm == 0:
		return refuse("the engine's last entry is of no term: an embedded store or \"raftcask cask salvage\" wrote it, not this node")
	case st.hasData() && st.term == 0:
		return refuse("raft.db is missing or empty, but there is a log: the votes of this node were lost")
	case st.lastTerm > st.term:
		return refuse("raft.db is at term %d, the log at term %d: raft.db is older than the log", st.term, st.lastTerm)
	case st.applied > max(st.last, st.snapshot):
		return refuse("the engine has applied entry %d, but the log ends at %d: the end of the log was lost", st.applied, max(st.last, st.snapshot))
	case st.applied < st.snapshotApplied:
		return refuse("the snapshot is at entry %d, the engine only at %d", st.snapshotApplied, st.applied)
	case st.first > st.snapshot+1:
		return refuse("the log begins at entry %d, the snapshot ends at %d: entries between them are missing", st.first, st.snapshot)
	case st.atApplied != 0 && st.atApplied != st.appliedTerm:
		return refuse("the engine has applied entry %d of term %d, but the log holds one of term %d", st.applied, st.appliedTerm, st.atApplied)
	}
	return nil
}

// fault returns what is wrong with a directory that check refuses. It returns "" for a store that a
// person has put there.
func (st *startState) fault() Fault {
	switch {
	case !st.hasData():
		return Empty
	case st.applied > 0 && st.appliedTerm == 0:
		return ""
	}
	return Damaged
}

// CheckStart checks a group's files before raft starts, and reports whether they have any data.
func CheckStart(identity *IdentityStore, store *engine.Store, stable *votes.Store, logs *fsm.LogStore) (hasData bool, err error) {
	st, err := readStartState(store, stable, logs)
	if err != nil {
		return false, err
	}
	st.started = identity.Get().Started
	return st.hasData(), st.check()
}

func readStartState(store *engine.Store, stable *votes.Store, logs *fsm.LogStore) (*startState, error) {
	st := &startState{first: store.FirstIndex(), last: store.LastIndex()}
	st.applied, st.appliedTerm = store.Applied()
	st.term = stable.Term()
	snapshots, err := fsm.NewSnapshotStore(logs).List()
	if err != nil {
		return nil, fmt.Errorf("list snapshots: %w", err)
	}
	if len(snapshots) > 0 {
		st.snapshot = snapshots[0].Index
		for _, c := range store.Checkpoints() {
			if c.Name == snapshots[0].ID {
				st.snapshotApplied = c.Index
			}
		}
	}
	var entry raft.Log
	if st.last > 0 && st.first > 0 && st.last >= st.first {
		if err := logs.GetLog(st.last, &entry); err != nil {
			return nil, fmt.Errorf("read the last log entry: %w", err)
		}
		st.lastTerm = entry.Term
	}
	if st.first > 0 && st.applied >= st.first && st.applied <= st.last {
		if err := logs.GetLog(st.applied, &entry); err != nil {
			return nil, fmt.Errorf("read the log entry that was applied last: %w", err)
		}
		st.atApplied = entry.Term
	}
	return st, nil
}

// ClaimVotes records which node owns the term and the vote, and refuses those of another node.
func ClaimVotes(s *votes.Store, dir, nodeID string) error {
	owner, err := s.NoteOnce("Owner", nodeID)
	if err == nil && owner != nodeID {
		err = fmt.Errorf("%w: %s belongs to node %s, but it is in the data directory of node %s; put it back where it came from",
			ErrRefused, dir, owner, nodeID)
		if NameOf(owner) == NameOf(nodeID) || nearly(owner, nodeID) { // the volume was late, and the node has healed meanwhile
			err = faultError{err, Damaged}
		}
	}
	return err
}

// noteStore is the key of ClaimLog's record.
const noteStore = "Store"

// ClaimLog records which store has the log that belongs to the term and the vote, and refuses any
// other store. Another node's log may lack entries that this node has acknowledged.
func ClaimLog(s *votes.Store, dir string, store *engine.Store) error {
	own, err := s.NoteOnce(noteStore, store.ID())
	if err == nil && own != store.ID() {
		err = fmt.Errorf("%w: the log in %s is not this node's own, and writes that only this node has acknowledged would be lost; "+
			"put this node's log back; if you cannot, %s", ErrRefused, dir, RejoinAdvice)
		if applied, _ := store.Applied(); applied == 0 && store.LastIndex() == 0 {
			err = faultError{err, Empty}
		} else if nearly(own, store.ID()) {
			err = faultError{err, Damaged}
		}
	}
	return err
}

// nearly reports whether two random ids are so much alike that one must be a damaged copy of the
// other. The notes in raft.db have no checksums.
func nearly(a, b string) bool {
	if len(a) != len(b) || len(a) < 12 {
		return false
	}
	different := 0
	for i := range len(a) {
		if a[i] != b[i] {
			different++
		}
	}
	return different <= 2
}

// OrLateStore takes an error of ClaimLog. If the node has healed because its store was missing, the
// foreign store is that one, whose volume has come late. Then the node heals once more.
func (s *IdentityStore) OrLateStore(err error) error {
	if h := s.Get().Healing; h != nil && h.Fault == Empty && h.Old != "" && errors.Is(err, ErrRefused) && FaultOf(err) == "" {
		return faultError{err, Damaged}
	}
	return err
}
