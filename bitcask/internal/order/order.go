// Package order is a sorted set of byte strings that takes little memory.
//
//	var s order.Set
//	defer s.Clear()
//	s.Add(key)
//	s.Ascend(from, func(key []byte) (more bool) { … })
//
// A B-tree points to leaves of up to 2 KiB, which are outside the garbage-collected heap. In a
// leaf, each key leaves out the beginning that it shares with the key before it:
//
//	uvarint shared | uvarint len(rest) | rest
//
// A leaf's memory follows its contents, so leaves need not be full. BenchmarkAdd gives the bytes
// for a key. A B-tree of strings would need 73 bytes for a key of 40, all of it on the heap.
//
// Several goroutines may call Ascend and Bytes at once. The other methods need the set for
// themselves. Methods panic if the system has no memory left.
package order

import (
	"bytes"
	"unsafe"

	"github.com/google/btree"

	"github.com/raftcask/raftcask/bitcask/internal/offheap"
)

const (
	// leafBytes is the size at which a leaf is split. Its first key does not count, so that long
	// keys with a common beginning share a leaf.
	leafBytes = 2 << 10
	// leastBytes is the size below which a leaf passes its keys to the one before it.
	leastBytes = leafBytes / 8
	// degree gives the B-tree's nodes up to 63 leaves.
	degree = 32
)

// Set is a sorted set. The zero value is empty.
type Set struct {
	tree      *btree.BTreeG[branch] // nil until the first Add
	pool      offheap.Pool
	heapBytes int64  // memory of the branches
	scratch   []byte // for new entries
	finger    finger
	batch     *Batch // must learn of all removals; nil if none is open
}

// branch points to the leaf with the keys from low on, up to the low of the next branch. The first
// branch has an empty low, and is never removed.
type branch struct {
	low  string
	leaf *leaf
}

// bytes estimates the memory of a branch. The B-tree's nodes are about two thirds full.
func (b branch) bytes() int64 {
	return int64(len(b.low)) + int64(unsafe.Sizeof(b)*3/2+unsafe.Sizeof(*b.leaf))
}

// Add adds a copy of key, unless the set has it.
func (s *Set) Add(key []byte) {
	if s.tree == nil {
		s.tree = btree.NewG(degree, func(a, b branch) bool { return a.low < b.low })
		s.attach("", "", nil)
	}
	l, p := s.locate(key)
	if p.found {
		return
	}
	s.scratch = appendEntry(s.scratch[:0], p.before, key[p.before:])
	s.finger = finger{l, append(s.finger.key[:0], key...), p.at + len(s.scratch)}
	end := p.at
	if p.at < l.size { // the next key may share more with this one than with the one before
		next := l.entry(p.at)
		cut := p.after - next.shared
		s.scratch = appendHeader(s.scratch, p.after, len(next.rest)-cut)
		end = next.end - len(next.rest) + cut
	}
	l.splice(&s.pool, p.at, end, s.scratch)
	if l.size > leafBytes && l.size-l.entry(0).end > leafBytes {
		s.split(l)
		s.finger.leaf = nil
	}
}

// Remove removes key, if the set has it.
func (s *Set) Remove(key []byte) {
	if s.batch != nil {
		s.batch.removed[string(key)] = struct{}{}
	}
	if s.tree == nil {
		return
	}
	b := s.find(key)
	l := b.leaf
	p := l.search(key)
	if !p.found {
		return
	}
	s.finger.leaf = nil
	gone := l.entry(p.at)
	end := gone.end
	s.scratch = s.scratch[:0]
	if end < l.size {
		if next := l.entry(end); next.shared > gone.shared { // the next key needs bytes of this one
			lent := gone.rest[:next.shared-gone.shared]
			s.scratch = append(appendHeader(s.scratch, gone.shared, len(lent)+len(next.rest)), lent...)
			end = next.end - len(next.rest)
		}
	}
	l.splice(&s.pool, p.at, end, s.scratch)
	if l.size < leastBytes && b.low != "" {
		s.dissolve(b)
	}
}

// RemoveRange removes the keys from the first argument up to, but not including, the second one. If
// that is nil, the range has no end. It takes time for each leaf, and not for each key.
func (s *Set) RemoveRange(from, to []byte) {
	if s.batch != nil {
		s.batch.noteRange(from, to)
	}
	if s.tree == nil {
		return
	}
	s.finger.leaf = nil
	var inside []branch // those that begin in the range
	s.tree.AscendGreaterOrEqual(branch{low: string(from)}, func(b branch) bool {
		if to != nil && b.low >= string(to) {
			return false
		}
		inside = append(inside, b)
		return true
	})
	for _, b := range inside[:max(len(inside)-1, 0)] { // the last one may reach beyond the range
		if b.low != "" {
			s.tree.Delete(b)
			s.heapBytes -= b.bytes()
			s.pool.Free(b.leaf.block)
		}
	}
	var rest [][]byte // of the leaves at both ends
	s.Ascend(from, func(key []byte) bool {
		if to != nil && bytes.Compare(key, to) >= 0 {
			return false
		}
		rest = append(rest, bytes.Clone(key))
		return true
	})
	for _, key := range rest {
		s.Remove(key)
	}
}

// Ascend calls fn for the keys from the given one on, in order, until fn returns false. The key is
// valid only during the call. fn must not change the set.
func (s *Set) Ascend(from []byte, fn func(key []byte) (more bool)) {
	if s.tree == nil {
		return
	}
	var key []byte
	reached := false
	s.tree.AscendGreaterOrEqual(s.find(from), func(b branch) bool {
		for at := 0; at < b.leaf.size; {
			key, at = b.leaf.next(key, at)
			if reached = reached || bytes.Compare(key, from) >= 0; reached && !fn(key) {
				return false
			}
		}
		return true
	})
}

// Clear removes all keys, those of a batch too, and frees their memory.
func (s *Set) Clear() {
	s.batch = nil
	if s.tree == nil {
		return
	}
	s.tree.Ascend(func(b branch) bool {
		s.pool.Free(b.leaf.block)
		return true
	})
	s.tree, s.heapBytes, s.finger.leaf = nil, 0, nil
}

// Bytes returns the memory of the set, on the heap and outside it.
func (s *Set) Bytes() int64 { return s.pool.Bytes() + s.heapBytes }

// locate returns the leaf and the place to which a key belongs.
func (s *Set) locate(key []byte) (*leaf, place) {
	if s.finger.reaches(key) {
		return s.finger.leaf, s.finger.search(key)
	}
	l := s.find(key).leaf
	return l, l.search(key)
}

// find returns the branch to which a key belongs.
func (s *Set) find(key []byte) (found branch) {
	s.tree.DescendLessOrEqual(branch{low: unsafe.String(unsafe.SliceData(key), len(key))}, func(b branch) bool {
		found = b
		return false
	})
	return found
}

// attach adds a leaf with a copy of the entries.
func (s *Set) attach(low, high string, entries []byte) {
	b := branch{low, &leaf{high: high}}
	b.leaf.splice(&s.pool, 0, 0, entries)
	s.tree.ReplaceOrInsert(b)
	s.heapBytes += b.bytes()
}

// split moves the second half of a leaf into a new one.
func (s *Set) split(l *leaf) {
	key, at := l.next(nil, 0)
	for middle := (at + l.size) / 2; l.entry(at).end <= middle; {
		key, at = l.next(key, at)
	}
	shared := l.entry(at).shared
	key, end := l.next(key, at)
	s.scratch = append(appendEntry(s.scratch[:0], 0, key), l.block.Mem[end:l.size]...)
	low := string(key[:shared+1]) // the shortest string that is above the key before
	s.attach(low, l.high, s.scratch)
	l.high = low
	l.splice(&s.pool, at, l.size, nil)
}

// dissolve removes a branch, and adds its keys again.
func (s *Set) dissolve(b branch) {
	s.tree.Delete(b)
	s.heapBytes -= b.bytes()
	var key []byte
	for at := 0; at < b.leaf.size; {
		key, at = b.leaf.next(key, at)
		s.Add(key)
	}
	s.pool.Free(b.leaf.block)
}
