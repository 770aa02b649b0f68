package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/bitcask/engine"
)

// ErrStaleTerm is the response to an entry that was evaluated in one term and stored in another.
// Such an entry has no effect on any replica.
var ErrStaleTerm = errors.New("fsm: the entry was evaluated in another term; it was not applied")

// FSM is raft's state machine on top of a store. It makes the records of committed entries visible.
type FSM struct {
	store  *engine.Store
	logger *slog.Logger

	// The following must not change after raft has started.

	// OnFatal is called with an error after which the node must stop.
	OnFatal func(error)
	// OnCommit is called with committed entries before the store shows them.
	OnCommit func(logs []*raft.Log)
	// OnApplied is called when the store shows further entries, or a snapshot.
	OnApplied func()
	// OnClusterID is called for each entry that names the cluster (ClusterEntry).
	OnClusterID func(index, term uint64, clusterID string)
	// OnAdopt is called when a received snapshot has replaced the contents.
	OnAdopt func()
}

var _ raft.BatchingFSM = (*FSM)(nil)

// New returns the state machine of a store.
func New(store *engine.Store, logger *slog.Logger) *FSM {
	return &FSM{store: store, logger: logger, OnFatal: func(error) {}, OnCommit: func([]*raft.Log) {}, OnApplied: func() {}, OnClusterID: func(uint64, uint64, string) {}, OnAdopt: func() {}}
}

// clusterMark begins the extension of an entry that names the cluster.
const clusterMark = "raftcask-cluster\x00"

// ClusterEntry returns an entry that names the cluster to which the log belongs, and changes no
// keys. term is the current term.
func ClusterEntry(term uint64, clusterID string) raft.Log {
	var b engine.Batch
	b.Reset(term, 0)
	return raft.Log{Data: b.Detach(), Extensions: []byte(clusterMark + clusterID)}
}

// AppliedIndex returns the index of the last entry that the engine has applied.
func (f *FSM) AppliedIndex() uint64 {
	index, _ := f.store.Applied()
	return index
}

// Apply applies one entry.
func (f *FSM) Apply(log *raft.Log) any { return f.ApplyBatch([]*raft.Log{log})[0] }

// ApplyBatch makes entries visible. Each response is nil, ErrStaleTerm, or the error that stops the
// node. Entries that are already applied are skipped (I4).
func (f *FSM) ApplyBatch(logs []*raft.Log) []any {
	responses := make([]any, len(logs))
	last := logs[len(logs)-1].Index
	if last > f.AppliedIndex() {
		f.OnCommit(logs)
		if err := f.store.Commit(last); err != nil {
			err = fmt.Errorf("apply entry %d: %w", last, err)
			f.OnFatal(err) // if the node continued, it would differ from the other replicas
			for i := range responses {
				responses[i] = err
			}
			return responses
		}
		f.OnApplied()
	}
	for i, log := range logs {
		if log.Type != raft.LogCommand {
			continue
		}
		if term, ok := engine.BatchTerm(log.Data); ok && term != 0 && term != log.Term {
			responses[i] = ErrStaleTerm
		}
		_, ext, _ := splitExtension(log.Extensions)
		if id, ok := bytes.CutPrefix(ext, []byte(clusterMark)); ok {
			f.OnClusterID(log.Index, log.Term, string(id))
		}
	}
	return responses
}

// Snapshot is never called, because SnapshotStore.Take takes the snapshots without raft.
func (f *FSM) Snapshot() (raft.FSMSnapshot, error) {
	return nil, errors.New("fsm: raft takes no snapshots")
}

// Restore adopts a received snapshot completely, or not at all: after an error the store is
// unchanged, or the node stops.
func (f *FSM) Restore(source io.ReadCloser) error {
	if w, ok := source.(raft.ReadCloserWrapper); ok {
		source = w.WrappedReadCloser()
	}
	r, ok := source.(*received)
	if !ok {
		return fmt.Errorf("restore: %T is no received snapshot", source)
	}
	if err := r.adopt(); err != nil {
		if isFatal(err) {
			f.OnFatal(err)
		}
		return err
	}
	f.OnAdopt()
	f.OnApplied()
	f.logger.Info("adopted a snapshot: a copy of another node's data has replaced the data of this node",
		append([]any{"index", f.AppliedIndex(), "keys", f.store.Len()}, r.facts()...)...)
	return nil
}
