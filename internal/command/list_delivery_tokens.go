package command

// This file ends the deliveries of tokens that were given back; see delivery.Tokens.

import (
	"bytes"

	"github.com/raftcask/raftcask/internal/data/delivery"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// notePushed is called for the elements that a client adds to c. Each one takes the place of an equal
// element in the oldest record that has one.
func notePushed(tx Tx, c *collection, elements ...[]byte) {
	tokens := tx.Env().Tokens
	if tokens == nil {
		return
	}
	db := databaseOf(tx)
	for _, element := range elements {
		for {
			id, found := tokens.Oldest(db, c.key, element)
			if !found {
				break
			}
			taken := takeFromRecord(tx, id, c, element)
			if taken { // the index keeps the id, because the command may be taken back
				break
			}
			tokens.Remove(db, c.key, element, id)
		}
	}
}

// takeFromRecord removes one element of c from the record of a delivery, if that has it.
func takeFromRecord(tx Tx, id delivery.ID, c *collection, element []byte) bool {
	if meta, found := tx.Lookup(id.Key()); !found || meta.ValueLen > delivery.MaxTokenRecordBytes {
		tx.Env().Tokens.Forget(id)
		return false
	}
	value, _, _ := fetchAny(tx, id.Key())
	record, err := delivery.ParseRecord(value)
	if err != nil || !record.MayHaveTokens() || record.Kind() != c.kind || !bytes.Equal(record.List, c.key) {
		return false
	}
	had := record.Remove(element)
	switch {
	case !had:
	case len(record.Elements) == 0:
		deleteRecords(tx, id)
	default:
		writeKind(tx, id.Key(), record.Encode(), 0, keyspace.String)
	}
	return had
}
