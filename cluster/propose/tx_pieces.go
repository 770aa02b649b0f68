package propose

// A long string may be stored as a head and pieces, so that a change does not rewrite all of it.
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

// MayCut has two reasons to spare a new value. A head would replace it in the log if both were of
// one write. And a client that sends EXPIRE after each change would get a body each time.
func (l *leading) MayCut(key []byte) bool {
	if e, _, _ := l.overlay.find(key); e != nil && e.kind == keyspace.String {
		if e.write == l.overlay.write || !e.renews {
			return false
		}
	}
	return l.disks.hasRoom() && !l.memory.crowded()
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

// entryJoinedBytes closes an entry. It is half of what the events of one entry may carry (package
// feed), so that the last command has room too.
const entryJoinedBytes = 32 << 20

// joinedLengths has the lengths of the strings whose heads an entry writes.
type joinedLengths struct {
	byKey map[string]int
	total int
}

// noteHead is called with the new head of a string. The head adds little to the entry, but its
// event has the whole string. Watchers would get no values if too many shared an entry.
func (e *entry) noteHead(key, head []byte) {
	j := &e.joined
	if j.byKey == nil {
		j.byKey = map[string]int{}
	}
	length, _ := tree.StringLen(head, keyspace.Pieces) // a damaged head counts as 0
	j.total += length - j.byKey[string(key)]
	j.byKey[string(key)] = length
	if j.total >= entryJoinedBytes {
		e.closed = true
	}
}
