package order

import (
	"encoding/binary"
	"hash/maphash"
)

// A set with a Source does not hold long keys a second time. It cuts such a key after the bytes
// that decide its place, and keeps a Tag by which the Source finds the whole key.
//
// No other key of the set begins with the bytes of a cut key, and any key that does would belong to
// the same leaf. So these bytes sort like the whole key, and the search for such a key meets them.
// Before such a key is added, the cut key gets more of its bytes.

// Source is another holder of a set's keys. It must have each key for as long as the set does,
// except for the one that is being removed.
type Source struct {
	Hash func(key []byte) uint64
	// Key returns the key that has a tag, or nil.
	Key func(Tag) []byte
}

// Tag stands for a key that is cut.
type Tag struct {
	Hash uint64 // by Source.Hash, whose collisions a client may be able to find
	// check is a second hash, with a secret seed.
	check uint64
	seed  maphash.Seed
}

const (
	tagBytes = 16
	// spareBytes are kept beyond those that decide a key's place, so that new neighbors seldom need
	// more.
	spareBytes = 4
	// leastCutBytes is the least that is worth cutting off.
	leastCutBytes = 48
)

// Matches reports whether a key with the tag's Hash is the one for which the tag stands.
func (t Tag) Matches(key []byte) bool { return maphash.Bytes(t.seed, key) == t.check }

// IsZero reports whether there is no tag, because the key is whole.
func (t Tag) IsZero() bool { return t.seed == maphash.Seed{} }

// tagOf decodes the tag of an entry.
func (s *Set) tagOf(e *entry) Tag {
	if len(e.tag) == 0 {
		return Tag{}
	}
	return Tag{binary.LittleEndian.Uint64(e.tag), binary.LittleEndian.Uint64(e.tag[8:]), s.seed}
}

// standsFor reports whether the entry at a place is that of a key.
func (s *Set) standsFor(l *leaf, p place, key []byte) bool {
	if !p.covered {
		return p.found
	}
	e := l.entry(p.at)
	tag := s.tagOf(&e)
	return tag.Matches(key) && tag.Hash == s.Source.Hash(key)
}

// insertCut inserts a new key at its place, and cuts it if that is worth it. The key has at least
// shared bytes in common with another one.
func (s *Set) insertCut(l *leaf, p place, key []byte, shared int) {
	keep := max(shared, p.before, p.after) + spareBytes
	if s.Source.Key != nil && len(key)-keep >= leastCutBytes {
		keep = max(keep, commonBytes(key, l.low)+1, commonBytes(key, l.high)+1)
	}
	if s.Source.Key == nil || len(key)-keep < leastCutBytes {
		s.insert(l, p, key, nil)
		return
	}
	var tag [tagBytes]byte
	binary.LittleEndian.PutUint64(tag[:], s.Source.Hash(key))
	binary.LittleEndian.PutUint64(tag[8:], maphash.Bytes(s.seed, key))
	s.insert(l, p, key[:keep], tag[:])
}

// lengthen gives the cut key at an offset enough bytes to tell it from a new key.
func (s *Set) lengthen(l *leaf, at int, newKey []byte) {
	e := l.entry(at)
	whole := s.Source.Key(s.tagOf(&e))
	if whole == nil {
		panic("order: the source has lost a key of the set")
	}
	s.removeAt(l, at)
	s.insertCut(l, l.search(whole), whole, commonBytes(whole, newKey))
}

// commonBytes returns how many bytes two keys have in common at their beginning.
func commonBytes[T string | []byte](a []byte, b T) (n int) {
	for n < len(a) && n < len(b) && a[n] == b[n] {
		n++
	}
	return n
}
