package backup

// This file returns the popped jobs that were unconfirmed at the moment of a backup.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cluster/propose"
	"github.com/raftcask/raftcask/cmd/internal/redismove"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/dispatch/redeliver"
)

// openWithJobs opens the temporary copy of a backup for reading, with the jobs back in their lists.
// lost has the jobs that could not return.
func openWithJobs(ctx context.Context, dir string, options *engine.Options) (store *engine.Store, lost []redismove.LostJob, err error) {
	store, err = engine.OpenReadOnly(dir, options)
	if err != nil {
		return nil, nil, err
	}
	versions := map[string]uint64{}
	pin := store.Pin()
	err = pin.EachKey([]byte(keyspace.Deliveries), false, func(key []byte, it engine.Item) engine.Step {
		if it.Kind.IsString() && !it.Expired(pin.Now) {
			versions[string(key)] = it.Version
		}
		return engine.Step{}
	})
	pin.Close()
	if err == nil && len(versions) == 0 {
		return store, nil, nil
	}
	if err := errors.Join(err, store.Close()); err != nil {
		return nil, nil, err
	}
	if lost, err = returnJobs(ctx, dir, redeliver.ReturnAll(versions)); err != nil {
		return nil, nil, fmt.Errorf("return the unconfirmed jobs to their queues: %w", err)
	}
	store, err = engine.OpenReadOnly(dir, options)
	return store, lost, err
}

// returnJobs runs the calls at the moment of the backup. A job that cannot return does not stop the
// restore of the other keys.
func returnJobs(ctx context.Context, dir string, calls []command.Call) (lost []redismove.LostJob, _ error) {
	options := quiet(ctx)
	options.Durability = engine.Never
	options.Merge = engine.MergePolicy{Disabled: true, ReserveBytes: -1}
	options.MaxValueBytes = 64 << 20 // the most that the engine allows
	options.Now = func() time.Time { return time.UnixMilli(0) }
	store, err := engine.OpenContext(ctx, dir, options)
	if err != nil {
		return nil, err
	}
	tx := &directTx{ReadTx: propose.NewReadTx(store), store: store}
	for _, call := range calls {
		db, queue, err := redeliver.QueueOf(call, store.Get)
		if err != nil {
			return nil, errors.Join(err, store.Close())
		}
		reply := call.Run(tx, nil)
		if tx.err != nil {
			break
		}
		if reply.IsErr() {
			lost = append(lost, redismove.LostJob{Database: db, Queue: queue, Why: reply.Text()})
		}
	}
	return lost, errors.Join(tx.err, store.Close())
}

// directTx writes straight to a store that nobody else uses.
type directTx struct {
	*propose.ReadTx
	store *engine.Store
	err   error // of the first write that has failed
}

// HoldSnapshot does nothing, so that a command sees its own writes.
func (tx *directTx) HoldSnapshot() {}

func (tx *directTx) Write(key, value []byte, expireAt int64, kind keyspace.Kind) error {
	var b engine.Batch
	err := b.PutKind(key, value, expireAt, kind)
	tx.err = cmp.Or(tx.err, err, tx.store.Write(&b))
	return tx.err
}

func (tx *directTx) Delete(key []byte) error {
	tx.err = cmp.Or(tx.err, tx.store.Delete(key))
	return tx.err
}
