package bitcask

import (
	"bytes"
	"slices"

	"github.com/raftcask/raftcask/bitcask/internal/keydir"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// interim is what a store still shows of its old contents while Adopt loads the new keys. With the
// settings, a node can admit commands and pass them on. With the counts, it can tell its status.
// Readers of other keys wait until the interim is over.
type interim struct {
	settings []momentPlace // for each of keyspace.Settings
	counts   keydir.Counts
	visible  KeyCount
	census   keyspace.Census
	over     chan struct{} // closed when the new keys are visible, or the store has failed
}

// Adopting reports whether Adopt is at work. A caller that must not wait should then read no key
// but those of keyspace.Settings.
func (s *Store) Adopting() bool { return s.replacing.Load() }

func (s *Store) newInterimLocked() *interim {
	var m Moment
	m.keys = keyspace.Settings
	m.look(s.visible.keys.Get, s.visible.segments)
	return &interim{settings: m.places, counts: s.countsLocked(), visible: s.countKeysLocked(), census: s.censusLocked(), over: make(chan struct{})}
}

// setting looks up a key in the interim. known is false if the key is no setting.
func (in *interim) setting(key []byte) (place momentPlace, known bool) {
	i := slices.IndexFunc(keyspace.Settings, func(setting []byte) bool { return bytes.Equal(setting, key) })
	if i < 0 {
		return place, false
	}
	return in.settings[i], true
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
