package cluster

import (
	"context"
	"errors"
	"log/slog"
	"runtime"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/bitcask"
	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/cluster/internal/saferaft/disklog"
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
	store *bitcask.Store
	log   *slog.Logger
	wake  wait.Signal // wakes the membership loop, which calls stopIfDamaged

	first    atomic.Pointer[error] // the first damage that was noted
	stranded atomic.Bool           // no intact voter could take over at the last check
	suspect  wait.Signal           // see suspectSnapshot
}

// watchedStore records damage that reads find. Damage that is found while the store is opened,
// truncated or merged is handled elsewhere.
type watchedStore struct {
	*bitcask.Store
	group *Group
}

// Damaged implements propose.DamageWatcher.
func (w *watchedStore) Damaged(err error) (elsewhere bool) {
	w.group.damage.note(err)
	others, _ := votersOf(w.group.servers(), w.group.nodeID)
	return len(others) > 0 && !w.group.damage.isStranded()
}

func (w *watchedStore) Read(key []byte, maxBytes int) ([]byte, bitcask.Item, error) {
	value, item, err := w.Store.Read(key, maxBytes)
	if err != nil && errors.Is(err, bitcask.ErrCorrupt) {
		w.group.damage.note(err)
	}
	return value, item, err
}

// note keeps the first damage.
func (d *damage) note(err error) {
	isNew := d.first.CompareAndSwap(nil, &err)
	if isNew {
		d.log.Error("stored data is damaged; this node serves its intact data until the other nodes can go on without it", "error", err)
		d.wake.Notify()
	}
}

// collect notes damage that the store has met by itself, in a merge or a scrub. The store lists such
// damage, but tells nobody.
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

// forgetPassed takes back the report of a place that can be read again. Storage that all nodes share
// may fail for all at once, and then no intact node would be left to heal them.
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

// entryDamaged is told of a damaged log entry, and decides whether the node can go on without it.
// The node can if it has applied the entry, because then only other nodes need it. While raft is
// starting, the answer is yes: raft itself refuses to start without the entry.
func (g *Group) entryDamaged(index uint64, err error) (goOn bool) {
	s := g.instance()
	if s == nil {
		return true
	}
	if index > s.raft.AppliedIndex() {
		return false
	}
	g.damage.note(err)
	return true
}

// raftLog is the log as raft sees it.
type raftLog struct {
	*disklog.Log
	instance *raftInstance
}

// GetLog never returns with damage that the node cannot lack, because raft would panic. The node
// has called OnFatal by then, and its owner may heal it in this process.
func (l raftLog) GetLog(index uint64, out *raft.Log) error {
	err := l.Log.GetLog(index, out)
	if s := l.instance; errors.Is(err, bitcask.ErrCorrupt) && s.serving.Load() && index > s.raft.AppliedIndex() {
		s.group.fatal(err)
		<-s.shutDown
		runtime.Goexit() // this is one of raft's goroutines, and its deferred calls tell raft of its end
	}
	return err
}

// suspectSnapshot records that another node has found damage in a snapshot from this one.
func (d *damage) suspectSnapshot() { d.suspect.Notify() }

// verifySnapshots reads the saved snapshots after each call of suspectSnapshot, until ctx ends.
// Otherwise this leader would send the same damage for ever. But the damage may be on the other
// node's disk.
func (d *damage) verifySnapshots(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-d.suspect:
		}
		for _, saved := range d.store.Checkpoints() {
			d.verifySnapshot(ctx, saved.Name)
		}
	}
}

func (d *damage) verifySnapshot(ctx context.Context, name string) {
	checkpoint, err := d.store.OpenCheckpoint(name)
	if err != nil {
		return // a newer snapshot may have replaced it
	}
	defer checkpoint.Release()
	if err := checkpoint.Verify(ctx); errors.Is(err, bitcask.ErrCorrupt) {
		d.note(err)
	}
}

// impaired checks this node's disk, and returns why other nodes must not rely on it, or "".
func (g *Group) impaired() string {
	if err := g.quarantine.takesPart(); err != nil {
		return err.Error()
	}
	g.damage.collect()
	if err := g.damage.found(); err != nil {
		return faultText(datadir.Damaged, err.Error())
	}
	if g.divergence.found() != nil {
		return "its log differs from that of another node"
	}
	if g.store.Fullness() != bitcask.HasRoom {
		return "its disk is full"
	}
	return ""
}

// stopIfDamaged heals or stops this node if its data is damaged and a majority of the voters is
// intact without it. Before that, it lets an intact node take over the leadership.
func (n *Node) stopIfDamaged(ctx context.Context) {
	g := n.group
	g.damage.forgetPassed()
	g.damage.collect()
	damage := g.damage.found()
	s := g.instance()
	if damage == nil || s == nil {
		return
	}
	c := s.examine(ctx)
	self, isMember := findServer(c.servers, n.ID())
	if !isMember {
		return
	}
	// The others must have applied what this node had applied at the previous check. A node that
	// still lacks some of these entries may never get them: this node cannot send damaged entries,
	// and the other node's disk may be full.
	needed := n.looked.Swap(s.raft.AppliedIndex())
	intact := c.intact(needed)
	g.damage.setStranded(len(intact) == 0)
	if g.IsLeader() && len(intact) > 0 {
		err := g.Transfer(ctx, intact[0])
		if err == nil {
			// Healing closes the connections, so first let the new leader answer the commands that
			// wait.
			n.looked.Store(0)
			return
		}
		n.log.Warn("leadership was not handed to a node without damage", "to", intact[0], "error", err)
	}
	if needed == 0 || g.divergence.found() != nil {
		return
	}
	n.askToHeal(ctx, datadir.Damaged, damage.Error(), min(needed, g.AppliedIndex()))
	if n.CanHeal(datadir.Damaged) == nil || g.quarantine.takesPart() != nil {
		return
	}
	if self.Suffrage != raft.Voter || len(intact) >= quorumOf(len(c.voters(""))) {
		n.stop(damage)
	}
}

// intact returns the other voters that answer, have applied all entries up to the given index, and
// have a reliable disk.
func (c *census) intact(needed uint64) []string {
	var ids []string
	for _, id := range c.voters(c.self) {
		if c.checkSuccessor(id, 0, needed) == nil && c.answers[id].Impaired == "" {
			ids = append(ids, id)
		}
	}
	return ids
}
