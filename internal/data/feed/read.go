package feed

import (
	"bytes"
	"errors"
	"time"

	"github.com/raftcask/raftcask/internal/data/keyspace"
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

	inPieces bool // the log has only the head of the value
}

// Limits bound one Read. It returns whole entries, so its last entry may go beyond them.
type Limits struct {
	Events   int
	NoValues bool
	// Attributes asks for the events with that Op too.
	Attributes bool
	// ValueAt, if set, reads a string in pieces. It returns nil unless the key has that revision.
	ValueAt func(key []byte, revision uint64) ([]byte, error)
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
			err = limits.joinPieces(events[before:])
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
		event.inPieces = values && keyspace.Kind(c.Kind) == keyspace.Pieces
		events = append(events, event)
	}
	return events
}

// joinPieces gives the events of one entry the values that the log lacks.
func (l Limits) joinPieces(events []Event) (err error) {
	if l.ValueAt == nil {
		return nil
	}
	for i, joined := 0, 0; i < len(events) && joined < maxJoinedBytes; i++ {
		e := &events[i]
		if !e.inPieces || e.Revision == 0 {
			continue
		}
		e.Value, err = l.ValueAt(e.Key, e.Revision)
		if err != nil {
			return err
		}
		joined += len(e.Value)
	}
	return nil
}
