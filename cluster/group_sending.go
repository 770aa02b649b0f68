package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/fsm"
	"github.com/raftcask/raftcask/internal/sys/threshold"
)

// A node never gets the saved snapshot, which has dead records, and which much log follows. It gets
// merged segments and hints of what is applied when its turn has come.

// refresher is the stream of a saved snapshot, as fsm.SnapshotStore.Open returns it.
type refresher interface {
	Refresh(ctx context.Context, reason string) (meta *raft.SnapshotMeta, unmerged string, err error)
}

// outgoingSnapshot is a snapshot on its way to another node.
type outgoingSnapshot struct {
	meta  *raft.SnapshotMeta
	log   *slog.Logger
	began time.Time
}

// prepareSnapshot refreshes the stream of the saved snapshot for a node. Unless it fails, the caller
// must call ended.
func (g *Group) prepareSnapshot(ctx context.Context, to, reason string, saved io.Reader) (*outgoingSnapshot, error) {
	stream, ok := saved.(refresher)
	if !ok {
		return nil, fmt.Errorf("%T is no saved snapshot", saved)
	}
	began := time.Now()
	meta, unmerged, err := stream.Refresh(ctx, reason)
	if err != nil {
		return nil, fmt.Errorf("prepare a snapshot: %w", err)
	}
	log := g.log.With("to", datadir.NameOf(to), "reason", reason, "index", meta.Index, "bytes", meta.Size, "merged", unmerged == "")
	if unmerged == "" {
		log.Info("sending a snapshot: merged segments and their hints")
	} else {
		log = log.With("because", unmerged)
		log.Warn("sending a snapshot with its dead records, because it cannot be merged")
	}
	return &outgoingSnapshot{meta: meta, log: log, began: began}, nil
}

func (o *outgoingSnapshot) ended(failure error) {
	took := time.Since(o.began).Round(time.Millisecond)
	if failure != nil {
		o.log.Info("a snapshot has not arrived; the node gets another if it still needs one", "took", took, "error", failure)
		return
	}
	o.log.Info("sent a snapshot", "took", took)
}

// sendSnapshot is saferaft.Transport.SendSnapshot.
func (s *raftInstance) sendSnapshot(to string, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader, send func() error) error {
	state, err := ask(s.ctx, s.group.send, to, stateRequest{})
	if state.NoRoom {
		return errors.New("the node has no room for a snapshot")
	}
	out, err := s.group.prepareSnapshot(s.ctx, to, whySnapshot(&state, err), data)
	if err != nil {
		return err
	}
	meta := out.meta
	req.LastLogIndex, req.LastLogTerm, req.Size = meta.Index, meta.Term, meta.Size
	req.Configuration, req.ConfigurationIndex = raft.EncodeConfiguration(meta.Configuration), meta.ConfigurationIndex
	if meta.Term > req.Term {
		err = errors.New("this node is no longer the leader")
	} else if err = send(); err == nil && !resp.Success {
		out.ended(errors.New("the node follows a newer leader"))
		return nil // raft must see the term in the answer
	}
	out.ended(err)
	return err
}

// whySnapshot says for the logs why a node gets a snapshot.
func whySnapshot(state *stateAnswer, err error) string {
	switch {
	case err != nil || state.Applied > 0:
		return "the node needs entries that the log no longer has"
	case state.Replaces != "":
		return "the node heals"
	}
	return "the node is new"
}

const (
	// replayedBytes of dead log are not worth a snapshot.
	replayedBytes = mib
	// bytesPerKey is about what a snapshot adds to a record: its version, and its entry in a hint.
	bytesPerKey = 64
)

// snapshotBeatsLog reports whether a node without data should get a snapshot although the log is
// complete, because much of that is dead. The log keeps its first entries meanwhile, as history for
// watches and backups.
//
// It does no I/O, because raft also reads the first entry for its metrics.
//
// A node that returns within the log gets the log, however dead, because it keeps its own history
// that way.
func (g *Group) snapshotBeatsLog() bool {
	stats := g.store.Stats()
	snapshotBytes := stats.LiveBytes + int64(stats.Keys)*bytesPerKey
	isDead := stats.LogBytes > snapshotBytes+stats.LiveBytes/4+int64(threshold.Bytes(replayedBytes))
	return isDead && g.AppliedIndex() > 1 && (!stats.DiskFull || g.hasSnapshot())
}

// hasSnapshot reports whether a snapshot is saved that ends after entry 1. raft goes on from there
// with a node that turns out to need none, and would otherwise ask for entry 1 again and again.
func (g *Group) hasSnapshot() bool {
	saved := g.store.Checkpoints()
	return len(saved) > 0 && saved[0].Index > 1
}

// listToSend returns the saved snapshot for a sender. It saves one if the log is complete, and
// there is none yet.
func (g *Group) listToSend(snapshots *fsm.SnapshotStore) ([]*raft.SnapshotMeta, error) {
	if g.store.FirstIndex() == 1 && !g.hasSnapshot() {
		taken, err := snapshots.Take(false)
		if err != nil {
			return nil, err
		}
		if taken {
			g.counters.Snapshots.Add(1)
		}
	}
	return snapshots.List()
}

// raftSnapshots are the snapshots as raft sees them. Once it runs, it lists them only to send one.
type raftSnapshots struct {
	*fsm.SnapshotStore
	instance *raftInstance
}

func (r raftSnapshots) List() ([]*raft.SnapshotMeta, error) {
	if !r.instance.serving.Load() {
		return r.SnapshotStore.List()
	}
	return r.instance.group.listToSend(r.SnapshotStore)
}
