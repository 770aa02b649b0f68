package command

// This file has SORT and SORT_RO.

import (
	"bytes"
	"encoding/binary"
	"iter"
	"slices"

	"github.com/raftcask/raftcask/internal/command/internal/members"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/tree"
)

const sortSyntax = "key [BY pattern] [LIMIT offset count] [GET pattern [GET pattern ...]] [ASC|DESC] [ALPHA]"

var sortOptionsOfRow = []option{
	in("list"), in("set"), in("sortedset"), in("dangerous"), fillsPatterns,
	differs("ALPHA compares bytes, whatever the locale. It sorts at most 512 MiB. " +
		"With a `*` in BY or GET, a user who may not read all keys gets NOPERM."),
}

// SORT_RO is of class ReadAll because it reads keys that its arguments do not name.
var sortRows = typed("generic",
	row("sort", -2, Write, grow, append(oneKey(reads), keyRange{step: 1, access: overwrites, locate: locateSortStore}), "", "1.0.0", sortSyntax+" [STORE destination]", "Sort the members of a list, a set or a sorted set.", runSort, sortOptionsOfRow...),
	row("sort_ro", -2, ReadAll, "readonly movablekeys", oneKey(reads), "", "7.0.0", sortSyntax, "Sort the members of a list, a set or a sorted set, without STORE.", runSortRO, append(sortOptionsOfRow, Computes)...),
)

// sortWords yields each option of SORT with the position of its first argument. ACLs and the
// command itself both use it, so that they cannot disagree. An unknown option is "".
func sortWords(args [][]byte) iter.Seq2[string, int] {
	known := []struct {
		word string
		args int
	}{{"ASC", 0}, {"DESC", 0}, {"ALPHA", 0}, {"BY", 1}, {"GET", 1}, {"STORE", 1}, {"LIMIT", 2}}
	return func(yield func(string, int) bool) {
		for i := 2; i < len(args); {
			word, n := "", 0
			for _, k := range known {
				if IsWord(args[i], k.word) && i+k.args < len(args) {
					word, n = k.word, k.args
				}
			}
			if !yield(word, i+1) {
				return
			}
			i += 1 + n
		}
	}
}

func locateSortStore(args [][]byte) (first, last int) {
	first, last = 1, 0
	for word, at := range sortWords(args) {
		if word == "STORE" {
			first, last = at, at
		}
	}
	return first, last
}

// ReadsAnyKey reports whether a call may return keys or values that its arguments do not name. Its
// user must be allowed to read all keys.
func (s *Spec) ReadsAnyKey(args [][]byte) bool {
	if !s.Is(fillsPatterns) {
		return s.Is(ReadsEverything)
	}
	for word, at := range sortWords(args) {
		if (word == "BY" || word == "GET") && bytes.IndexByte(args[at], '*') >= 0 {
			return true
		}
	}
	return false
}

type sortOptions struct {
	by            []byte // nil: the members themselves
	get           [][]byte
	destination   []byte
	stores        bool
	unsorted      bool // BY has a pattern without *
	desc, alpha   bool
	offset, count int64
}

func parseSortOptions(args [][]byte, mayStore bool) sortOptions {
	o := sortOptions{count: -1}
	for word, at := range sortWords(args) {
		switch {
		case word == "ASC" || word == "DESC":
			o.desc = word == "DESC"
		case word == "ALPHA":
			o.alpha = true
		case word == "LIMIT":
			o.offset, o.count = max(integer(args[at]), 0), integer(args[at+1])
		case word == "BY":
			o.by = args[at]
			o.unsorted = o.unsorted || bytes.IndexByte(o.by, '*') < 0
		case word == "GET":
			o.get = append(o.get, args[at])
		case word == "STORE" && mayStore:
			o.destination, o.stores = args[at], true
		default:
			panic(errSyntax)
		}
	}
	if o.get == nil {
		o.get = [][]byte{[]byte("#")}
	}
	return o
}

func runSortRO(tx Tx, args [][]byte) Reply { return parseSortOptions(args, false).run(tx, args[1]) }

func runSort(tx Tx, args [][]byte) Reply { return parseSortOptions(args, true).run(tx, args[1]) }

func (o sortOptions) run(tx Tx, key []byte) Reply {
	if !o.stores {
		result := newValues(tx)
		for value, found := range o.results(tx, key) {
			result.add(bulkOrNil(bytes.Clone(value), found))
		}
		return Array(result.elems...)
	}
	n, count := 0, stored(tx)
	store(tx, o.destination, keyspace.List, eventList, "sortstore", func(c *collection) {
		c.Fill(func(yield func(tree.Item) bool) {
			o.results(tx, key)(func(value []byte, _ bool) bool {
				count(len(value))
				return yield(tree.Item{Value: value})
			})
		})
		n = c.Len()
	})
	return Int(int64(n))
}

// results yields what each GET finds for each member, and whether it finds anything.
func (o sortOptions) results(tx Tx, key []byte) iter.Seq2[[]byte, bool] {
	c, kind := openOneOf(tx, key, keyspace.Set, keyspace.List, keyspace.SortedSet)
	// Redis sorts the set if it stores the result, or gives it to a script.
	if o.unsorted && kind == keyspace.Set && (o.stores || tx.Bounds() != nil) {
		o.unsorted, o.by, o.alpha = false, nil, true
	}
	n := lengthOf(c, kind)
	from, to := limited(0, n, o.offset, o.count, o.unsorted && o.desc)
	chosen := membersOf(c, kind, from, to, o.desc)
	if !o.unsorted {
		chosen = o.ordered(tx, membersOf(c, kind, 0, n, false), from, to)
	}
	return func(yield func([]byte, bool) bool) {
		for member := range chosen {
			for _, pattern := range o.get {
				if !yield(lookUpPattern(tx, pattern, member)) {
					return
				}
			}
		}
	}
}

// membersOf yields the members with the ranks from … to-1, or to-1 … from.
func membersOf(c *collection, kind keyspace.Kind, from, to int, reverse bool) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		if kind == keyspace.SortedSet {
			sortedOf(c).Range(from, to, reverse)(func(member []byte, _ float64) bool { return yield(member) })
			return
		}
		for _, item := range listEnd(reverse).walk(c, from, to) {
			member := item.Value
			if kind == keyspace.Set {
				member = hashOf(c).Name(item)
			}
			if !yield(member) {
				return
			}
		}
	}
}

// ordered sorts members, and yields those with the ranks from … to-1.
func (o sortOptions) ordered(tx Tx, all iter.Seq[[]byte], from, to int) iter.Seq[[]byte] {
	var pile members.Pile
	count := stored(tx)
	for member := range all {
		order, text := o.weigh(tx, member)
		count(len(member) + len(text))
		pile.Add(order, text, member)
	}
	pile.Sort()
	return func(yield func([]byte) bool) {
		for rank := from; rank < to; rank++ {
			i := rank
			if o.desc {
				i = pile.Len() - 1 - rank
			}
			if _, member := pile.At(i); !yield(member) {
				return
			}
		}
	}
}

// weigh returns what SORT compares before the members themselves: first a number, then a text.
func (o sortOptions) weigh(tx Tx, member []byte) (order uint64, text []byte) {
	weight, found := member, true
	if o.by != nil {
		weight, found = lookUpPattern(tx, o.by, member)
	}
	if !o.alpha {
		number, inRange, ok := parseLooseDouble(weight)
		if !ok || !inRange {
			panic(Err("ERR One or more scores can't be converted into double"))
		}
		return members.Sortable(number), nil
	}
	var start [8]byte // decides most comparisons without a look at the text
	copy(start[:], weight)
	switch order = binary.BigEndian.Uint64(start[:]); {
	case o.by == nil:
		return order, nil
	case !found:
		return 0, nil // before all others
	}
	return order>>1 + 1, weight
}

// lookUpPattern returns what a pattern names for a member: # is the member, w_* the string in the
// key w_member, and h_*->f a field of the hash h_member. Hidden keys count as missing.
func lookUpPattern(tx Tx, pattern, member []byte) (value []byte, found bool) {
	spend(tx, len(pattern)+len(member))
	before, after, ok := bytes.Cut(pattern, []byte("*"))
	if !ok {
		if string(pattern) == "#" {
			return member, true
		}
		return nil, false
	}
	kind := keyspace.String
	rest, field, _ := bytes.Cut(after, []byte("->"))
	if len(field) > 0 {
		kind, after = keyspace.Hash, rest
	}
	if len(before)+len(member)+len(after) > MaxKeyBytes {
		return nil, false
	}
	key := slices.Concat(before, member, after)
	if keyspace.Reserved(key) {
		return nil, false
	}
	switch meta, found := tx.Lookup(key); {
	case !found || meta.Kind.Type() != kind:
		return nil, false
	case kind == keyspace.Hash:
		return getField(tx, key, field)
	}
	value, _, found = fetch(tx, key)
	return value, found
}
