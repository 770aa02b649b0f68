package order

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"
)

// Batch adds many keys to a set in their order, so that each leaf is fetched from memory and
// searched once for all of them. In a large set, adding keys at random mostly waits for memory.
//
//	b := s.NewBatch()
//	b.Add(key) // for each key
//	b.Sort()
//	for b.Insert(256) { … }
//
// The set may change between these calls, and its changes win: a key that it has removed since
// NewBatch is not inserted. Add and Sort do not use the set, so they may run beside its methods.
type Batch struct {
	set  *Set
	keys []byte // one after the other
	refs []ref
	next int // the first of refs that is not inserted yet

	// The set notes here what it has removed.
	removed       map[string]struct{}
	removedRanges []keyRange
}

// ref points to a key in Batch.keys.
type ref struct {
	word       uint64 // eight bytes of the key, so that a comparison need not fetch it
	at, length uint32
}

// keyRange is an argument of RemoveRange.
type keyRange struct{ from, to []byte }

// maxBatchBytes keeps the offsets of a batch far below 4 GiB.
const maxBatchBytes = 1 << 30

// NewBatch returns an empty batch. It takes over the memory of the set's last batch, unless that was
// closed.
func (s *Set) NewBatch() *Batch {
	b := &Batch{set: s, removed: map[string]struct{}{}}
	if last := s.batch; last != nil {
		b.keys, b.refs = last.keys[:0], last.refs[:0]
	}
	s.batch = b
	return b
}

// Close ends the batch, so that the set no longer notes what it removes.
func (b *Batch) Close() { b.set.batch = nil }

// Add copies a key into the batch.
func (b *Batch) Add(key []byte) {
	b.refs = append(b.refs, ref{at: uint32(len(b.keys)), length: uint32(len(key))})
	b.keys = append(b.keys, key...)
}

// Full reports whether the caller must soon stop adding keys.
func (b *Batch) Full() bool { return len(b.keys) >= maxBatchBytes }

// Sort comes between the last Add and the first Insert.
func (b *Batch) Sort() { b.sort(b.refs, 0) }

// sort sorts keys whose first depth bytes are equal. It sorts by their next eight bytes, and then
// goes deeper where those are equal too.
func (b *Batch) sort(refs []ref, depth uint32) {
	for i := range refs {
		var word [8]byte
		copy(word[:], b.key(refs[i])[depth:])
		refs[i].word = binary.BigEndian.Uint64(word[:])
	}
	depth += 8
	compare := func(x, y ref) int {
		if x.word != y.word {
			return cmp.Compare(x.word, y.word)
		}
		return cmp.Compare(min(x.length, depth), min(y.length, depth)) // zeros have filled a short word
	}
	slices.SortFunc(refs, compare)
	for len(refs) > 0 {
		n := 1
		for n < len(refs) && compare(refs[0], refs[n]) == 0 {
			n++
		}
		if n > 1 && refs[0].length >= depth {
			b.sort(refs[:n], depth)
		}
		refs = refs[n:]
	}
}

func (b *Batch) key(r ref) []byte { return b.keys[r.at : r.at+r.length] }

// Insert adds the next n keys to the set, and reports whether there are more.
func (b *Batch) Insert(n int) (more bool) {
	s, refs := b.set, b.refs[b.next:min(b.next+n, len(b.refs))]
	if s.batch != b { // the set was cleared
		return false
	}
	for _, r := range refs {
		if key := b.key(r); !b.wasRemoved(key) {
			s.Add(key)
		}
	}
	b.next += len(refs)
	return b.next < len(b.refs)
}

func (b *Batch) wasRemoved(key []byte) bool {
	for _, r := range b.removedRanges {
		if bytes.Compare(key, r.from) >= 0 && (r.to == nil || bytes.Compare(key, r.to) < 0) {
			return true
		}
	}
	_, removed := b.removed[string(key)]
	return removed
}

// noteRange notes a range once, however often it is removed.
func (b *Batch) noteRange(from, to []byte) {
	same := func(r keyRange) bool { return bytes.Equal(r.from, from) && bytes.Equal(r.to, to) }
	if !slices.ContainsFunc(b.removedRanges, same) {
		b.removedRanges = append(b.removedRanges, keyRange{bytes.Clone(from), bytes.Clone(to)})
	}
}
