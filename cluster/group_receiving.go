package cluster

import (
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/internal/sys/native"
)

// A snapshot that fails usually fails again, and raft only tries it over and over. So the receiver
// keeps the failure as its problem until it has applied something.
//
// The old data stays until the snapshot is complete, so the disk needs room for both. The first
// snapshot gets its try whatever the free space, because a file system that compresses holds more
// than it reports. Once the disk has overflowed, the node takes only a snapshot that fits.

// noRoomPause is how long the leader prepares no snapshot for a node that has no room for the last
// one. The next one may be smaller, but to find that out takes a walk over all keys.
const noRoomPause = time.Minute

// failedSnapshot is a snapshot that this node could not receive.
type failedSnapshot struct {
	err      error
	at       time.Time
	bytes    int64  // its size
	applied  uint64 // this node's last applied entry at that time
	tooLarge bool   // the free space explains the failure, which it does not with a quota
}

// receiving is what a node knows about the snapshots that it gets. raft admits one at a time.
type receiving struct {
	bytes  atomic.Int64 // the size of the last one that was offered
	failed atomic.Pointer[failedSnapshot]
}

// roomForCopy returns the free space that a second copy of so many bytes of data needs, and that
// figure in MiB for messages, rounded so that it seldom changes.
func roomForCopy(dataBytes int64) (bytes, aboutMiB int64) {
	bytes = dataBytes + dataBytes/8
	return bytes, bytes/(16*mib)*16 + 16
}

// admitSnapshot refuses a snapshot that would fill the disk again.
func (g *Group) admitSnapshot(req *raft.InstallSnapshotRequest) error {
	g.receiving.bytes.Store(req.Size)
	failed := g.failedSnapshot()
	switch {
	case failed == nil:
	case g.lacksRoom(failed.err, req.Size):
		g.noteFailedSnapshot(req.LastLogIndex, failed.err)
		return failed.err
	case failed.tooLarge: // that cause is gone
		g.receiving.failed.Store(nil)
	}
	return nil
}

// lacksRoom reports whether err is that of a full disk, on which a snapshot does not fit now
// either.
func (g *Group) lacksRoom(err error, snapshotBytes int64) bool {
	if !native.IsNoSpace(err) {
		return false
	}
	needed, _ := roomForCopy(snapshotBytes)
	disk := g.cfg.Host.Space(g.cfg.Dir)
	return disk.Limit > 0 && disk.Limit-disk.Used < needed
}

// noteFailedSnapshot records the failure of a snapshot that ends with the given entry.
func (g *Group) noteFailedSnapshot(index uint64, err error) {
	if applied, bytes := g.AppliedIndex(), g.receiving.bytes.Load(); applied < index {
		g.receiving.failed.Store(&failedSnapshot{err, time.Now(), bytes, applied, g.lacksRoom(err, bytes)})
	}
}

// failedSnapshot returns the last failure, or nil if this node has made progress since.
func (g *Group) failedSnapshot() *failedSnapshot {
	if failed := g.receiving.failed.Load(); failed != nil && failed.applied == g.AppliedIndex() {
		return failed
	}
	return nil
}

// declinesSnapshot reports whether the leader should not even prepare a snapshot for this node.
func (g *Group) declinesSnapshot() bool {
	failed := g.failedSnapshot()
	return failed != nil && time.Since(failed.at) < noRoomPause && g.lacksRoom(failed.err, failed.bytes)
}

// snapshotObstacle returns why this node does not get the snapshot that it needs, or nil.
func (g *Group) snapshotObstacle() error {
	failed := g.failedSnapshot()
	if failed == nil {
		return nil
	}
	if !native.IsNoSpace(failed.err) {
		return &obstacle{
			"it needs a snapshot, and the last one has failed: " + failed.err.Error(),
			"The leader tries again. If that fails too, check this node's disk, the network, and the leader's log",
		}
	}
	_, aboutMiB := roomForCopy(failed.bytes)
	return &obstacle{
		fmt.Sprintf("its disk has no room for the snapshot that it needs, about %d MiB beside what it has", aboutMiB),
		"Enlarge the disk or its quota, or delete other files. The node then continues by itself",
	}
}

// outOfTouch returns why this node gets no entries, or "" if it does.
func (s *raftInstance) outOfTouch() string {
	why := s.transport.OutOfTouch(s.raft.State(), s.group.Slack())
	if arrived := s.snapshots.ArrivingBytes(); why != "" && arrived > 0 {
		return fmt.Sprintf("it is receiving a snapshot, and has %d of %d MiB", arrived/mib, s.group.receiving.bytes.Load()/mib)
	}
	return why
}

// Create returns a sink that records its failure.
func (r raftSnapshots) Create(version raft.SnapshotVersion, index, term uint64, members raft.Configuration, membersIndex uint64, trans raft.Transport) (raft.SnapshotSink, error) {
	sink, err := r.SnapshotStore.Create(version, index, term, members, membersIndex, trans)
	if err != nil {
		return nil, err
	}
	return watchedSink{sink, r.instance.group, index}, nil
}

type watchedSink struct {
	raft.SnapshotSink
	group *Group
	index uint64
}

// ReadFrom receives the snapshot. raft calls it through io.Copy.
func (w watchedSink) ReadFrom(r io.Reader) (int64, error) {
	n, err := io.Copy(w.SnapshotSink, r)
	if err != nil {
		w.group.noteFailedSnapshot(w.index, err)
	}
	return n, err
}
