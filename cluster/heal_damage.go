package cluster

import (
	"context"
	"errors"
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

// damage knows whether this node's data is damaged.
type damage struct {
	group    *Group
	first    atomic.Pointer[error] // the first damage that was found
	stranded atomic.Bool           // no intact voter could take over at the last check
	suspect  wait.Signal           // another node has found damage in this node's snapshot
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
	return len(others) > 0 && !w.group.damage.stranded.Load()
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
	if d.first.CompareAndSwap(nil, &err) {
		d.group.log.Error("stored data is damaged; this node serves its intact data until the other nodes can go on without it", "error", err)
		d.group.wake.Notify()
	}
}

// found returns the first damage, or nil.
func (d *damage) found() error {
	if found := d.group.store.Stats().Damage; len(found) > 0 {
		d.note(found[0].Err())
	}
	if err := d.first.Load(); err != nil {
		return *err
	}
	return nil
}

// forgetPassed takes back the report of a place that can be read again. Storage that all
// nodes share may fail for all at once, and then no intact node would be left to heal them.
func (d *damage) forgetPassed() {
	if err := d.first.Load(); err != nil && errors.Is(*err, vfs.ErrUnreadable) && d.group.store.ReadAgain() {
		d.first.Store(nil)
		d.stranded.Store(false)
		d.group.log.Warn("the disk can be read again, so its data no longer counts as damaged")
	}
}

// canLack reports whether the node can continue without a damaged log entry. It can if it has
// applied the entry, because then only other nodes need it. While raft is starting, the answer is
// yes: raft itself refuses to start without the entry.
func (d *damage) canLack(index uint64, damage error) bool {
	s := d.group.instance()
	if s == nil {
		return true
	}
	if index > s.raft.AppliedIndex() {
		return false
	}
	d.note(damage)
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

// verifySnapshots reads the saved snapshot whenever another node has found damage in it. Otherwise
// this leader would send the same damage for ever. But the damage may be on the other node's disk.
func (d *damage) verifySnapshots() {
	g := d.group
	for {
		select {
		case <-g.ctx.Done():
			return
		case <-d.suspect:
		}
		for _, saved := range g.store.Checkpoints() {
			if checkpoint, err := g.store.OpenCheckpoint(saved.Name); err == nil {
				if err := checkpoint.Verify(g.ctx); errors.Is(err, bitcask.ErrCorrupt) {
					d.note(err)
				}
				checkpoint.Release()
			}
		}
	}
}

// impaired returns why other nodes must not rely on this node's disk, or "".
func (g *Group) impaired() string {
	if err := g.quarantine.takesPart(); err != nil {
		return err.Error()
	}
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
	n.group.damage.forgetPassed()
	damage := n.group.damage.found()
	s := n.group.instance()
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
	n.group.damage.stranded.Store(len(intact) == 0)
	if n.group.IsLeader() && len(intact) > 0 {
		if err := n.group.Transfer(ctx, intact[0]); err != nil {
			n.log.Warn("leadership was not handed to a node without damage", "to", intact[0], "error", err)
		} else {
			// Healing closes the connections, so first let the new leader answer the commands that
			// wait.
			n.looked.Store(0)
			return
		}
	}
	if needed == 0 || n.group.divergence.found() != nil {
		return
	}
	n.askToHeal(ctx, datadir.Damaged, damage.Error(), min(needed, n.group.AppliedIndex()))
	if n.CanHeal(datadir.Damaged) == nil || n.group.quarantine.takesPart() != nil {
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
