package bitcask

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
	described Moment // of describingKeys; the old segments are open until after the interim
	counts    keydir.Counts
	visible   KeyCount
	census    keyspace.Census
	over      chan struct{} // closed when the new keys are visible, or the store has failed
}

// describingKeys are the hidden keys that a node reads for commands that others answer, and for
// INFO.
var describingKeys = slices.Concat(keyspace.Settings, [][]byte{keyspace.EtcdState, keyspace.Libraries, keyspace.ScriptQueue})

// Adopting reports whether Adopt is at work. Reads of keys may have to wait then, except for the
// settings of a node's cluster. Stats, Len and the other counts do not wait.
func (s *Store) Adopting() bool { return s.replacing.Load() }

func (s *Store) newInterimLocked() *interim {
	in := &interim{counts: s.countsLocked(), visible: s.countKeysLocked(), census: s.censusLocked(), over: make(chan struct{})}
	in.described.keys = describingKeys
	in.described.look(s.visible.keys.Get, s.visible.segments)
	return in
}

// find looks up a key. known is false unless it is one of describingKeys.
func (in *interim) find(key []byte) (place momentPlace, known bool) {
	i := slices.IndexFunc(describingKeys, func(k []byte) bool { return bytes.Equal(k, key) })
	if i < 0 {
		return place, false
	}
	return in.described.places[i], true
}

// rlockKeys read-locks visible for a caller that needs the keydir, after any interim.
func (s *Store) rlockKeys() {
	s.visible.RLock()
	s.awaitKeysLocked()
}

// awaitKeysLocked returns when there is no interim. The caller has read-locked visible, which is
// unlocked during the wait.
func (s *Store) awaitKeysLocked() {
	for s.visible.interim != nil {
		over := s.visible.interim.over
		s.visible.RUnlock()
		<-over
		s.visible.RLock()
	}
}

// countsLocked counts the keys, also during an interim.
func (s *Store) countsLocked() keydir.Counts {
	if in := s.visible.interim; in != nil {
		return in.counts
	}
	return s.visible.keys.Counts()
}
