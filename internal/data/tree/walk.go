package tree

// This file visits ranges of items.

import (
	"bytes"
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
		t.visit(t.root, 0, t.count, t.beginWalk(from, to, backward, asWhole), func(r run) bool {
			t.readWhole(r.leaf)
			for k := range r.items {
				i := r.index(k)
				if !yield(r.first+i, r.leaf.item(i)) {
					return false
				}
			}
			return true
		})
	}
}

// Refs is Ascend or Descend for a caller that may not need the whole items.
func (t *Tree) Refs(from, to int, backward bool) iter.Seq2[int, Ref] {
	return func(yield func(int, Ref) bool) {
		t.visit(t.root, 0, t.count, t.beginWalk(from, to, backward, inParts), func(r run) bool {
			for k := range r.items {
				i := r.index(k)
				if !yield(r.first+i, Ref{t, r.leaf, i}) {
					return false
				}
			}
			return true
		})
	}
}

// Matches is like Refs, but yields only the ranks of the items whose value equals the given one. The
// tree must have no keys.
func (t *Tree) Matches(value []byte, from, to int, backward bool) iter.Seq[int] {
	return func(yield func(int) bool) {
		t.visit(t.root, 0, t.count, t.beginWalk(from, to, backward, inParts), func(r run) bool {
			if len(r.leaf.starts) > 1 && !bytes.Contains(r.leaf.encoded, value) {
				return true
			}
			for k := range r.items {
				i := r.index(k)
				if (Ref{t, r.leaf, i}).is(Item{Value: value}) && !yield(r.first+i) {
					return false
				}
			}
			return true
		})
	}
}

// run is the part of a walk that is in one leaf.
type run struct {
	leaf             *node
	first            int // the rank of the leaf's first item
	items            int
	start, direction int
}

// index returns the place of the run's item k in the leaf.
func (r *run) index(k int) int { return r.start + k*r.direction }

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

// visit yields the runs of a node that has the ranks first … end-1.
func (t *Tree) visit(n *node, first, end int, w walk, yield func(run) bool) bool {
	from, to := max(w.from, first), min(w.to, end)
	if from >= to {
		return true
	}
	rank, direction := from, 1
	if w.backward {
		rank, direction = to-1, -1
	}
	if n.level == 0 {
		return yield(run{leaf: n, first: first, items: to - from, start: rank - first, direction: direction})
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
