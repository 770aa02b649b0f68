package propose

// This file checks whether waiting for garbage can help a write at the limit on memory. A write
// that waits holds up the later commands of its connection, also the reads. If it waited for a
// trickle of garbage, a shared connection would advance only as fast as keys expire.

import (
	"bytes"
	"math"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/mvcc"
	"github.com/raftcask/raftcask/internal/data/tree"
)

const (
	// Garbage is a backlog from 1/backlogShare of the limit on. So that the count stays short,
	// backlogBytes or backlogTrees collections are one under any limit.
	backlogShare = 100
	backlogBytes = 1 << 20
	backlogTrees = 250
	// Compacting etcd's history takes seconds, so other clients wait for it only from
	// 1/historyShare of the limit on.
	historyShare = 8
	// nodeBytes is about what a node of a collection takes in the index.
	nodeBytes = recordBytes + 2*24
)

// garbage adds up what the leader is about to delete by itself, until that is a backlog.
type garbage struct {
	store Engine
	// bytes and trees count down. The garbage is a backlog when either reaches zero.
	bytes int64
	trees int
}

func (tx *estimator) flushPending() bool {
	for scope := range keyspace.Scopes {
		if tx.overlay.flushing(scope) {
			return true
		}
	}
	return false
}

// hasGarbage counts flushed keys, dead collections and expired keys.
func (tx *estimator) hasGarbage(least int64) bool {
	store := (*Tx)(tx).engine()
	g := garbage{store: store, bytes: least, trees: backlogTrees}
	for _, p := range tx.overlay.keys {
		if e := &p.entry.effects[p.i]; e.kind == keyspace.Trash && !e.deleted {
			g.addTree(e.value)
		}
	}
	keyCounts := store.KeyCounts()
	if keyCounts.Stale > 0 { // any of the nodes may belong to a flushed collection
		g.bytes -= int64(keyCounts.Stale+keyCounts.Nodes) * nodeBytes
	}
	if keyCounts.Trash > 0 {
		g.addTrash()
	}
	g.addExpired(tx.now)
	return g.isBacklog()
}

func (g *garbage) isBacklog() bool { return g.bytes <= 0 || g.trees <= 0 }

func (g *garbage) addTree(trash []byte) {
	g.bytes -= int64(tree.TrashNodes(trash)) * nodeBytes
	g.trees--
}

func (g *garbage) addTrash() {
	var keys [][]byte
	prefix := []byte(keyspace.TrashPrefix)
	snapshot, err := walkEngine(g.store, prefix, prefix,
		func(_ []byte, it engine.Item) bool { return it.Kind == keyspace.Trash },
		func(key []byte, _ command.Meta) command.Step {
			keys = append(keys, bytes.Clone(key))
			return command.Step{Stop: len(keys) >= g.trees}
		})
	if err != nil { // the collector cannot walk either
		return
	}
	snapshot.Close()
	for i := 0; i < len(keys) && !g.isBacklog(); i++ {
		g.addTree(g.read(keys[i]))
	}
}

func (g *garbage) addExpired(now int64) {
	if g.isBacklog() {
		return
	}
	keys, _ := g.store.ExpiredKeys(now, int(g.bytes/expiring.bytes(""))+1) // none while the keys are being sorted
	for i := 0; i < len(keys) && !g.isBacklog(); i++ {
		g.bytes -= expiring.bytes(string(keys[i]))
		if it, _ := g.store.Lookup(keys[i]); it.Kind&keyspace.HasNodes != 0 {
			_, trash, _ := tree.Discard(g.read(keys[i]))
			g.addTree(trash)
		}
	}
}

// read returns nil for a record that is gone or damaged, which promises no room.
func (g *garbage) read(key []byte) []byte {
	value, _, _ := g.store.Read(key, math.MaxInt)
	return value
}

func (tx *estimator) historyBytes() int64 {
	state, _, err := (*Tx)(tx).engine().Read(keyspace.EtcdState, math.MaxInt)
	if err != nil {
		return 0
	}
	return mvcc.History(state) * versionBytes
}
