package tree

// This file visits ranges of items.

import (
	"cmp"
	"iter"
)

// Ascend yields the items with the ranks from … to-1, as far as they exist. The tree must not
// change meanwhile. Ascend does not keep the nodes that it reads. A caller that may stop early
// must call Expect first.
func (t *Tree) Ascend(from, to int) iter.Seq2[int, Item] { return t.items(from, to, false) }

// Descend is like Ascend, but begins at to-1.
func (t *Tree) Descend(from, to int) iter.Seq2[int, Item] { return t.items(from, to, true) }

func (t *Tree) items(from, to int, backward bool) iter.Seq2[int, Item] {
	return func(yield func(int, Item) bool) {
		w := t.beginWalk(from, to, backward, asWhole)
		t.visit(t.root, 0, t.count, w, func(rank int, item Ref) bool { return yield(rank, item.Item()) })
	}
}

// Refs is Ascend or Descend for a caller that may not need the whole items.
func (t *Tree) Refs(from, to int, backward bool) iter.Seq2[int, Ref] {
	return func(yield func(int, Ref) bool) {
		t.visit(t.root, 0, t.count, t.beginWalk(from, to, backward, inParts), yield)
	}
}

// walk is a visit of the ranks from … to-1.
type walk struct {
	from, to int
	backward bool
	need     extent
	expected int // items
}

func (t *Tree) beginWalk(from, to int, backward bool, need extent) walk {
	w := walk{from: max(from, 0), to: min(to, t.count), backward: backward, need: need, expected: cmp.Or(t.expected, t.count)}
	t.expected = 0
	return w
}

// visit yields the wanted items of a node that has the ranks first … end-1.
func (t *Tree) visit(n *node, first, end int, w walk, yield func(int, Ref) bool) bool {
	from, to := max(w.from, first), min(w.to, end)
	if from >= to {
		return true
	}
	if n.level > 0 {
		return t.visitChildren(n, first, end, w, yield)
	}
	for k := range to - from {
		rank := from + k
		if w.backward {
			rank = to - 1 - k
		}
		if !yield(rank, Ref{t, n, rank - first}) {
			return false
		}
	}
	return true
}

func (t *Tree) visitChildren(n *node, first, end int, w walk, yield func(int, Ref) bool) bool {
	from, to := max(w.from, first), min(w.to, end)
	rank, direction := from, 1
	if w.backward {
		rank, direction = to-1, -1
	}
	i, before := n.childAt(rank - first)
	for fetched := 0; ; i += direction {
		at, next := first+before, first+before+n.countOf(i)
		if passed := w.passed(at, next); passed >= fetched && (at > from || next < to) {
			fetched = t.fetchChildren(n, first, w, passed)
		}
		kept := *n.below(i) != nil
		below := t.peek(n, i, w.need, nil)
		more := t.visit(below, at, next, w, yield)
		if !kept {
			recycle(below)
		}
		switch {
		case !more, w.backward && at <= from, !w.backward && next >= to:
			return more
		case w.backward:
			before -= n.countOf(i - 1)
		default:
			before += n.countOf(i)
		}
	}
}
