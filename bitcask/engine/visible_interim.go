package engine

import (
	"bytes"
	"slices"

	"github.com/raftcask/raftcask/bitcask/internal/keydir"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// interim is what a store still shows of its old contents while Adopt loads the new keys: the
// counts, and the keys that describe the cluster. The old log and checkpoints stay too. With these,
// a node can admit commands, pass them on, and tell its status. Readers of other keys wait until
// the interim is over.
type interim struct {
	described ReadSnapshot // of describingKeys; the old segments are open until after the interim
	counts    keydir.Counts
	visible   KeyCount
	keyCounts keyspace.KeyCounts
	over      chan struct{} // closed when the new keys are visible, or the store has failed
}

// describingKeys are the hidden keys that a node reads for commands that others answer, and for
// INFO.
var describingKeys = slices.Concat(keyspace.Settings, [][]byte{keyspace.EtcdState, keyspace.Libraries, keyspace.ScriptQueue})

// Adopting reports whether Adopt is at work. Reads of keys may have to wait then, except for the
// settings of a node's cluster. Stats, Len and the other counts do not wait.
func (s *Store) Adopting() bool { return s.visible.replacing.Load() }

func (v *liveData) newInterimLocked() *interim {
	in := &interim{counts: v.countsLocked(), visible: v.countKeysLocked(), keyCounts: v.keyCountsLocked(), over: make(chan struct{})}
	in.described.keys = describingKeys
	in.described.look(v.keys.Get, v.segments)
	return in
}

// find looks up a key. known is false unless it is one of describingKeys.
func (in *interim) find(key []byte) (place snapshotPlace, known bool) {
	i := slices.IndexFunc(describingKeys, func(k []byte) bool { return bytes.Equal(k, key) })
	if i < 0 {
		return place, false
	}
	return in.described.places[i], true
}

// rlockKeys read-locks visible for a caller that needs the keydir, after any interim.
func (v *liveData) rlockKeys() {
	v.RLock()
	v.awaitKeysLocked()
}

// awaitKeysLocked returns when there is no interim. The caller has read-locked visible, which is
// unlocked during the wait.
func (v *liveData) awaitKeysLocked() {
	for v.interim != nil {
		over := v.interim.over
		v.RUnlock()
		<-over
		v.RLock()
	}
}

// countsLocked counts the keys, also during an interim.
func (v *liveData) countsLocked() keydir.Counts {
	if in := v.interim; in != nil {
		return in.counts
	}
	return v.keys.Counts()
}
