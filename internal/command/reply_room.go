package command

// This file limits the results that commands build in memory.

import (
	"errors"
	"math"

	"github.com/raftcask/raftcask/internal/sys/headroom"
)

const (
	// maxReplyBytes is how long the values or keys in a reply may be anywhere, if the node has the
	// memory. A longer reply needs a transaction that has room for it.
	maxReplyBytes = 64 << 20
	// smallReplyBytes is a result that is not worth a look at the memory.
	smallReplyBytes = 1 << 20
)

// room limits one reply. Without a transaction, the limit is maxReplyBytes.
type room struct {
	tx    Tx
	limit int             // 0 until the reply has outgrown maxReplyBytes
	claim *headroom.Claim // nil until the reply has outgrown smallReplyBytes
}

// fits reports whether the reply may have n bytes. It ends the command if only the node's memory
// stands in the way.
func (r *room) fits(n int) bool {
	if n <= smallReplyBytes {
		return true
	}
	if r.tx == nil {
		r.limit = maxReplyBytes
		return n <= r.limit
	}
	if n > maxReplyBytes && r.limit == 0 {
		r.limit = max(maxReplyBytes, replyRoom(r.tx))
	}
	if n > max(maxReplyBytes, r.limit) {
		return false
	}
	if r.claim == nil {
		r.claim = claimOf(r.tx)
	}
	needMemory(r.claim.Fits(n))
	return true
}

// need ends the command, before it has changed anything, unless the reply may have n bytes.
func (r *room) need(n int) {
	if !r.fits(n) {
		panic(*refuse("the reply would be longer than %d bytes: ask for a part at a time", r.limit))
	}
}

// claimOf returns what the command may take of its node's memory.
func claimOf(tx Tx) *headroom.Claim { return tx.Env().Claim }

// needMemory ends the command unless its claim was granted. A node then takes back the whole
// transaction or script.
func needMemory(granted bool) {
	if !granted {
		panic(*refuse("%v", headroom.ErrShort))
	}
}

// fetchAll is Tx.GetAll for values that the node may have no memory for. It learns their length by
// trying, because GetAll tells none.
func fetchAll(tx Tx, keys [][]byte, maxBytes int) ([][]byte, error) {
	for most := smallReplyBytes; ; {
		values, err := tx.GetAll(keys, most)
		if most >= maxBytes || !errors.Is(err, ErrTooMuch) {
			return values, err
		}
		most = min(max(most+most/4, storedBytes(tx, keys)), maxBytes)
		needMemory(claimOf(tx).Expects(most))
	}
}

// storedBytes adds up the records of keys. A string in pieces is longer than its record.
func storedBytes(tx Tx, keys [][]byte) int {
	sum := int64(0)
	for _, key := range keys {
		meta, _ := tx.Lookup(key)
		sum += int64(meta.ValueLen)
	}
	return int(min(sum, math.MaxInt32))
}

// replyRoom returns 0 unless a reply may be longer than maxReplyBytes.
func replyRoom(tx Tx) int {
	if replies := tx.Env().Replies; replies != nil {
		return replies.ReplyRoom()
	}
	return 0
}
