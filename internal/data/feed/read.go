package feed

import (
	"bytes"
	"errors"
	"time"

	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/tree"
)

// Event is a change as a watcher sees it.
type Event struct {
	Op  Op
	Key []byte // empty for Flush
	// Value is that of a string that was set. Otherwise it is nil. A string in pieces has a value only
	// if the key still has this revision, and a later event follows if it has not. For Attributes,
	// Value is their record, and nil if the key has none any more.
	Value []byte
	// Revision is the index of the entry. It is 0 if the entry changes the key again: a write on
	// condition of that revision would overwrite the later change unseen.
	Revision uint64
	// Kind and ExpireAt are those of a key that was set.
	Kind     keyspace.Kind
	ExpireAt int64

	head []byte // of a string, if the log has no more of it
}

// Limits bound one Read. It returns whole entries, so its last entry may go beyond them.
type Limits struct {
	Events   int
	NoValues bool
	// Attributes asks for the events with that Op too.
	Attributes bool
	// ValueAt, if set, reads the string for which a key had a head at a revision. It returns nil if
	// the store no longer has that string.
	ValueAt func(key, head []byte, revision uint64) ([]byte, error)
}

const (
	// maxEventBytes limits the keys and values of one Read.
	maxEventBytes = 4 << 20
	// maxJoinedBytes limits the strings in pieces of one entry, where each may take a few bytes. The
	// events after that have no values.
	maxJoinedBytes = 64 << 20
	// maxPinnedBytes limits the entries that the events of one Read keep in memory.
	maxPinnedBytes = 8 << 20
	// maxReadTime limits the search for rare keys in a long log.
	maxReadTime = time.Second
)

// Read returns the events after a position, and the position up to which it has returned them all.
// It does not wait.
func (f *Feed) Read(filter *Filter, after uint64, limits Limits) (events []Event, position uint64, err error) {
	size, pinned, began := 0, 0, time.Now()
	for end := f.log.Applied(); after < end && len(events) < limits.Events && size < maxEventBytes && pinned < maxPinnedBytes; after++ {
		before := len(events)
		e, err := f.Entry(after + 1)
		if err == nil {
			events = e.appendEvents(events, filter, limits)
			events, err = limits.joinValues(events, before)
		}
		if err != nil && before > 0 {
			events = events[:before]
			break // the next Read meets the error again
		}
		if err != nil {
			if errors.As(err, new(*TooOldError)) {
				f.tooOld.Add(1)
			}
			return nil, after, err
		}
		for i := before; i < len(events); i++ {
			size += len(events[i].Key) + len(events[i].Value)
		}
		if len(events) > before {
			pinned += len(e.Data)
		}
		if after%64 == 0 && time.Since(began) > maxReadTime {
			end = after
		}
	}
	f.events.Add(uint64(len(events)))
	return events, after, nil
}

// attributesPrefix begins the keys of the records with attributes.
var attributesPrefix = keyspace.AttributesOf(nil)

func (e *Entry) appendEvents(events []Event, filter *Filter, limits Limits) []Event {
	values := !limits.NoValues
	if filter.flushedBy(e) {
		events = append(events, Event{Op: Flush, Revision: e.Index})
	}
	for i := range e.Changes {
		c := &e.Changes[i]
		if limits.Attributes {
			if key, ok := bytes.CutPrefix(c.Key, attributesPrefix); ok && filter.Matches(key) {
				event := Event{Op: Attributes, Key: key}
				if c.Op == Set {
					event.Value = c.Value
				}
				events = append(events, event)
			}
		}
		if !filter.Matches(c.Key) {
			continue
		}
		event := Event{Op: c.Op, Key: c.Key, Kind: keyspace.Kind(c.Kind), ExpireAt: c.ExpireAt}
		if !e.Overwritten(i) {
			event.Revision = e.Index
		}
		if values && c.Op == Set && c.Kind == 0 {
			if event.Value = c.Value; c.Value == nil {
				event.Value = []byte{}
			}
		}
		if values && keyspace.Kind(c.Kind) == keyspace.Pieces {
			event.head = c.Value
		}
		events = append(events, event)
	}
	return events
}

// joinValues gives the events of one entry, which begin at first, the values that the log lacks.
//
// It leaves out the renewal of a string whose body is gone. An earlier event had that value, and a
// later one replaces it.
func (l Limits) joinValues(events []Event, first int) (_ []Event, err error) {
	if l.ValueAt == nil {
		return events, nil
	}
	kept, joined := events[:first], 0
	for _, e := range events[first:] {
		if e.head != nil && joined < maxJoinedBytes {
			e.Value, err = l.ValueAt(e.Key, e.head, e.Revision)
			if err != nil {
				return events, err
			}
			if _, renewal := tree.BodyOf(e.head); renewal && e.Value == nil {
				continue
			}
			joined += len(e.Value)
		}
		kept = append(kept, e)
	}
	return kept, nil
}
