// Package spans finds the spans that hold a key, in a time that depends on the matches and hardly
// on the number of spans.
//
//	var index spans.Index[*watch]
//	entry := index.Add(span, w)
//	index.Holding(key, func(w *watch) { … })
//	index.Remove(entry)
//
// It is an interval tree: a treap that is ordered by the first keys, and in which each entry knows
// the farthest end below it. An Index is not safe for concurrent use.
package spans

import (
	"bytes"
	"cmp"
	"math/rand/v2"

	"github.com/raftcask/raftcask/internal/data/mvcc"
)

// Index has a value for each span. The zero value is empty.
type Index[T any] struct {
	root  *Entry[T]
	added uint64
}

// Entry is a span in an Index.
type Entry[T any] struct {
	value       T
	key         []byte
	end         end
	farthest    end    // of this entry and those below it
	order       uint64 // among entries with equal keys
	priority    uint32
	left, right *Entry[T]
}

// end is the first key after a span; nil if there is none.
type end []byte

func (e end) above(key []byte) bool { return e == nil || bytes.Compare(key, e) < 0 }

// Add adds a span, whose keys nobody may modify afterwards.
func (x *Index[T]) Add(span mvcc.Span, value T) *Entry[T] {
	x.added++
	e := &Entry[T]{value: value, key: span.Key, end: span.End, order: x.added, priority: rand.Uint32()}
	switch string(span.End) {
	case "":
		e.end = append(span.Key[:len(span.Key):len(span.Key)], 0)
	case "\x00":
		e.end = nil
	}
	below, above := x.root.split(e)
	x.root = below.join(e.update()).join(above)
	return e
}

// Remove removes an entry that Add has returned.
func (x *Index[T]) Remove(e *Entry[T]) { x.root = x.root.without(e) }

// Empty reports whether the index has no span.
func (x *Index[T]) Empty() bool { return x.root == nil }

// Holding passes the value of each span that holds a key, ordered by the first keys of the spans.
// visit must not change the index.
func (x *Index[T]) Holding(key []byte, visit func(T)) { x.root.holding(key, visit) }

// Values returns all values, in the order of Holding.
func (x *Index[T]) Values() []T { return x.root.appendValues(nil) }

func (e *Entry[T]) holding(key []byte, visit func(T)) {
	for ; e != nil && e.farthest.above(key); e = e.right {
		if e.left.holding(key, visit); bytes.Compare(key, e.key) < 0 {
			return
		}
		if e.end.above(key) {
			visit(e.value)
		}
	}
}

func (e *Entry[T]) appendValues(values []T) []T {
	for ; e != nil; e = e.right {
		values = append(e.left.appendValues(values), e.value)
	}
	return values
}

func (e *Entry[T]) before(other *Entry[T]) bool {
	return cmp.Or(bytes.Compare(e.key, other.key), cmp.Compare(e.order, other.order)) < 0
}

// update must follow each change of the children.
func (e *Entry[T]) update() *Entry[T] {
	e.farthest = e.end
	for _, child := range [...]*Entry[T]{e.left, e.right} {
		if child != nil && e.farthest != nil && child.farthest.above(e.farthest) {
			e.farthest = child.farthest
		}
	}
	return e
}

// split returns the trees of the entries before and after a new one.
func (e *Entry[T]) split(at *Entry[T]) (below, above *Entry[T]) {
	switch {
	case e == nil:
		return nil, nil
	case e.before(at):
		e.right, above = e.right.split(at)
		return e.update(), above
	}
	below, e.left = e.left.split(at)
	return below, e.update()
}

// join is the inverse of split.
func (e *Entry[T]) join(above *Entry[T]) *Entry[T] {
	switch {
	case e == nil || above == nil:
		return cmp.Or(e, above)
	case e.priority > above.priority:
		e.right = e.right.join(above)
		return e.update()
	}
	above.left = e.join(above.left)
	return above.update()
}

func (e *Entry[T]) without(gone *Entry[T]) *Entry[T] {
	switch {
	case e == gone:
		return e.left.join(e.right)
	case e.before(gone):
		e.right = e.right.without(gone)
	default:
		e.left = e.left.without(gone)
	}
	return e.update()
}
