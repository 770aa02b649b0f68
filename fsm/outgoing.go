package fsm

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/internal/data/snapshotinfo"
)

const (
	// busyRate limits a snapshot while the cluster takes writes, in bytes a second. It fills a
	// network of one gigabit. At full speed, the copy would take the processors and the disks from
	// the writers.
	busyRate = 128 << 20
	// stepBytes is how much is read between two rests.
	stepBytes = 256 << 10
	// quietTime is how long the cluster counts as busy after a write.
	quietTime = time.Second
)

// outgoing is a snapshot that is being sent to a follower. Only one goroutine uses it.
type outgoing struct {
	logs    *LogStore
	meta    *raft.SnapshotMeta // the one that Open has returned
	stream  io.Reader
	err     error // why there is no stream
	release func()
	hold    *hold

	applied   uint64    // the store's index at the last rest
	busyUntil time.Time // quietTime after that index last changed
	due       time.Time // when busyRate allows the next step
	step      int       // bytes since the last rest
}

// openOutgoing opens the saved snapshot, and sets its size. If a full disk has taken its files, only
// reading fails, because Refresh does not need them.
func openOutgoing(logs *LogStore, meta *raft.SnapshotMeta) *outgoing {
	o := &outgoing{logs: logs, meta: meta, release: func() {}}
	checkpoint, err := logs.store.OpenCheckpoint(meta.ID)
	if err == nil {
		o.release = checkpoint.Release
		o.stream, meta.Size, err = checkpoint.Stream()
	}
	if err != nil {
		o.err = fmt.Errorf("open snapshot %q: %w", meta.ID, err)
	}
	o.applied, _ = logs.store.Applied()
	o.hold = logs.holds.take(meta.Index-1, meta.Size)
	return o
}

// Refresh replaces the saved snapshot, of which nothing was read yet, with merged segments and
// hints of everything that is applied now. reason is for the receiver's log. unmerged is as in
// engine.Transfer.
//
// Refresh returns the metadata that Open has returned, and changes it: raft v1.7.3 takes the
// receiver's next index from there. If raft used the old index, it would only send entries that
// the receiver skips (SkipSnapshot).
func (o *outgoing) Refresh(ctx context.Context, reason string) (meta *raft.SnapshotMeta, unmerged string, err error) {
	transfer, err := o.logs.store.BeginTransfer(ctx)
	if err != nil {
		return nil, "", err
	}
	o.release()
	o.release, o.err = transfer.Release, errors.New("the snapshot could not be refreshed")
	if transfer.Unmerged != nil {
		unmerged = transfer.Unmerged.Error()
	}
	members, membersIndex, err := o.logs.LastConfiguration(transfer.Index())
	if err != nil {
		return nil, "", err
	}
	if membersIndex == 0 {
		return nil, "", fmt.Errorf("the members at entry %d are no longer known", transfer.Index())
	}
	described := o.logs.describe(transfer.Index(), transfer.Term(), members, membersIndex)
	described.Sent = &snapshotinfo.Sending{Reason: reason, Unmerged: unmerged}
	info, err := json.Marshal(described)
	if err != nil {
		return nil, "", err
	}
	if o.stream, described.Size, err = transfer.Stream(info); err != nil {
		return nil, "", err
	}
	*o.meta, o.applied, o.err = described.SnapshotMeta, described.Index, nil
	o.hold.moveTo(described.Index-1, described.Size)
	return o.meta, unmerged, nil
}

func (o *outgoing) Read(p []byte) (int, error) {
	if o.err != nil {
		return 0, o.err
	}
	if o.step >= stepBytes {
		o.rest()
	}
	n, err := o.stream.Read(p[:min(len(p), stepBytes)])
	o.step += n
	return n, err
}

// rest keeps the snapshot below busyRate while entries are applied. So a receiver that the majority
// needs is not held up, because no entry is committed without it. Nor is one for which the log will
// soon be too long: it would need another snapshot, and so on for ever.
func (o *outgoing) rest() {
	now := time.Now()
	applied, _ := o.logs.store.Applied()
	if applied != o.applied {
		o.applied, o.busyUntil = applied, now.Add(quietTime)
	}
	share := time.Duration(o.step) * time.Second / busyRate
	o.step, o.due = 0, o.due.Add(share)
	if o.due.Before(now.Add(-share)) || now.After(o.busyUntil) || o.logs.store.LogBytes(o.hold.index, applied) > o.hold.bytes/2 {
		o.due = now
	}
	time.Sleep(o.due.Sub(now))
}

func (o *outgoing) Close() error {
	o.hold.release()
	o.release()
	return nil
}
