package cluster

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// A node whose data is damaged must heal (heal.go) or stop, because the cluster counts on the
// node's copy of each write. But several nodes may have damage at the same time, in different
// places. So a damaged node serves its intact data until the others can continue without it.
// Meanwhile it leaves commands that meet the damage to an intact leader.
//
// A node records its damage before it asks the others about theirs. So if two nodes find damage at
// the same moment, at least one of them learns of the other's, and stays.

// damage knows whether this node's data is damaged. Whoever meets damage calls note.
type damage struct {
	store *engine.Store
	log   *slog.Logger
	wake  wait.Signal // wakes the membership loop, which calls stopIfDamaged

	first    atomic.Pointer[error] // the first damage that was noted
	stranded atomic.Bool           // no intact voter could take over at the last check
	suspect  wait.Signal           // see suspectSnapshot
}

// note keeps the first damage.
func (d *damage) note(err error) {
	isNew := d.first.CompareAndSwap(nil, &err)
	if isNew {
		d.log.Error("stored data is damaged; this node serves its intact data until the other nodes can go on without it", "error", err)
		d.wake.Notify()
	}
}

// collect notes damage that the store has met by itself, in a merge or a scrub. The store lists
// such damage, but tells nobody.
func (d *damage) collect() {
	if listed := d.store.Stats().Damage; len(listed) > 0 {
		d.note(listed[0].Err())
	}
}

// found returns the first damage that was noted, or nil.
func (d *damage) found() error {
	if err := d.first.Load(); err != nil {
		return *err
	}
	return nil
}

// setStranded records whether this node has nobody to leave its commands to: no voter is intact.
func (d *damage) setStranded(stranded bool) { d.stranded.Store(stranded) }

func (d *damage) isStranded() bool { return d.stranded.Load() }

// forgetPassed takes back the report of a place that can be read again. Storage that all nodes
// share may fail for all at once, and then no intact node would be left to heal them.
func (d *damage) forgetPassed() {
	if !errors.Is(d.found(), vfs.ErrUnreadable) {
		return
	}
	readable := d.store.ReadAgain()
	if readable {
		d.first.Store(nil)
		d.stranded.Store(false)
		d.log.Warn("the disk can be read again, so its data no longer counts as damaged")
	}
}

// suspectSnapshot records that another node has found damage in a snapshot from this one.
func (d *damage) suspectSnapshot() { d.suspect.Notify() }

// verifySnapshots reads what a snapshot is made of after each call of suspectSnapshot, until ctx
// ends. Otherwise this leader could send the same damage for ever. But the damage may be on the
// other node's disk.
func (d *damage) verifySnapshots(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-d.suspect:
		}
		checkpoint, err := d.store.Checkpoint()
		if err != nil {
			continue // the store is closed
		}
		if err := checkpoint.Verify(ctx); errors.Is(err, engine.ErrCorrupt) {
			d.note(err)
		}
		checkpoint.Release()
	}
}
