package command

// This file ends the deliveries of tokens that were given back; see delivery.Tokens.

import "github.com/raftcask/raftcask/internal/data/delivery"

// notePushed is called for the elements that a client adds to a list or a sorted set.
func notePushed(tx Tx, key []byte, elements ...[]byte) {
	tokens := envOf(tx).Tokens
	if tokens == nil {
		return
	}
	db, applied := databaseOf(tx), tx.Index()
	for _, element := range elements {
		id, ends := tokens.NotePush(delivery.Token{DB: db, Key: key, Element: element}, applied)
		if ends {
			dropDelivery(tx, id)
		}
	}
}

// wasGivenBack reports whether an element was pushed again after the entry that has popped it.
func wasGivenBack(tx Tx, key, element []byte, popped uint64) bool {
	return envOf(tx).Tokens.PushedSince(delivery.Token{DB: databaseOf(tx), Key: key, Element: element}, popped)
}
