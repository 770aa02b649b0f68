package command

// This file has what the commands on lists, hashes, sets and sorted sets share: their numbers,
// their events, scans and random picks.

import (
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"

	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/sys/glob"
)

// typed sets the group of the rows of one type.
func typed(group string, rows ...*Spec) []*Spec {
	for _, s := range rows {
		s.Group = group
	}
	return rows
}

// More uses of a key; see call_access.go.
const (
	removes = flagRW | flagDelete // some members, without revealing them
	extends = flagRW | flagInsert // a key that exists
)

// saveAs saves a collection that a command has changed, and reports the event.
func saveAs(tx Tx, c *collection, class eventClass, event string) {
	c.save()
	notifySaved(tx, c, class, event)
}

func notifySaved(tx Tx, c *collection, class eventClass, event string) {
	notify(tx, class, event, c.key)
	if c.Len() == 0 {
		notify(tx, eventGeneric, "del", c.key)
	}
}

// store replaces a key by a collection that fill has made. An empty one deletes the key.
func store(tx Tx, key []byte, kind keyspace.Kind, class eventClass, event string, fill func(*collection)) {
	c := replaceCollection(tx, key, kind)
	if fill(c); c.Len() > 0 {
		saveAs(tx, c, class, event)
	} else if _, found := tx.Lookup(key); found {
		must(tx.Delete(key))
		notify(tx, eventGeneric, "del", key)
	}
}

// flag01 is 1 for true and 0 for false, in both protocols.
func flag01(v bool) Reply {
	if v {
		return Int(1)
	}
	return Int(0)
}

// atLeast reads an integer, and ends the command with the complaint if it is none or too small.
func atLeast(least int64, arg []byte, complaint string) int64 {
	n, ok := ParseInt(arg)
	if !ok || n < least {
		panic(Err("ERR " + complaint))
	}
	return n
}

// popCount reads how many members a command is to take.
func popCount(arg []byte) int64 { return atLeast(0, arg, "value is out of range, must be positive") }

// negatable reads an integer whose sign says something else than its size.
func negatable(arg []byte) int64 {
	n := integer(arg)
	if n == math.MinInt64 {
		panic(Err(fmt.Sprintf("ERR value is out of range, value must between %d and %d", n+1, -(n + 1))))
	}
	return n
}

// either reports whether arg is the second of two words. It ends the command if arg is neither.
func either(arg []byte, first, second string) bool {
	if !IsWord(arg, first) && !IsWord(arg, second) {
		panic(errSyntax)
	}
	return IsWord(arg, second)
}

// upTo returns n, but at most limit.
func upTo(n int64, limit int) int { return int(min(n, int64(limit))) }

// ranks turns the indexes start … stop among n members into the ranks from … to-1. A negative index
// counts from the end.
func ranks(start, stop int64, n int) (from, to int) {
	if start < 0 {
		start = max(start+int64(n), 0)
	}
	if stop < 0 {
		stop += int64(n)
	}
	if start > stop || start >= int64(n) {
		return 0, 0
	}
	return int(start), upTo(stop, n-1) + 1
}

// limited applies LIMIT offset count to the ranks from … to-1. The offset is not negative, and a
// negative count means all. In reverse, the offset counts from the end.
func limited(from, to int, offset, count int64, reverse bool) (int, int) {
	skip := upTo(offset, to-from)
	n := to - from - skip
	if count >= 0 {
		n = upTo(count, n)
	}
	if reverse {
		return to - skip - n, to - skip
	}
	return from + skip, from + skip + n
}

// atEnd returns the ranks of the first or the last count of n members.
func atEnd(count int64, n int, last bool) (from, to int) { return limited(0, n, 0, count, last) }

// multiPop has the arguments of LMPOP and ZMPOP.
type multiPop struct {
	keys  [][]byte
	last  bool // RIGHT or MAX
	count int64
}

// parseMultiPop reads "numkeys key [key ...] first|last [COUNT count]".
func parseMultiPop(args [][]byte, first, last string) multiPop {
	n := atLeast(1, args[0], "numkeys should be greater than 0")
	if n >= int64(len(args)-1) {
		panic(errSyntax)
	}
	p := multiPop{keys: args[1 : 1+n], last: either(args[1+n], first, last), count: 1}
	rest := args[2+n:]
	if len(rest) >= 2 && IsWord(rest[0], "COUNT") {
		p.count, rest = atLeast(1, rest[1], "count should be greater than 0"), rest[2:]
	}
	if len(rest) > 0 {
		panic(errSyntax)
	}
	return p
}

// firstOf returns the first of the keys that exists, or nil.
func firstOf(tx Tx, kind keyspace.Kind, keys [][]byte) *collection {
	for _, key := range keys {
		if c := openCollection(tx, key, kind); c.exists {
			return c
		}
	}
	return nil
}

// maxPicks limits the members that one command picks at random. With a negative count, nothing else
// would limit the time.
const maxPicks = 1 << 20

var picksLimited = differs("It picks at most 1,048,576 members, unless it returns all.")

// pick returns count different ranks below n in ascending order, or all if there are fewer. For a
// negative count, it returns -count ranks that may repeat.
func pick(tx Tx, count int64, n int) []int {
	if n == 0 {
		return nil
	}
	if count < -maxPicks || count > maxPicks && count < int64(n) {
		panic(*refuse("a command may pick at most %d members at random", maxPicks))
	}
	if count < 0 {
		picks := make([]int, -count)
		for i := range picks {
			picks[i] = randomRank(tx, n)
		}
		return picks
	}
	chosen := map[int]bool{} // Floyd's algorithm
	for last := n - upTo(count, n); last < n; last++ {
		rank := randomRank(tx, last+1)
		if chosen[rank] {
			rank = last
		}
		chosen[rank] = true
	}
	return slices.Sorted(maps.Keys(chosen))
}

// parsePicks reads "count [word]", the arguments after the key of HRANDFIELD and ZRANDMEMBER.
func parsePicks(args [][]byte, word string) (count int64, with bool) {
	count, with = negatable(args[0]), len(args) > 1
	switch {
	case len(args) > 2 || with && !IsWord(args[1], word):
		panic(errSyntax)
	case with && max(count, -count) > math.MaxInt64/2:
		panic(Err("ERR value is out of range"))
	}
	return count, with
}

// randomRank returns a rank below n. A dry run cannot know what the real command will draw, and
// would fetch another member in each round. So it always gets the same one.
func randomRank(tx Tx, n int) int {
	if tx.Env().InDryRun {
		return n - 1
	}
	return rand.IntN(n)
}

// smallScan is up to how many members a scan returns all at once, whatever its COUNT. Redis does
// that for its compact encodings, and some programs forget the cursor because of it.
const smallScan = 128

var scanDiffers = differs("The order is unspecified, the pattern is limited to 4 KiB, and a reply ends early at 16 MiB.")

// memberScan is one call of HSCAN, SSCAN or ZSCAN.
type memberScan struct {
	cursor   uint64
	left     int64 // how many members it may still examine
	pattern  *glob.Pattern
	noValues bool
	found    listing
}

// beginScan opens the key of a scan, and reads the other arguments.
func beginScan(tx Tx, args [][]byte, kind keyspace.Kind) (*collection, *memberScan) {
	s := newMemberScan(args[2])
	c := openCollection(tx, args[1], kind)
	s.parse(args[3:], kind, lengthOf(c, kind))
	return c, s
}

func newMemberScan(cursor []byte) *memberScan {
	from, err := strconv.ParseUint(string(cursor), 10, 64)
	if err != nil {
		panic(Err("ERR invalid cursor"))
	}
	return &memberScan{cursor: from, left: defaultScanCount}
}

// expected returns how many members the step reads. One more than it examines gives the cursor.
func (s *memberScan) expected() int64 { return s.left + 1 }

// parse reads the options for a collection of n members. As in Redis, those for a missing key are
// not checked.
func (s *memberScan) parse(options [][]byte, kind keyspace.Kind, n int) {
	for rest := options; len(rest) > 0 && n > 0; rest = rest[1:] {
		switch {
		case IsWord(rest[0], "NOVALUES") && kind == keyspace.Hash:
			s.noValues = true
			continue
		case len(rest) == 1:
			panic(errSyntax)
		case IsWord(rest[0], "COUNT"):
			if s.left = integer(rest[1]); s.left < 1 {
				panic(errSyntax)
			}
		case IsWord(rest[0], "MATCH"):
			s.pattern = pattern(rest[1])
		default:
			panic(errSyntax)
		}
		rest = rest[1:]
	}
	if n <= smallScan {
		s.left = smallScan
	}
}

// lengthOf counts the members of a collection that is no hash.
func lengthOf(c *collection, kind keyspace.Kind) int {
	if kind == keyspace.SortedSet {
		return sortedOf(c).Len()
	}
	return c.Len()
}

// examine adds a name to the reply if it matches the pattern.
func (s *memberScan) examine(name []byte) (added bool) {
	s.left--
	if added = s.pattern == nil || s.pattern.Match(name); added {
		s.found.add(name)
	}
	return added
}

func (s *memberScan) more() bool { return s.left > 0 && len(s.found.packed) < maxScanBytes }

func (s *memberScan) reply(next uint64) Reply {
	return Array(Bulk(strconv.AppendUint(nil, next, 10)), s.found.Reply())
}

// values builds an array of strings that may be missing. It ends the command if the array becomes
// too long.
type values struct {
	elems []Reply
	bytes int
	room  room
}

func newValues(tx Tx) values { return values{room: room{tx: tx}} }

// replyBytes is the memory that one Reply takes.
const replyBytes = 80

func (v *values) add(r Reply) {
	if v.bytes += r.Size() + r.Len()*replyBytes; len(v.elems) > 0 {
		v.room.need(v.bytes)
	}
	v.elems = append(v.elems, r)
}

// bulkOrNil is the reply for a value that may be missing.
func bulkOrNil(value []byte, found bool) Reply {
	if !found {
		return Nil()
	}
	return Bulk(value)
}
