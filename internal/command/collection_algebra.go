package command

// This file has the unions, intersections and differences. The commands on sets are those on sorted
// sets without the scores.

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"iter"
	"math"
	"math/bits"
	"slices"

	"github.com/raftcask/raftcask/internal/command/internal/members"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/sys/threshold"
)

var (
	resultLimited = differs("The result must fit the limit for a reply.")
	storeLimited  = differs("The result is limited to 512 MiB.")
	eitherLimited = differs("The result is limited to 64 MiB, or 512 MiB if it is stored.")
)

const weighted = "numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE SUM|MIN|MAX]"

var algebraRows = slices.Concat(
	typed("set",
		row("sunion", -2, Read, read, allKeys(reads), "", "1.0.0", "key [key ...]", "Return the members that are in any of the sets.", union.listSets, Computes, unordered),
		row("sinter", -2, Read, read, allKeys(reads), "", "1.0.0", "key [key ...]", "Return the members that are in all of the sets.", intersection.listSets, Computes, unordered),
		row("sdiff", -2, Read, read, allKeys(reads), "", "1.0.0", "key [key ...]", "Return the members that are only in the first set.", difference.listSets, Computes, unordered),
		row("sunionstore", -3, Write, grow, storesKeys(overwrites), "", "1.0.0", "destination key [key ...]", "Store the result of SUNION.", union.storeSets, storeLimited),
		row("sinterstore", -3, Write, grow, storesKeys(updates|creates), "", "1.0.0", "destination key [key ...]", "Store the result of SINTER.", intersection.storeSets, storeLimited),
		row("sdiffstore", -3, Write, grow, storesKeys(overwrites), "", "1.0.0", "destination key [key ...]", "Store the result of SDIFF.", difference.storeSets, storeLimited),
		row("sintercard", -3, Read, read, counted(1, reads), "", "7.0.0", "numkeys key [key ...] [LIMIT limit]", "Count the members that are in all of the sets.", runSInterCard, Computes),
	),
	typed("sorted-set",
		row("zunion", -3, Read, read, counted(1, reads), "", "6.2.0", weighted+" [WITHSCORES]", "Return the members that are in any of the sorted sets.", union.listSorted, Computes, resultLimited),
		row("zinter", -3, Read, read, counted(1, reads), "", "6.2.0", weighted+" [WITHSCORES]", "Return the members that are in all of the sorted sets.", intersection.listSorted, Computes, resultLimited),
		row("zdiff", -3, Read, read, counted(1, reads), "", "6.2.0", "numkeys key [key ...] [WITHSCORES]", "Return the members that are only in the first sorted set.", difference.listSorted, Computes, resultLimited),
		row("zunionstore", -4, Write, grow, storesCounted, "", "2.0.0", "destination "+weighted, "Store the result of ZUNION.", union.storeSorted, storeLimited),
		row("zinterstore", -4, Write, grow, storesCounted, "", "2.0.0", "destination "+weighted, "Store the result of ZINTER.", intersection.storeSorted, storeLimited),
		row("zdiffstore", -4, Write, grow, storesCounted, "", "6.2.0", "destination numkeys key [key ...]", "Store the result of ZDIFF.", difference.storeSorted, storeLimited),
		row("zintercard", -3, Read, read, counted(1, reads), "", "7.0.0", "numkeys key [key ...] [LIMIT limit]", "Count the members that are in all of the sorted sets.", runZInterCard, Computes),
	),
)

func storesKeys(a Access) []keyRange { return slices.Concat(oneKey(a), keysAt(2, -1, 1, reads)) }

var storesCounted = slices.Concat(oneKey(overwrites), counted(2, reads))

// operation is the middle of the names of its commands.
type operation string

const (
	union        operation = "union"
	intersection operation = "inter"
	difference   operation = "diff"
)

// operand is a set or a sorted set. The members of a set have the score 1.
type operand struct {
	*collection
	kind   keyspace.Kind
	weight float64
}

func (o operand) size() int { return lengthOf(o.collection, o.kind) }

func (o operand) score(member []byte) (float64, bool) {
	if o.kind == keyspace.Set {
		return 1, hashOf(o.collection).Has(member)
	}
	return sortedOf(o.collection).Score(member)
}

func (o operand) all(yield func([]byte, float64) bool) {
	if o.kind == keyspace.SortedSet {
		sortedOf(o.collection).Range(0, o.size(), false)(yield)
		return
	}
	hashOf(o.collection).All()(func(member, _ []byte) bool { return yield(member, 1) })
}

// scan visits the members whose hashes are from … to-1. It returns false as soon as visit does.
func (o operand) scan(from, to uint64, visit func(member []byte, score float64) bool) (more bool) {
	more = true
	inRange := func(member []byte, score float64) bool {
		if !more || to < members.Cursors && members.Cursor(member) >= to {
			return false
		}
		more = visit(member, score)
		return more
	}
	switch {
	case from == 0 && to >= members.Cursors: // a sorted set then comes in its order, which speeds up a later sort
		o.all(inRange)
	case o.kind == keyspace.SortedSet:
		sortedOf(o.collection).Scan(from, inRange)
	default:
		hashOf(o.collection).Scan(from, func(member, _ []byte) bool { return inRange(member, 1) })
	}
	return more
}

// combination is the input of an operation.
type combination struct {
	operands  []operand
	aggregate func(a, b float64) float64
	steps     int // members that were read or looked up
	tx        Tx
}

// maxSteps limits the work of an operation. Its result does not: it may be empty, and a command may
// name one large key a million times.
const maxSteps = 1 << 26

var errTooManySteps = *refuse("the command would examine more than %d members", maxSteps)

func (in *combination) step(member []byte) {
	spend(in.tx, len(member))
	if in.steps++; in.steps > maxSteps {
		panic(errTooManySteps)
	}
}

// openOperands opens keys that must be sets, or one of the other kinds.
func openOperands(tx Tx, keys [][]byte, others ...keyspace.Kind) *combination {
	in := &combination{operands: make([]operand, len(keys)), aggregate: sumScores, tx: tx}
	opened := map[string]operand{} // so that a key that is named often takes its memory once
	for i, key := range keys {
		o, known := opened[string(key)]
		if !known {
			o.collection, o.kind = openOneOf(tx, key, keyspace.Set, others...)
			o.weight = 1
			opened[string(key)] = o
		}
		in.operands[i] = o
	}
	return in
}

// openOneOf opens a key that may have one of several kinds.
func openOneOf(tx Tx, key []byte, kind keyspace.Kind, others ...keyspace.Kind) (*collection, keyspace.Kind) {
	holdSnapshot(tx)
	if meta, _ := tx.Lookup(key); slices.Contains(others, meta.Kind.Type()) {
		kind = meta.Kind.Type()
	}
	return openCollection(tx, key, kind), kind
}

// orZero replaces NaN by 0, as Redis does for inf - inf and for 0 × inf.
func orZero(f float64) float64 {
	if math.IsNaN(f) {
		return 0
	}
	return f
}

func sumScores(a, b float64) float64 { return orZero(a + b) }

// minScore and maxScore pass over a b that is NaN, unlike min and max.
func minScore(a, b float64) float64 {
	if b < a {
		return b
	}
	return a
}

func maxScore(a, b float64) float64 { return -minScore(-a, -b) }

// of yields the members of the result, in any order.
func (op operation) of(in *combination) iter.Seq2[[]byte, float64] {
	if op == difference {
		return in.difference
	}
	// An intersection examines only the smallest operand. Redis adds the scores of a union in this
	// order too, which decides their last digit.
	slices.SortStableFunc(in.operands, func(a, b operand) int { return cmp.Compare(a.size(), b.size()) })
	if op == union {
		return in.union
	}
	return in.intersection
}

// difference takes time for the members of its operands, and not for their product. It reads the
// operands that are no larger than the first one into a map, and looks members up in the others.
func (in *combination) difference(yield func([]byte, float64) bool) {
	first := in.operands[0]
	small, large := in.subtrahends()
	gone := memberSet{}
	isGone := func(member []byte, _ float64) bool {
		spend(in.tx, len(member))
		return gone.has(member)
	}
parts:
	for from, to := range partsOf(small) {
		clear(gone)
		count := stored(in.tx)
		for i, o := range small {
			// A look at whether anything is left may read the whole part, so these get rarer.
			if bits.OnesCount(uint(i)) == 1 && first.scan(from, to, isGone) {
				continue parts
			}
			o.scan(from, to, func(member []byte, _ float64) bool {
				in.step(member)
				count(gone.add(member))
				return true
			})
		}
		more := first.scan(from, to, func(member []byte, score float64) bool {
			return isGone(member, score) || in.anyHas(large, member) || yield(member, score)
		})
		if !more {
			return
		}
	}
}

// subtrahends returns the operands after the first, each only once. The large ones have more members
// than the first.
func (in *combination) subtrahends() (small, large []operand) {
	seen := map[*collection]bool{}
	for _, o := range in.operands[1:] {
		switch {
		case seen[o.collection] || o.size() == 0:
		case o.size() > in.operands[0].size():
			large = append(large, o)
		default:
			small = append(small, o)
		}
		seen[o.collection] = true
	}
	return small, large
}

func (in *combination) anyHas(operands []operand, member []byte) bool {
	return slices.ContainsFunc(operands, func(o operand) bool {
		in.step(member)
		_, found := o.score(member)
		return found
	})
}

// memberSet keeps a long member as its SHA-256, so that its memory does not depend on the lengths.
type memberSet map[string]struct{}

// add returns about how many bytes the member takes in the set.
func (s memberSet) add(member []byte) (size int) {
	const entryBytes = 32
	if len(member) >= sha256.Size {
		member = new(sha256.Sum256(member))[:]
	}
	s[string(member)] = struct{}{}
	return len(member) + entryBytes
}

func (s memberSet) has(member []byte) bool {
	if len(s) > 0 && len(member) >= sha256.Size {
		member = new(sha256.Sum256(member))[:]
	}
	_, found := s[string(member)]
	return found
}

func (in *combination) intersection(yield func([]byte, float64) bool) {
members:
	for member, score := range in.operands[0].all {
		score = orZero(score * in.operands[0].weight)
		for _, o := range in.operands[1:] {
			in.step(member)
			other, found := o.score(member)
			if !found {
				continue members
			}
			score = in.aggregate(score, other*o.weight)
		}
		if !yield(member, score) {
			return
		}
	}
}

// partMembers is about how many members a union or a difference has in its map at a time.
const partMembers = 1 << 15

// partsOf yields the ranges of hashes in which to read operands, each as from … to-1. Each part
// looks into each operand, so many operands make larger parts.
func partsOf(operands []operand) iter.Seq2[uint64, uint64] {
	all := 0
	for _, o := range operands {
		all += o.size()
	}
	if all > maxSteps {
		panic(errTooManySteps)
	}
	width := members.Cursors/uint64(1+all/max(threshold.Count(partMembers), 16*len(operands))) + 1
	return func(yield func(from, to uint64) bool) {
		for from := uint64(0); from < members.Cursors; from += width {
			if !yield(from, from+width) {
				return
			}
		}
	}
}

func (in *combination) union(yield func([]byte, float64) bool) {
	count := stored(in.tx) // a listing has its own, lower limit
	scores := map[string]float64{}
	for from, to := range partsOf(in.operands) {
		for _, o := range in.operands {
			o.scan(from, to, func(member []byte, score float64) bool {
				in.step(member)
				score = orZero(score * o.weight)
				if old, found := scores[string(member)]; found {
					score = in.aggregate(old, score)
				} else {
					count(len(member))
				}
				scores[string(member)] = score
				return true
			})
		}
		for member, score := range scores {
			if !yield([]byte(member), score) {
				return
			}
		}
		clear(scores)
	}
}

// within passes a result on, and ends the command if count finds it too large.
func within(result iter.Seq2[[]byte, float64], count func(n int)) iter.Seq2[[]byte, float64] {
	return func(yield func([]byte, float64) bool) {
		result(func(member []byte, score float64) bool {
			count(len(member))
			return yield(member, score)
		})
	}
}

// collect returns a result, or ends the command if it is too large. It copies the members, because
// each would keep a whole node in memory.
func collect(result iter.Seq2[[]byte, float64], count func(n int)) (all []members.Scored) {
	for member, score := range result {
		count(len(member))
		all = append(all, members.Scored{Member: bytes.Clone(member), Score: score})
	}
	return all
}

// countIntersection counts a result. A limit of 0 is none.
func countIntersection(limit int64, in *combination) Reply {
	result := intersection.of(in)
	in.operands[0].Expect(limit)
	var n int64
	for range result {
		if n++; n == limit {
			break
		}
	}
	return Int(n)
}

func (op operation) listSets(tx Tx, args [][]byte) Reply {
	l := newListing(tx)
	for member := range op.of(openOperands(tx, args[1:])) {
		l.add(member)
	}
	return l.Reply().as(formSet)
}

func (op operation) storeSets(tx Tx, args [][]byte) Reply {
	result, n := within(op.of(openOperands(tx, args[2:])), stored(tx)), 0
	store(tx, args[1], keyspace.Set, eventSet, "s"+string(op)+"store", func(c *collection) {
		hashOf(c).Fill(func(yield func(name, value []byte) bool) {
			result(func(member []byte, _ float64) bool { return yield(member, nil) })
		})
		n = c.Len()
	})
	return Int(int64(n))
}

func runSInterCard(tx Tx, args [][]byte) Reply {
	n := atLeast(1, args[1], "numkeys should be greater than 0")
	if n > int64(len(args)-2) {
		return Err("ERR Number of keys can't be greater than number of args")
	}
	limit := parseCardLimit(args[2+n:])
	return countIntersection(limit, openOperands(tx, args[2:2+n]))
}

func parseCardLimit(args [][]byte) (limit int64) {
	for ; len(args) > 0; args = args[2:] {
		if len(args) == 1 || !IsWord(args[0], "LIMIT") {
			panic(errSyntax)
		}
		limit = atLeast(0, args[1], "LIMIT can't be negative")
	}
	return limit
}

// openCounted opens "numkeys key [key ...]" for a command, and returns the arguments after them.
func openCounted(tx Tx, name string, args [][]byte) (in *combination, rest [][]byte) {
	switch n := integer(args[0]); {
	case n < 1:
		panic(Err("ERR at least 1 input key is needed for '" + name + "' command"))
	case n < int64(len(args)):
		return openOperands(tx, args[1:1+n], keyspace.SortedSet), args[1+n:]
	}
	panic(errSyntax)
}

var errWeight = Err("ERR weight value is not a float")

// parseOptions reads WEIGHTS, AGGREGATE and, for a command that lists its result, WITHSCORES.
func (in *combination) parseOptions(op operation, args [][]byte, lists bool) (withScores bool) {
	for ; len(args) > 0; args = args[1:] {
		switch word := args[0]; {
		case IsWord(word, "WITHSCORES") && lists:
			withScores = true
		case IsWord(word, "WEIGHTS") && op != difference && len(args) > len(in.operands):
			for i := range in.operands {
				args = args[1:]
				in.operands[i].weight = parseScore(args[0], &errWeight)
			}
		case IsWord(word, "AGGREGATE") && op != difference && len(args) > 1:
			switch args = args[1:]; {
			case IsWord(args[0], "SUM"):
				in.aggregate = sumScores
			case either(args[0], "MIN", "MAX"):
				in.aggregate = maxScore
			default:
				in.aggregate = minScore
			}
		default:
			panic(errSyntax)
		}
	}
	return withScores
}

func (op operation) listSorted(tx Tx, args [][]byte) Reply {
	in, rest := openCounted(tx, "z"+string(op), args[1:])
	l := scoreListing{newListing(tx), in.parseOptions(op, rest, true)}
	all := collect(op.of(in), replySize(tx))
	slices.SortFunc(all, func(a, b members.Scored) int {
		return cmp.Or(cmp.Compare(a.Score, b.Score), bytes.Compare(a.Member, b.Member))
	})
	for _, s := range all {
		l.addMember(s.Member, s.Score)
	}
	return l.reply()
}

func (op operation) storeSorted(tx Tx, args [][]byte) Reply {
	name := "z" + string(op) + "store"
	in, rest := openCounted(tx, name, args[2:])
	in.parseOptions(op, rest, false)
	return storeSorted(tx, args[1], name, op.of(in))
}

// storeSorted replaces a key by a result, whose members must all differ.
func storeSorted(tx Tx, key []byte, event string, result iter.Seq2[[]byte, float64]) Reply {
	n := 0
	store(tx, key, keyspace.SortedSet, eventZset, event, func(c *collection) {
		sortedOf(c).Fill(within(result, stored(tx)))
		n = sortedOf(c).Len()
	})
	return Int(int64(n))
}

func runZInterCard(tx Tx, args [][]byte) Reply {
	in, rest := openCounted(tx, "zintercard", args[1:])
	return countIntersection(parseCardLimit(rest), in)
}
