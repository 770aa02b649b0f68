package backup

import (
	"errors"
	"fmt"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/internal/command"
)

// Moment is a log entry as inspect and recover show it, so that a person can compare a backup with
// a data directory.
type Moment struct {
	Revision uint64 `json:"revision"`
	Time     string `json:"time"`
}

func (m Moment) String() string { return fmt.Sprintf("revision %d at %s", m.Revision, m.Time) }

// MomentOf returns the moment of a store's last applied entry, or of a later one in its log. An
// entry without data has the time of the last write before it.
func MomentOf(store *engine.Store, index uint64) (Moment, error) {
	millis := store.LoggedTime()
	applied, _ := store.Applied()
	first := max(applied+1, store.FirstIndex()) // a snapshot may have replaced entries without data
	for i := min(index, store.LastIndex()); i >= first; i-- {
		entry, err := store.Entry(i)
		if err != nil {
			return Moment{}, fmt.Errorf("read entry %d: %w", i, err)
		}
		written, valid, err := entry.Changes(func(engine.Change) {})
		if err != nil {
			return Moment{}, fmt.Errorf("parse entry %d: %w", i, err)
		}
		if valid {
			millis = max(millis, written)
			break
		}
	}
	correction, err := ClockCorrection(store)
	return Moment{index, formatTime(millis + correction)}, err
}

// ClockCorrection returns how far the time of day is ahead of the cluster's clock, in ms.
func ClockCorrection(s *engine.Store) (int64, error) {
	value, err := s.Get(command.ClockKey)
	if errors.Is(err, engine.ErrNotFound) {
		return 0, nil
	}
	ms, _ := command.ParseInt(value) // 0 if an embedded store uses this key for something else
	return ms, err
}
