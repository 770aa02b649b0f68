package policy

// This file stores the changes of one node: its edited flags, and CONFIG SET.

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json/v2"
	"errors"
	"maps"
	"slices"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// storePending never raises the feature level, so that a restart leaves the downgrade window open.
func (k *Keeper) storePending(ctx context.Context) error {
	k.storing.Lock()
	defer k.storing.Unlock()
	e, group := k.pendingEdits(), k.cfg.Node.Group()
	switch level := group.Level(); {
	case level >= keyspace.LevelPolicy && (e.now != nil || e.early != nil):
		return k.store(ctx, e, nil)
	case level == keyspace.FloorLevel && group.IsLeader(): // a leader of 0.12 would refuse the key
		return k.keepMode(ctx)
	}
	return nil
}

// keepMode stores the flag of the Redis mode although the cluster cannot store settings yet, so
// that the mode outlasts its flag, and is in backups. Release 0.12 overlooks the key.
func (k *Keeper) keepMode(ctx context.Context) error {
	k.mu.Lock()
	stored := k.record.FirstMode
	k.mu.Unlock()
	mode, given := k.given[RedisMode]
	if !given || mode == stored {
		return nil
	}
	_, err := k.write(ctx, edits{firstMode: mode}, nil)
	return err
}

func (k *Keeper) pendingEdits() edits {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.pending
}

// Set stores checked values for all nodes, together with other writes. The cluster must have
// keyspace.LevelPolicy. The text of the error is a reply.
func (k *Keeper) Set(ctx context.Context, values map[string]string, also ...command.Call) error {
	k.storing.Lock()
	defer k.storing.Unlock()
	e := k.pendingEdits() // they are older, and must not undo this change later
	e.commands = values
	return k.store(ctx, e, also)
}

// SetHere is Set for a cluster that cannot store settings yet. The values hold at this node, which
// stores them if it still runs when the feature level rises.
func (k *Keeper) SetHere(values map[string]string) {
	k.storing.Lock()
	defer k.storing.Unlock()
	k.mu.Lock()
	defer k.mu.Unlock()
	early := flags{} // pendingEdits has passed the old map on
	maps.Copy(early, k.pending.early)
	maps.Copy(early, values)
	k.pending.early = early
	k.applyLocked()
}

// store changes the record, and tells the other nodes. The caller must hold k.storing.
func (k *Keeper) store(ctx context.Context, e edits, also []command.Call) error {
	wrote, err := k.write(ctx, e, also)
	if err != nil {
		return err
	}
	message, learned := k.learn(ctx) // if it fails, Run catches up
	k.done(e)
	if wrote && learned {
		k.cfg.Tell(ctx, message)
	}
	return nil
}

// write changes the record, unless it has the edits already.
func (k *Keeper) write(ctx context.Context, e edits, also []command.Call) (wrote bool, err error) {
	var before, after record
	err = command.UpdateKey(ctx, k.cfg.Exec, keyspace.Policy, "the settings", func(text []byte, _ bool) (_ []command.Call, err error) {
		before, err = parseRecord(text)
		if err != nil {
			return nil, errors.New("ERR the stored settings cannot be read: " + err.Error())
		}
		after = before.with(e, k.cfg.Node.ClusterID())
		wrote = len(also) > 0 || !bytes.Equal(after.text(), before.text())
		if !wrote {
			return nil, nil
		}
		return append([]command.Call{command.SetCall(keyspace.Policy, after.text())}, also...), nil
	})
	if err != nil {
		return false, err
	}
	k.audit(before, after)
	return wrote, nil
}

func (k *Keeper) audit(before, after record) {
	for _, name := range slices.Sorted(maps.Keys(after.Settings)) {
		e, standard := after.Settings[name], new("(default)")
		value, by := *cmp.Or(e.Value, standard), "this node's settings"
		if e.ByCommand {
			by = "CONFIG SET"
		}
		if old := *cmp.Or(before.Settings[name].Value, standard); value != old {
			k.cfg.Audit.Info("audit", "event", "setting", "setting", name, "value", value, "before", old, "by", by)
		}
	}
}

// done notes that the edits are stored. The caller must hold k.storing.
func (k *Keeper) done(e edits) {
	if e.now != nil && (e.last == nil || !maps.Equal(e.last, e.now)) {
		k.remember()
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.pending = edits{}
	k.applyLocked()
}

// rememberFirstStart lets the next start see an edit, however soon it comes. A first start has no
// edits that could get lost that way, unless the node was restored.
func (k *Keeper) rememberFirstStart() {
	k.storing.Lock()
	defer k.storing.Unlock()
	k.mu.Lock()
	first, restored := k.pending.now != nil && k.pending.last == nil, k.record.Cluster != "" && k.record.Cluster != k.cfg.Node.ClusterID()
	k.mu.Unlock()
	if !first || restored {
		return
	}
	k.remember()
	k.mu.Lock()
	defer k.mu.Unlock()
	k.pending.last = k.given
}

func (k *Keeper) remember() {
	text, _ := json.Marshal(k.given, json.Deterministic(true)) // see record.text
	if err := vfs.WriteFileAtomic(k.cfg.FS, k.cfg.Dir, flagsFile, text); err != nil {
		k.cfg.Log.Warn("cannot note which settings the node was given", "error", err)
	}
}
