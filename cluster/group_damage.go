package cluster

import (
	"errors"
	"runtime"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/bitcask"
	"github.com/raftcask/raftcask/cluster/internal/saferaft/disklog"
)

// Commands and raft read the store through the types in this file, which report the damage that
// they meet. heal_damage.go says what follows.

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
