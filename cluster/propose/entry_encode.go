package propose

// This file turns an entry into the bytes that raft stores, and gives these to raft.

import (
	"fmt"
	"unsafe"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/bitcask/engine"
)

// mustEncode is encode for the effects of a Tx, which has checked them.
func mustEncode(b *engine.Batch, e *entry, term uint64, now int64) []byte {
	data, err := encode(b, e, term, now)
	if err != nil {
		panic(fmt.Sprintf("propose: an effect that was checked cannot be encoded: %v", err))
	}
	return data
}

// encode returns the entry's payload. raft keeps the payload, so b must not reuse its memory.
func encode(b *engine.Batch, e *entry, term uint64, now int64) ([]byte, error) {
	b.Reset(term, now)
	b.Grow(e.size) // growing step by step would leave four times the entry's size as garbage
	if e.clears {
		b.DeleteAll()
	}
	for i := range e.effects {
		ef := &e.effects[i]
		key := unsafe.Slice(unsafe.StringData(ef.key), len(ef.key)) // the batch only reads these bytes
		var err error
		switch {
		case ef.expired:
			err = b.DeleteExpired(key)
		case ef.deleted:
			err = b.Delete(key)
		default:
			err = b.PutKind(key, ef.value, ef.expireAt, ef.kind)
		}
		if err != nil {
			return nil, fmt.Errorf("encode an effect: %w", err)
		}
	}
	if !e.largeSince.IsZero() { // a large value should not be copied again, nor stay in b
		return b.Detach(), nil
	}
	return append([]byte(nil), b.Bytes()...), nil
}

// apply gives an entry to raft. It blocks while raft's main thread is busy, and returns when raft
// shuts down.
func (p *Proposer) apply(data, notes []byte) raft.ApplyFuture {
	return p.raft.ApplyLog(raft.Log{Data: data, Extensions: notes}, 0)
}
