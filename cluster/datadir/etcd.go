package datadir

import (
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/bitcask"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/mvcc"
)

// raiseEtcdRevision adds an entry after which every watcher of etcd's keys must list them again: it
// may have seen revisions that the new cluster lacks. It returns the index of the last entry.
func (o *offline) raiseEtcdRevision(index, term uint64) (uint64, error) {
	state, err := o.store.Get(keyspace.EtcdState)
	if errors.Is(err, bitcask.ErrNotFound) || LevelOf(o.store) < keyspace.LevelEtcd {
		return index, nil
	}
	if err == nil {
		state, err = mvcc.Restored(state, time.Now())
	}
	var batch bitcask.Batch
	if batch.Reset(term, o.store.LoggedTime()); err == nil {
		err = batch.Put(keyspace.EtcdState, state, 0)
	}
	if err == nil {
		err = o.logs.StoreLog(&raft.Log{Index: index + 1, Term: term, Type: raft.LogCommand, Data: batch.Bytes()})
	}
	if err == nil {
		err = o.store.Commit(index + 1)
	}
	if err != nil {
		return 0, fmt.Errorf("raise the revision of etcd's keys: %w", err)
	}
	return index + 1, nil
}
