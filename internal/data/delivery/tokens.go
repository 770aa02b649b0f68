package delivery

import (
	"hash/maphash"
	"sync"
)

const (
	// MaxTokenBytes is the length of the longest element that may be a token. It fits a UUID.
	MaxTokenBytes = 64
	// tokenSlots take 512 KiB together.
	tokenSlots = 1 << 14
)

// Tokens keeps pools of tokens, such as semaphores, from growing when a node fails.
//
// A dead node cannot say whether the reply to a pop has left it. But if an equal element is pushed
// to the same key afterwards, the popped one need not return: a token was given back then, and an
// equal job runs anyway. A leader finds that out in two ways:
//
//   - If it has evaluated the pop too, the push deletes the pop's record. That outlasts the leader.
//   - Otherwise it remembers the push, and looks it up when the record is about to return.
//
// Elements share slots by their hash. One that is forgotten returns.
type Tokens struct {
	isJob func(key, element []byte) bool
	seed  maphash.Seed

	mu    sync.Mutex // long commands run beside the proposer
	slots []tokenSlot
}

type tokenSlot struct {
	hash uint64
	// pushedAfter is the index of an entry that was applied before the last push.
	pushedAfter uint64
	// pop is the delivery of a pop since that push, if popped is set.
	pop    ID
	popped bool
}

// Token is an element of a list or a sorted set.
type Token struct {
	DB           int
	Key, Element []byte
}

// NewTokens returns the memory of one node. It ignores the elements for which isJob holds.
func NewTokens(isJob func(key, element []byte) bool) *Tokens {
	return &Tokens{isJob: isJob, seed: maphash.MakeSeed()}
}

// NotePop notes a delivery that has only this element.
func (t *Tokens) NotePop(token Token, id ID) {
	t.update(token, func(slot *tokenSlot) { slot.pop, slot.popped = id, true })
}

// NotePush notes a push that follows the entry with an index. It returns the delivery that the push
// ends, if there is one.
func (t *Tokens) NotePush(token Token, applied uint64) (id ID, ends bool) {
	t.update(token, func(slot *tokenSlot) {
		id, ends = slot.pop, slot.popped
		slot.pushedAfter, slot.popped = applied, false
	})
	return id, ends && !t.isJob(token.Key, token.Element)
}

// PushedSince reports whether the token was certainly pushed after the entry with an index.
func (t *Tokens) PushedSince(token Token, index uint64) (pushed bool) {
	t.update(token, func(slot *tokenSlot) { pushed = slot.pushedAfter >= index })
	return pushed && !t.isJob(token.Key, token.Element)
}

// update passes the token's slot to change. It does nothing for a long element, or if t is nil.
func (t *Tokens) update(token Token, change func(*tokenSlot)) {
	if t == nil || len(token.Element) > MaxTokenBytes {
		return
	}
	hash := (maphash.Bytes(t.seed, token.Key)+uint64(token.DB))*31 + maphash.Bytes(t.seed, token.Element)
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.slots == nil {
		t.slots = make([]tokenSlot, tokenSlots)
	}
	slot := &t.slots[hash%tokenSlots]
	if slot.hash != hash {
		*slot = tokenSlot{hash: hash}
	}
	change(slot)
}
