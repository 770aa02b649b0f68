package delivery

import (
	"hash/maphash"
	"slices"
	"sync"
)

const (
	// MaxTokenBytes is the length of the longest element that may be a token. It fits a UUID.
	MaxTokenBytes = 64
	// MaxTokens limits the elements of a record that may have tokens, because each token that is given
	// back rewrites its record.
	MaxTokens = 32
	// MaxTokenRecordBytes limits its size.
	MaxTokenRecordBytes = 4 << 10

	// maxIndexed limits the index to about 16 MiB. It begins anew beyond that many tokens.
	maxIndexed = 1 << 17
	// maxEqual limits the deliveries in which the index knows one token, because it searches them.
	maxEqual = 4096
)

// Tokens keeps pools of tokens, such as semaphores, from growing when a node fails.
//
// A dead node cannot say whether the reply to a pop has left it. But if an equal element is pushed
// to the same key afterwards, the popped one need not return: a token was given back then, and an
// equal job runs anyway. So the push takes one such element out of its record, in the same entry.
//
// Tokens is the index by which a leader finds that record. It only gives hints: the caller reads
// the record, and an element that the index lacks returns. All methods do nothing on a nil Tokens.
type Tokens struct {
	cfg  TokensConfig
	seed maphash.Seed

	mu      sync.Mutex // long commands run beside the proposer
	term    uint64     // the index is that of this term
	loaded  bool       // it has the records of earlier terms
	count   int        // of the hashes in byID
	byToken map[uint64][]ID
	byID    map[ID][]uint64
}

// TokensConfig has what Tokens needs of its node.
type TokensConfig struct {
	// Term returns the term in which the node leads, or 0.
	Term func() uint64
	// Stored passes the node's records of up to MaxTokenRecordBytes to visit, the oldest first. It
	// returns false if it cannot list them yet.
	Stored func(visit func(ID, *Record)) bool
	// IsJob reports whether an element is certainly no token.
	IsJob func(key, element []byte) bool
}

// NewTokens returns the index of one node.
func NewTokens(cfg TokensConfig) *Tokens {
	return &Tokens{cfg: cfg, seed: maphash.MakeSeed(), byToken: map[uint64][]ID{}, byID: map[ID][]uint64{}}
}

// MayHaveTokens reports whether the record is small enough for that.
func (r *Record) MayHaveTokens() bool {
	return len(r.Elements) <= MaxTokens && r.Size() <= MaxTokenRecordBytes
}

// Add notes that the record of a delivery has the elements of r.
func (t *Tokens) Add(id ID, r *Record) {
	if t == nil || !r.MayHaveTokens() {
		return
	}
	for _, element := range r.Elements {
		if len(element) <= MaxTokenBytes && !t.cfg.IsJob(r.List, element) {
			t.followTerm()
			t.add(t.hash(id.DB(), r.List, element), id)
		}
	}
}

func (t *Tokens) add(hash uint64, id ID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.count >= maxIndexed {
		t.clearLocked()
	}
	if ids := t.byToken[hash]; len(ids) < maxEqual && !slices.Contains(ids, id) {
		t.byToken[hash] = append(ids, id)
		t.byID[id] = append(t.byID[id], hash)
		t.count++
	}
}

// Oldest returns the oldest delivery whose record may have an element.
func (t *Tokens) Oldest(db int, key, element []byte) (id ID, found bool) {
	if t == nil || len(element) > MaxTokenBytes {
		return id, false
	}
	t.followTerm()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.count == 0 {
		return id, false
	}
	ids := t.byToken[t.hash(db, key, element)]
	if len(ids) == 0 {
		return id, false
	}
	return ids[0], true
}

// Remove notes that the record which Oldest has returned lacks the element.
func (t *Tokens) Remove(db int, key, element []byte, id ID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.removeLocked(t.hash(db, key, element), id)
}

// Forget notes that a delivery has ended.
func (t *Tokens) Forget(id ID) {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, hash := range t.byID[id] {
		t.removeLocked(hash, id)
		t.count--
	}
	delete(t.byID, id)
}

func (t *Tokens) removeLocked(hash uint64, id ID) {
	ids := slices.DeleteFunc(t.byToken[hash], func(other ID) bool { return other == id })
	if len(ids) == 0 {
		delete(t.byToken, hash)
		return
	}
	t.byToken[hash] = ids
}

func (t *Tokens) clearLocked() {
	t.byToken, t.byID, t.count = map[uint64][]ID{}, map[ID][]uint64{}, 0
}

// followTerm gives a new leader the records that earlier ones have left. It reads them without the
// lock.
func (t *Tokens) followTerm() {
	term := t.cfg.Term()
	t.mu.Lock()
	if term != t.term {
		t.term, t.loaded = term, false
		t.clearLocked()
	}
	loaded := t.loaded
	t.loaded = true
	t.mu.Unlock()
	if loaded {
		return
	}
	listed := t.cfg.Stored(t.Add)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.loaded = t.loaded && listed
}

func (t *Tokens) hash(db int, key, element []byte) uint64 {
	return (maphash.Bytes(t.seed, key)+uint64(db))*31 + maphash.Bytes(t.seed, element)
}
