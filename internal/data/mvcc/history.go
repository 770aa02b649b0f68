package mvcc

import "errors"

// Event is a put, or a deletion if its Version is 0.
type Event struct {
	KeyValue
	// Previous is the version that the event has replaced. Its Version is 0 if there was none, or if
	// it is compacted.
	Previous KeyValue
	// Deferred says that Previous is left out, because one revision has replaced too many bytes.
	// ReadPrevious returns it.
	Deferred bool

	previous position
}

// Events has all events of some revisions.
type Events struct {
	List    []Event
	Through int64 // the last of these revisions
	Bytes   int
	// State is that of the store. If the events are gone, Through is 0.
	State State
}

const (
	// eventBytes ends Events after the revision that reaches it.
	eventBytes = 1 << 20
	// deferBytes is the size of Events from which on they are Deferred.
	deferBytes = 8 << 20
)

// ReadEvents returns the events from a revision on. It also returns those below State.Compacted
// while the sweep has not reached them, so that a compaction does not end a watch that is only a
// moment behind.
func ReadEvents(records Records, from int64) (events Events, err error) {
	for {
		s := &store{records: records}
		err = s.try(func() { events = s.events(from) })
		if !errors.Is(err, errOvertaken) {
			return events, err
		}
	}
}

func (s *store) events(from int64) Events {
	events := Events{State: s.State}
	if from <= s.horizon && from < s.Compacted {
		return events
	}
	if events.Through = from - 1; s.Import != 0 {
		return events
	}
	for events.Through < s.Revision && events.Bytes < eventBytes {
		events.Through++
		for at := (position{revision: events.Through}); ; at.number++ {
			v, found := s.version(at)
			if !found {
				break
			}
			e := Event{KeyValue: v.KeyValue, previous: v.links[0]}
			if v.Version != 1 && at.revision > s.horizon {
				if e.Deferred = events.Bytes >= deferBytes; !e.Deferred {
					previous, _ := s.version(e.previous)
					e.Previous = previous.KeyValue
				}
			}
			events.List, events.Bytes = append(events.List, e), events.Bytes+e.Size()+e.Previous.Size()
		}
	}
	if now, _ := s.loadState(); now.Import != 0 || from <= now.horizon && (now.horizon != s.horizon || now.Compacted != s.Compacted) {
		must(errOvertaken)
	}
	return events
}

// ReadPrevious returns what a Deferred event lacks.
func ReadPrevious(records Records, e *Event) (KeyValue, error) {
	var previous version
	s := &store{records: records}
	err := s.try(func() { previous, _ = s.version(e.previous) })
	return previous.KeyValue, err
}

func (s *store) compact(revision int64) {
	switch {
	case revision < 0, revision <= s.Compacted && s.Compacted > 0:
		must(ErrCompacted)
	case revision > s.Revision:
		must(ErrFuture)
	}
	// The deletions of the last compaction revision were kept as events.
	if again := (position{revision: max(s.Compacted, 1)}); s.swept == (position{}) || s.swept.revision >= again.revision {
		s.swept = again
	}
	s.Compacted, s.changed = revision, true
}

// One step of the sweep reads so many versions or bytes, while other writes wait: about a
// millisecond.
const (
	sweepVersions = 256
	sweepBytes    = 1 << 20
)

// sweep takes one step through the versions up to the compaction revision, and deletes what each
// has replaced. It reports whether there is more to do.
func (s *store) sweep() (more bool) {
	if !s.NeedsSweep() {
		return false
	}
	var places []position
	from, size := s.swept, 0
	s.swept, s.changed = position{}, true
	records, err := s.records.Walk([]byte(versionPrefix), from.key(), func(name []byte, _ uint64, n int) (take, stop bool) {
		at := positionOf(name)
		if at.revision > s.Compacted {
			return false, true
		}
		if len(places) == sweepVersions || size >= sweepBytes {
			s.swept = at
			return false, true
		}
		places, size = append(places, at), size+n
		return true, false
	})
	must(err)
	for i, at := range places {
		v := decodeVersion(at, records[i])
		if s.horizon = max(s.horizon, at.revision); v.links[0].revision < s.Compacted {
			s.dropVersion(v.links[0])
		}
		if v.deleted() && at.revision < s.Compacted {
			if s.dropVersion(at); s.head(v.Key).at == at {
				s.delete(headKey(v.Key))
			}
		}
	}
	return s.NeedsSweep()
}

func (s *store) dropVersion(at position) {
	key := at.key()
	if _, found := s.records.Index(key); found {
		s.delete(key)
		s.Versions--
	}
}
