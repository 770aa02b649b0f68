package order

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/raftcask/raftcask/bitcask/internal/offheap"
)

// leaf holds neighboring keys, in the first size bytes of its block.
type leaf struct {
	block offheap.Block
	size  int
	// low and high are the lows of this branch and of the next one. high is empty in the last leaf.
	low, high string
}

// entry is one key of a leaf. Its slices point into the leaf.
type entry struct {
	shared int // how many bytes it shares with the key before
	rest   []byte
	tag    []byte // empty unless the key is cut
	end    int    // the offset of the next entry
}

// body returns the length of the entry without its header.
func (e *entry) body() int { return len(e.rest) + len(e.tag) }

func appendHeader(b []byte, shared, rest int, tag []byte) []byte {
	size := (rest+len(tag))<<1 | len(tag)/tagBytes
	return binary.AppendUvarint(binary.AppendUvarint(b, uint64(shared)), uint64(size))
}

func appendEntry(b []byte, shared int, rest, tag []byte) []byte {
	return append(append(appendHeader(b, shared, len(rest), tag), rest...), tag...)
}

// header returns the two numbers of the entry at an offset, and the offset of its rest.
func header(b []byte, at int) (shared, size, rest int) {
	s, n := binary.Uvarint(b[at:])
	l, m := binary.Uvarint(b[at+n:])
	return int(s), int(l), at + n + m
}

// entry returns the entry at an offset.
func (l *leaf) entry(at int) entry {
	b := l.block.Mem
	shared, size, rest := header(b, at)
	end := rest + size>>1
	tag := end - (size&1)*tagBytes
	return entry{shared, b[rest:tag], b[tag:end], end}
}

// key turns the key before the entry into the entry's key.
func (e *entry) key(before []byte) []byte { return append(before[:e.shared], e.rest...) }

// offsets appends the offsets of the entries before the offset end.
func (l *leaf) offsets(list []int32, end int) []int32 {
	b := l.block.Mem[:l.size]
	for at := 0; at < end; {
		list = append(list, int32(at))
		size, start := int(b[at+1]), at+2
		if b[at]|b[at+1] >= 0x80 { // one of the numbers has several bytes
			_, size, start = header(b, at)
		}
		at = start + size>>1
	}
	return list
}

// lastKey returns the entry at the last offset, and its key in the memory of known, which is a
// beginning of that key. It takes the other bytes from as few earlier entries as it needs.
func (l *leaf) lastKey(offsets []int32, known []byte) ([]byte, entry) {
	last := l.entry(int(offsets[len(offsets)-1]))
	missingBelow := last.shared + len(last.rest)
	key := slices.Grow(known, missingBelow-len(known))[:missingBelow]
	for i := len(offsets) - 1; missingBelow > len(known); i-- {
		if e := l.entry(int(offsets[i])); e.shared < missingBelow {
			copy(key[e.shared:missingBelow], e.rest)
			missingBelow = e.shared
		}
	}
	return key, last
}

// place is where a key is in a leaf, or where it belongs.
type place struct {
	at      int // the offset of the first entry that is not below the key
	found   bool
	covered bool // instead, the entry at that offset is cut, and the key begins with its bytes
	before  int  // how many bytes the key shares with the entry before that one
	after   int  // and with that one
}

// search finds the place of a key. It compares each byte of the key about once: an entry that
// shares more with its predecessor than the key does is below the key, and one that shares less is
// above.
func (l *leaf) search(key []byte) place { return l.searchFrom(place{}, key) }

// searchFrom is search for a key that is above the entries before a place.
func (l *leaf) searchFrom(p place, key []byte) place {
	b := l.block.Mem[:l.size]
	for p.at < len(b) {
		shared, size, start := int(b[p.at]), int(b[p.at+1]), p.at+2
		if shared|size >= 0x80 { // one of the numbers has several bytes
			shared, size, start = header(b, p.at)
		}
		end := start + size>>1
		if shared < p.before {
			p.after = shared
			return p
		}
		if shared == p.before {
			rest, tail := b[start:end-(size&1)*tagBytes], key[shared:]
			n := commonBytes(rest, tail)
			if size&1 == 1 && n == len(rest) {
				p.covered = true
				return p
			}
			if n == len(tail) || (n < len(rest) && rest[n] > tail[n]) {
				p.after, p.found = shared+n, n == len(tail) && n == len(rest)
				return p
			}
			p.before += n
		}
		p.at = end
	}
	return p
}

// finger remembers the key that was added last. The search for a higher key of the same leaf begins
// there, and not at the root of the tree. That makes ascending keys cheap.
type finger struct {
	leaf *leaf // nil if entries have moved since then
	key  []byte
	end  int // of the key's entry
	cut  bool
}

// reaches reports whether a key belongs to the finger's leaf, after the finger.
func (f *finger) reaches(key []byte) bool {
	if f.cut && bytes.HasPrefix(key, f.key) {
		return false
	}
	return f.leaf != nil && bytes.Compare(key, f.key) > 0 && (f.leaf.high == "" || string(key) < f.leaf.high)
}

// search finds the place of a key that the finger reaches.
func (f *finger) search(key []byte) place {
	return f.leaf.searchFrom(place{at: f.end, before: commonBytes(f.key, key)}, key)
}

// splice replaces the bytes from … to-1. It moves the leaf to another block if the present one is
// too small, or a third empty.
func (l *leaf) splice(pool *offheap.Pool, from, to int, with []byte) {
	const smallest = 128 // a smaller block saves too little
	size, old := l.size-(to-from)+len(with), l.block
	moves := size > len(old.Mem) || len(old.Mem) > max(size*3/2, smallest)
	if moves {
		var err error
		if l.block, err = pool.Alloc(max(size, smallest)); err != nil {
			panic(fmt.Sprintf("order: %v", err))
		}
		copy(l.block.Mem, old.Mem[:from])
	}
	copy(l.block.Mem[from+len(with):], old.Mem[to:l.size])
	copy(l.block.Mem[from:], with)
	l.size = size
	if moves {
		pool.Free(old)
	}
}
