package cluster

import (
	"errors"
	"runtime"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cluster/internal/saferaft/disklog"
	"github.com/raftcask/raftcask/cluster/internal/votes"
)

// Commands and raft read the store through the types in this file, which report the damage that
// they meet. heal_damage.go says what follows.

// watchedStore records damage that reads find. Damage that is found while the store is opened,
// truncated or merged is handled elsewhere.
type watchedStore struct {
	*engine.Store
	group *Group
}

// Damaged implements propose.DamageWatcher.
func (w *watchedStore) Damaged(err error) (elsewhere bool) {
	w.group.damage.note(err)
	others, _ := votersOf(w.group.servers(), w.group.nodeID)
	return len(others) > 0 && !w.group.damage.isStranded()
}

func (w *watchedStore) Read(key []byte, maxBytes int) ([]byte, engine.Item, error) {
	return w.watch(w.Store.Read(key, maxBytes))
}

func (w *watchedStore) ReadPart(key []byte, from, to int) ([]byte, engine.Item, error) {
	return w.watch(w.Store.ReadPart(key, from, to))
}

func (w *watchedStore) watch(value []byte, item engine.Item, err error) ([]byte, engine.Item, error) {
	if err != nil && errors.Is(err, engine.ErrCorrupt) {
		w.group.damage.note(err)
	}
	return value, item, err
}

// raftLog is the log as raft sees it.
type raftLog struct {
	*disklog.Log
	instance *raftInstance
}

// GetLog never fails to read an entry that is still to be applied, because raft would panic.
func (l raftLog) GetLog(index uint64, out *raft.Log) error {
	if s := l.instance; index == 1 && s.serving.Load() && s.raft.State() == raft.Leader && s.raft.AppliedIndex() > 1 && s.group.snapshotBeatsLog() {
		return raft.ErrLogNotFound // so raft sends the snapshot
	}
	err := l.Log.GetLog(index, out)
	if s := l.instance; err != nil && !errors.Is(err, raft.ErrLogNotFound) && s.serving.Load() && index > s.raft.AppliedIndex() {
		s.endInsteadOfPanic(err)
	}
	return err
}

// raftVotes has the term and the vote, as raft sees them.
type raftVotes struct {
	*votes.Store
	instance *raftInstance
}

// SetUint64 never fails to store a term, because raft would panic.
func (v raftVotes) SetUint64(key []byte, value uint64) error {
	err := v.Store.SetUint64(key, value)
	if err != nil && v.instance.serving.Load() {
		v.instance.endInsteadOfPanic(err)
	}
	return err
}

// endInsteadOfPanic calls OnFatal, and ends a goroutine of raft when raft shuts down. The process
// may go on: to heal the node, or because it is that of another program.
func (s *raftInstance) endInsteadOfPanic(err error) {
	s.group.fatal(err)
	<-s.shutDown
	runtime.Goexit() // the goroutine's deferred calls tell raft of its end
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
