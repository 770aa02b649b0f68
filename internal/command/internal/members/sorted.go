package members

import (
	"bytes"
	"encoding/binary"
	"iter"
	"math"

	"github.com/raftcask/raftcask/internal/data/tree"
)

// Sorted is a sorted set. Each member has two items, so the first half of the tree is in the order
// of the hashes, and the second half in the order of the scores. No score may be NaN.
type Sorted struct{ Tree *tree.Tree }

// Scored is an element of a Sorted.
type Scored struct {
	Member []byte
	Score  float64
}

const (
	byName     = "m"
	byScore    = "s"
	scoreBytes = 8
)

// Sortable maps scores to numbers in the same order. It takes -0 for 0.
func Sortable(score float64) uint64 {
	if score < 0 {
		return ^math.Float64bits(score)
	}
	return math.Float64bits(score) | 1<<63
}

// scoreOf reads a score that Sortable has mapped.
func scoreOf(b []byte) float64 {
	bits := binary.BigEndian.Uint64(b)
	if bits>>63 == 0 {
		return math.Float64frombits(^bits)
	}
	return math.Float64frombits(bits &^ (1 << 63))
}

func scored(score uint64, member []byte) []byte {
	key := make([]byte, 0, len(byScore)+scoreBytes+len(member)+1)
	return append(binary.BigEndian.AppendUint64(append(key, byScore...), score), member...)
}

// itemsOf returns the two items of a member.
func itemsOf(member []byte, score float64) (named, ordered tree.Item) {
	key := scored(Sortable(score), member)
	return tree.Item{Key: hashed(byName, member), Value: key[len(byScore):][:scoreBytes:scoreBytes]}, tree.Item{Key: key}
}

// Len counts the members.
func (z Sorted) Len() int { return z.Tree.Len() / 2 }

// Score returns the score of a member.
func (z Sorted) Score(member []byte) (score float64, ok bool) {
	value, ok := z.Tree.Get(hashed(byName, member))
	if !ok {
		return 0, false
	}
	return scoreOf(value), true
}

// Put adds a member, or changes its score.
func (z Sorted) Put(member []byte, score float64) {
	named, ordered := itemsOf(member, score)
	if old, existed := z.Tree.Swap(named.Key, named.Value); existed {
		z.Tree.RemovePresent(scored(binary.BigEndian.Uint64(old), member))
	}
	z.Tree.PutMissing(ordered.Key)
}

// Fill puts members into an empty set; see Tree.Fill. If a member comes twice, the tree gets fewer
// than two items for each, and must not be saved.
func (z Sorted) Fill(all iter.Seq2[[]byte, float64]) {
	var pile Pile
	var bits [scoreBytes]byte
	for member, score := range all {
		pile.Add(Cursor(member), member, binary.BigEndian.AppendUint64(bits[:0], Sortable(score)))
	}
	z.Tree.Fill(func(yield func(tree.Item) bool) {
		for key, score := range pile.byName(byName) {
			if !yield(tree.Item{Key: key, Value: score}) {
				return
			}
		}
		for i := range pile.refs {
			_, score := pile.At(i)
			pile.refs[i].order = binary.BigEndian.Uint64(score)
		}
		pile.Sort()
		key := []byte(byScore)
		for i := range pile.Len() {
			member, score := pile.At(i)
			if key = append(append(key[:len(byScore)], score...), member...); !yield(tree.Item{Key: key}) {
				return
			}
		}
	})
}

// Remove deletes a member, and reports whether it existed.
func (z Sorted) Remove(member []byte) bool {
	old, existed := z.Tree.Take(hashed(byName, member))
	if existed {
		z.Tree.Remove(scored(binary.BigEndian.Uint64(old), member))
	}
	return existed
}

// Delete removes the members with the ranks from … to-1. It takes time for these, or for the others
// if they are fewer. So it may write more than it knows to have freed; see Tree.Grew.
func (z Sorted) Delete(from, to int) {
	if to-from == z.Len() {
		z.Tree.Delete(0, z.Tree.Len())
		return
	}
	if names, few := z.namesOutside(from, to); few {
		z.keepOnly(from, to, names)
		return
	}
	z.ReadAhead(from, to)
	const step = 1024 // members that are in memory at a time
	for left := to - from; left > 0; left -= step {
		n, half := min(left, step), z.Len()
		names := make([][]byte, 0, n)
		for member := range z.Range(from, from+n, false) {
			names = append(names, hashed(byName, member))
		}
		z.Tree.Gather(len(names), func(i int) []byte { return names[i] })
		z.Tree.Delete(half+from, half+from+n)
		for _, name := range names {
			z.Tree.Remove(name)
		}
	}
}

// The names that stay are written anew only if they take less than bytesPerRemoved for each member
// that goes, and less than maxRewrittenBytes in all, which leaves room in one log entry.
const (
	bytesPerRemoved   = 256
	maxRewrittenBytes = 48 << 20
)

// namesOutside returns the members outside of a range, each with its hash and its score. It returns
// false if writing them would cost more than looking up the members inside.
func (z Sorted) namesOutside(from, to int) (names *Pile, few bool) {
	removed := to - from
	if z.Len()-removed >= removed {
		return nil, false
	}
	names, room := &Pile{}, min(removed*bytesPerRemoved, maxRewrittenBytes)
	for _, part := range [][2]int{{0, from}, {to, z.Len()}} {
		for _, item := range z.Tree.Refs(z.Len()+part[0], z.Len()+part[1], false) {
			room -= item.Size() + hashBytes // the size of its other item
			if room < 0 {
				return nil, false
			}
			key := item.Key()[len(byScore):]
			score, member := key[:scoreBytes], key[scoreBytes:]
			names.Add(Cursor(member), member, score)
		}
	}
	return names, true
}

// keepOnly cuts a range out of the order of scores, and replaces the whole order of hashes by the
// given names. Most old nodes become trash without being read. The names are put from the last to
// the first, because a tree that grows at its front fills its leaves.
func (z Sorted) keepOnly(from, to int, names *Pile) {
	half := z.Len()
	z.Tree.Delete(half+from, half+to)
	z.Tree.Delete(0, half)
	names.Sort()
	for i := names.Len() - 1; i >= 0; i-- {
		member, score := names.At(i)
		z.Tree.Put(hashed(byName, member), score)
	}
}

// At returns the member with that rank, and its score.
func (z Sorted) At(rank int) (member []byte, score float64) { return parse(z.Tree.At(z.Len() + rank)) }

// ScoreAt is At without the member.
func (z Sorted) ScoreAt(rank int) float64 {
	key := z.Tree.RefAt(z.Len() + rank).KeyStart(len(byScore) + scoreBytes)
	return scoreOf(key[len(byScore):])
}

// CompareAt is bytes.Compare for the member with a rank, and a name.
func (z Sorted) CompareAt(rank int, name []byte) int {
	const before = len(byScore) + scoreBytes
	key := z.Tree.RefAt(z.Len() + rank).KeyStart(before + len(name) + 1)
	return bytes.Compare(key[before:], name)
}

func parse(item tree.Item) (member []byte, score float64) {
	return item.Key[len(byScore)+scoreBytes:], scoreOf(item.Key[len(byScore):])
}

// Range yields the members with the ranks from … to-1, or to-1 … from.
func (z Sorted) Range(from, to int, reverse bool) iter.Seq2[[]byte, float64] {
	return func(yield func([]byte, float64) bool) {
		walk := z.Tree.Ascend
		if reverse {
			walk = z.Tree.Descend
		}
		for _, item := range walk(z.Len()+from, z.Len()+to) {
			if !yield(parse(item)) {
				return
			}
		}
	}
}

// Rank counts the members that sort before a member with this score. With after, it counts that
// member too, if it exists.
func (z Sorted) Rank(member []byte, score float64, after bool) int {
	rank, found := z.Tree.Rank(scored(Sortable(score), member))
	if found && after {
		rank++
	}
	return rank - z.Len()
}

// Below counts the members with a lower score. With orEqual, it counts those with this score too.
func (z Sorted) Below(score float64, orEqual bool) int {
	bound := Sortable(score)
	if orEqual {
		bound++
	}
	rank, _ := z.Tree.Rank(scored(bound, nil))
	return rank - z.Len()
}

// Scan is like Hash.Scan.
func (z Sorted) Scan(cursor uint64, visit func(member []byte, score float64) (more bool)) (next uint64) {
	return scan(z.Tree, byName, z.Len(), cursor, func(member []byte, item tree.Ref) bool { return visit(member, scoreOf(item.Value())) })
}
