package propose

// Published messages and keyspace events must reach all nodes in the order of the writes, but they
// change no key. So they travel as notes, in the extension of the Raft entry (package note).

import (
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/note"
)

// Note adds a copy of a note to the entry. Like an effect, it is taken back if the operation fails.
// Unlike an effect, it stays if a later Clear deletes all keys.
func (tx *Tx) Note(n note.Note) {
	// A message needs room on the disk like a value. The note of a deletion or of a sweep must not,
	// or nothing could be deleted from a full disk.
	if n.Kind != note.Event && n.Kind != note.Sweep {
		tx.NoteGrowth()
	}
	e := tx.entry
	tx.overlay.undo = append(tx.overlay.undo, undo{kind: undoNote, notes: int32(len(e.notes))})
	e.notes = note.Append(e.notes, n)
}

// Events returns the value of notify-keyspace-events at the beginning of the entry.
func (tx *Tx) Events() note.Setting { return tx.events }

// loadEvents reads the setting for a new entry.
func (tx *Tx) loadEvents() {
	if _, set := tx.Lookup(keyspace.Events); !set {
		return
	}
	if _, leveled := tx.Lookup(keyspace.Level); !leveled { // at feature level 0, that key is a client's
		return
	}
	text, _, _, err := tx.Get(keyspace.Events)
	if err == nil {
		tx.events, err = note.ParseSetting(string(text))
	}
	if err != nil {
		tx.events = ^note.Setting(0) // send all events, because subscribers cannot detect a missing one
	}
}

// notify adds a keyspace event that the command itself does not know of, such as an expiry. The key
// is given as it is stored.
func (tx *Tx) notify(class note.Setting, event string, stored []byte) {
	if !tx.events.Wants(class) {
		return
	}
	if db, key, ok := keyspace.SplitDatabase(stored); ok {
		tx.Note(note.Note{Kind: note.Event, Number: note.EventNumber(db, tx.events), Name: []byte(event), Body: key})
	}
}

// SetWriter says which client makes the next changes, or 0 if that is unknown. A client with CLIENT
// TRACKING NOLOOP then gets no invalidation for its own writes.
func (tx *Tx) SetWriter(writer uint64) {
	tx.entry.writer = writer
	tx.entry.writers = true
}

// maxWriterBytes limits the notes about writers in an entry. Without such a note, a client merely
// gets a needless invalidation.
const maxWriterBytes = 1 << 20

// noteWriters adds a note for each key that only one known client has changed in the entry.
func (e *entry) noteWriters() {
	if !e.writers {
		return
	}
	writers := make(map[string]uint64, len(e.effects))
	for i := range e.effects {
		ef := &e.effects[i]
		writer := ef.writer
		before, seen := writers[ef.key]
		severalWriters := seen && before != writer
		if severalWriters || ef.expired {
			writer = 0
		}
		writers[ef.key] = writer
	}
	limit := len(e.notes) + maxWriterBytes
	for key, writer := range writers {
		if writer == 0 || len(e.notes) >= limit {
			continue
		}
		stored := []byte(key)
		if _, _, ok := keyspace.SplitDatabase(stored); ok {
			e.notes = note.Append(e.notes, note.Note{Kind: note.Writer, Number: writer, Body: stored})
		}
	}
}

// bytes returns the approximate size of the entry's effects and notes.
func (e *entry) bytes() int { return e.size + len(e.notes) }
