package command

// Keyspace events tell subscribers what a command has done to a key. A command reports each one
// with notify, after the write. The event then travels in the log entry of that write, and is taken
// back with it. The proposer reports the events "new" and "expired" itself.

import (
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/note"
)

// eventClass is one of the classes that notify-keyspace-events switches on and off.
type eventClass = note.Setting

// The classes of the events that commands report.
const (
	eventGeneric = note.Generic // del, expire, rename_from …
	eventString  = note.String
	eventList    = note.List
	eventSet     = note.Set
	eventHash    = note.Hash
	eventZset    = note.Zset
	eventStream  = note.Stream
)

// notify reports a keyspace event, such as notify(tx, eventList, "lpush", key). The key is the one
// that the client has named. While the class is switched off, notify does nothing. Hidden
// keys, which a node changes with SET, have no events.
func notify(tx Tx, class eventClass, event string, key []byte) {
	if tx.Events().Wants(class) && !keyspace.Reserved(key) {
		tx.Note(note.Note{Kind: note.Event, Number: note.EventNumber(databaseOf(tx), tx.Events()), Name: []byte(event), Body: key})
	}
}

// putString is put for a command that reports an event of the class of strings.
func putString(tx Tx, event string, key, value []byte, expireAt int64, reply Reply) Reply {
	must(tx.Put(key, value, expireAt))
	notify(tx, eventString, event, key)
	return reply
}

// notifyExpiry reports that a command has given a key an expiry, or has removed it.
func notifyExpiry(tx Tx, key []byte, expireAt int64) {
	if expireAt == 0 {
		notify(tx, eventGeneric, "persist", key)
		return
	}
	notify(tx, eventGeneric, "expire", key)
}
