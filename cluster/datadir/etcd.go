package datadir

import (
	"errors"
	"fmt"
	"time"

	"github.com/raftcask/raftcask/bitcask"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/mvcc"
)

// raiseEtcdRevision adds an entry after which every watcher of etcd's keys must list them again: it
// may have seen revisions that the new cluster lacks.
func (o *offline) raiseEtcdRevision(term uint64) error {
	state, err := o.store.Get(keyspace.EtcdState)
	if errors.Is(err, bitcask.ErrNotFound) || LevelOf(o.store) < keyspace.LevelEtcd {
		return nil
	}
	if err == nil {
		state, err = mvcc.Restored(state, time.Now())
	}
	var batch bitcask.Batch
	if batch.Reset(term, o.store.LoggedTime()); err == nil {
		err = batch.Put(keyspace.EtcdState, state, 0)
	}
	if err == nil {
		err = o.commit(&batch)
	}
	if err != nil {
		return fmt.Errorf("raise the revision of etcd's keys: %w", err)
	}
	return nil
}
