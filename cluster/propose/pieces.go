package propose

// This file has what strings in pieces need of a transaction.

import (
	"fmt"

	"github.com/raftcask/raftcask/command"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// CheckLength returns the error of Put if no value may be this long.
func (tx *Tx) CheckLength(valueBytes int) error {
	if valueBytes > tx.maxValue {
		return tx.fail(fmt.Errorf("%w: %d bytes, the limit is %d", command.ErrTooLarge, valueBytes, tx.maxValue))
	}
	return nil
}

// getAllWithPieces is GetAll while no moment is held.
func (tx *ReadTx) getAllWithPieces(keys [][]byte, maxBytes int) ([][]byte, error) {
	tx.HoldMoment()
	defer tx.ReleaseMoment()
	return command.GetEach(tx, keys, maxBytes)
}

// lacksPieces reports whether a record is the head of a string, and the held moment may have other
// pieces than those of this head. The record must have been live after that moment began.
func (tx *ReadTx) lacksPieces(m command.Meta) bool {
	if m.Kind != keyspace.Pieces {
		return false
	}
	return tx.pin == nil || m.Version > tx.pin.Index
}

// holdLaterMoment prepares the next walk after one that lacked pieces, and returns the error of that
// one.
func (tx *ReadTx) holdLaterMoment() error {
	tx.ReleaseMoment()
	tx.HoldMoment()
	return command.ErrOvertaken
}
