package cluster

import (
	"context"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/bitcask"
)

// A node whose data is damaged must stop, because the cluster counts on the node's copy of each
// write. But several nodes may have damage at the same time, in different places. So a damaged node
// serves its intact data until the others can continue without it.
//
// A node records its damage before it asks the others about theirs. So if two nodes find damage at
// the same moment, at least one of them learns of the other's, and stays.

// watchedStore records damage that reads find. Damage that is found while the store is opened,
// truncated or merged is handled elsewhere.
type watchedStore struct {
	*bitcask.Store
	note func(error)
}

func (w *watchedStore) Read(key []byte, maxBytes int) ([]byte, bitcask.Item, error) {
	value, item, err := w.Store.Read(key, maxBytes)
	if err != nil && errors.Is(err, bitcask.ErrCorrupt) {
		w.note(err)
	}
	return value, item, err
}

// noteDamage keeps the first damage.
func (g *Group) noteDamage(err error) {
	if g.damage.CompareAndSwap(nil, &err) {
		g.log.Error("stored data is damaged; this node serves its intact data until the other nodes can go on without it", "error", err)
	}
}

// foundDamage returns the first damage, or nil.
func (g *Group) foundDamage() error {
	if found := g.store.Stats().Damage; len(found) > 0 {
		d := found[0]
		g.noteDamage(fmt.Errorf("%w: %s is damaged at offset %d: %s", bitcask.ErrCorrupt, d.File, d.Offset, d.Reason))
	}
	if err := g.damage.Load(); err != nil {
		return *err
	}
	return nil
}

// canLack reports whether the node can continue without a damaged log entry. It can if it has
// applied the entry, because then only other nodes need it. While raft is starting, the answer is
// yes: raft itself refuses to start without the entry.
func (g *Group) canLack(index uint64, damage error) bool {
	s := g.instance()
	if s == nil {
		return true
	}
	if index > s.raft.AppliedIndex() {
		return false
	}
	g.noteDamage(damage)
	return true
}

// impaired returns why other nodes must not rely on this node's disk, or "".
func (g *Group) impaired() string {
	if err := g.foundDamage(); err != nil {
		return "it has damaged data: " + err.Error()
	}
	if g.diverged.Load() != nil {
		return "its log differs from that of another node"
	}
	if g.store.Fullness() != bitcask.HasRoom {
		return "its disk is full"
	}
	return ""
}

// stopIfDamaged stops this node if its data is damaged and a majority of the voters is intact
// without it. Before that, it lets an intact node take over the leadership.
func (n *Node) stopIfDamaged(ctx context.Context) {
	damage := n.group.foundDamage()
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
	if needed == 0 {
		return
	}
	intact := c.intact(needed)
	if n.group.IsLeader() && len(intact) > 0 {
		if err := n.group.Transfer(ctx, intact[0]); err != nil {
			n.log.Warn("leadership was not handed to a node without damage", "to", intact[0], "error", err)
		}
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
