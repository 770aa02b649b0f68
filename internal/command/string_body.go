package command

// The expiry of a key is a part of its record, so a renewal logs that record. This file keeps the
// record of a renewed string short, by moving the value into a body (tree.Body).
//
// Only a renewal writes the head of a body. Every command that gives a key another value, RENAME
// and COPY too, logs that value. So watchers miss no value if a body is gone before they read it.

import (
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/tree"
)

// shortHeadBytes is the length up to which a renewal leaves the head of a string in pieces as it is.
const shortHeadBytes = 128

// renewShortly stores a string with another expiry, in a form whose next renewal logs little. It
// returns false, and does nothing, if the record is to stay as it is. A first expiry changes no
// form, because most keys never get a second one.
func renewShortly(tx Tx, key, record []byte, meta Meta, expireAt int64) (stored bool) {
	longValue := meta.Kind == keyspace.String && tree.FitsBody(len(record))
	longHead := meta.Kind == keyspace.Pieces && len(record) > shortHeadBytes
	if meta.ExpireAt == 0 || !longValue && !longHead {
		return false
	}
	if leader := tx.Env().Leader; leader != nil && !leader.MayCut(storedKey(tx, key)) {
		return false
	}
	var c *collection
	switch {
	case longHead:
		c = newCollection(tx, key, keyspace.String, record)
		tree.PiecesOf(c.Tree).ShortenHead()
	case levelOf(tx) >= keyspace.LevelBodies:
		c = newCollection(tx, key, keyspace.String, nil)
		tree.PutBody(c.Tree, record)
	default:
		return false
	}
	c.exists, c.expireAt = true, expireAt
	c.save()
	return true
}

// fetchBody returns the string that a head stands for. It returns false if the head has no body, or
// if the store lacks that. Without a read snapshot, the key may just have got another value.
func fetchBody(tx Tx, head []byte) (value []byte, ok bool) {
	body, has := tree.BodyOf(head)
	if !has {
		return nil, false
	}
	record, _, _ := fetchAny(tx, body.Key)
	value, err := body.Value(record)
	return value, err == nil
}

// fetchToMove is fetchAny for a value that another key will get. It returns a head and its body as
// one record.
func fetchToMove(tx Tx, key []byte) (record []byte, meta Meta, found bool) {
	record, meta, found = fetchAny(tx, key)
	if meta.Kind != keyspace.Pieces {
		return record, meta, found
	}
	if _, has := tree.BodyOf(record); has {
		record, _, _ = fetch(tx, key)
		meta.Kind = keyspace.String
	}
	return record, meta, found
}
