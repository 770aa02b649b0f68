package propose

// A large bitmap is stored as a head and pieces, so that setting a bit does not rewrite all of it.
// A read must never mix pieces of different versions, so it takes them from one read snapshot.

import (
	"fmt"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/tree"
)

// CheckLength returns the error of Put if no value may be this long.
func (tx *Tx) CheckLength(valueBytes int) error {
	if valueBytes > tx.maxValue {
		return tx.fail(fmt.Errorf("%w: %d bytes, the limit is %d", command.ErrTooLarge, valueBytes, tx.maxValue))
	}
	return nil
}

// getAllWithPieces is GetAll while no read snapshot is held.
func (tx *ReadTx) getAllWithPieces(keys [][]byte, maxBytes int) ([][]byte, error) {
	tx.HoldSnapshot()
	defer tx.ReleaseSnapshot()
	return command.GetEach(tx, keys, maxBytes)
}

// lacksPieces reports whether a record is the head of a string, and the held read snapshot may have
// other pieces than those of this head. The record must have been live after that read snapshot
// began.
func (tx *ReadTx) lacksPieces(m command.Meta) bool {
	if m.Kind != keyspace.Pieces {
		return false
	}
	return tx.pin == nil || m.Version > tx.pin.Index
}

// holdLaterSnapshot prepares the next walk after one that lacked pieces, and returns the error of
// that one.
func (tx *ReadTx) holdLaterSnapshot() error {
	tx.ReleaseSnapshot()
	tx.HoldSnapshot()
	return command.ErrOvertaken
}

// entryBitmapBytes closes an entry. It is half of what the events of one entry may carry (package
// feed), so that the last command has room too.
const entryBitmapBytes = 32 << 20

// noteBitmap is called with the new head of a string in pieces. A bit adds little to the entry, but
// its event has the whole string. Watchers would get no values if too many shared an entry.
func (e *entry) noteBitmap(key, head []byte) {
	if e.bitmaps == nil {
		e.bitmaps = map[string]int{}
	}
	e.bitmaps[string(key)], _ = tree.StringLen(head, keyspace.Pieces) // this node has just encoded it
	total := 0
	for _, length := range e.bitmaps {
		total += length
	}
	if total >= entryBitmapBytes {
		e.closed = true
	}
}
