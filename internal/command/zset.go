package command

// This file has the commands on single members of sorted sets, and the pops. Ranges are in
// zset_range.go, and the commands that combine several sets in collection_algebra.go.

import (
	"bytes"
	"math"
	"strconv"

	"github.com/raftcask/raftcask/internal/command/internal/members"
	"github.com/raftcask/raftcask/internal/data/delivery"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/sys/threshold"
)

var zsetRows = typed("sorted-set",
	row("zadd", -4, Write, growFast, oneKey(updates|creates), "", "1.2.0", "key [NX|XX] [GT|LT] [CH] [INCR] score member [score member ...]", "Add members to a sorted set, or change their scores.", runZAdd, differs("A score of -0 is stored as 0.")),
	row("zincrby", 4, Write, growFast, oneKey(changes|creates), "", "1.2.0", "key increment member", "Add to the score of a member.", runZIncrBy),
	row("zrem", -3, Write, writeFast, oneKey(removes), "", "1.2.0", "key member [member ...]", "Remove members from a sorted set.", removing(keyspace.SortedSet, eventZset, "zrem")),
	row("zpopmin", -2, Write, writeFast, oneKey(takes), "", "5.0.0", "key [count]", "Pop the members with the lowest scores.", poppingScores(false)),
	row("zpopmax", -2, Write, writeFast, oneKey(takes), "", "5.0.0", "key [count]", "Pop the members with the highest scores.", poppingScores(true)),
	row("zmpop", -4, Write, write, counted(1, takes), "", "7.0.0", "numkeys key [key ...] MIN|MAX [COUNT count]", "Pop members from the first of several sorted sets that has any.", runZMPop),
	row("zcard", 2, Read, readFast, oneKey(looks), "", "1.2.0", "key", "Count the members of a sorted set.", counting(keyspace.SortedSet)),
	row("zscore", 3, Read, readFast, oneKey(reads), "", "1.2.0", "key member", "Return the score of a member.", runZScore),
	row("zmscore", -3, Read, readFast, oneKey(reads), "", "6.2.0", "key member [member ...]", "Return the scores of several members.", runZMScore),
	row("zrank", -3, Read, readFast, oneKey(reads), "", "2.0.0", "key member [WITHSCORE]", "Count the members before a member.", ranking("zrank", false)),
	row("zrevrank", -3, Read, readFast, oneKey(reads), "", "2.0.0", "key member [WITHSCORE]", "Count the members after a member.", ranking("zrevrank", true)),
	row("zrandmember", -2, Read, read, oneKey(reads), "", "6.2.0", "key [count [WITHSCORES]]", "Return random members of a sorted set.", runZRandMember, picksLimited),
	row("zscan", -3, Read, read, oneKey(reads), "", "2.8.0", "key cursor [MATCH pattern] [COUNT count]", "Iterate over the members of a sorted set, some at a time.", runZScan, differs("Only a set of up to 128 members comes in the order of its scores. The pattern is limited to 4 KiB, and a reply ends early at 16 MiB.")),
)

func sortedOf(c *collection) members.Sorted { return members.Sorted{Tree: c.Tree} }

func openSorted(tx Tx, key []byte) members.Sorted {
	return sortedOf(openCollection(tx, key, keyspace.SortedSet))
}

// parseDouble reads a number as C's strtod does, but refuses NaN. If the number is too large or too
// small for a double, it returns infinity or 0, and inRange is false.
func parseDouble(b []byte) (f float64, inRange, ok bool) {
	if len(b) == 0 || len(b) >= maxFloatBytes || bytes.IndexByte(b, '_') >= 0 {
		return 0, false, false
	}
	text, exponent := string(b), "eE"
	if bytes.ContainsAny(b, "xX") {
		if exponent = "pP"; !bytes.ContainsAny(b, exponent) {
			text += "p0" // Go demands it
		}
	}
	f, err := strconv.ParseFloat(text, 64)
	switch {
	case err != nil:
		return f, false, math.IsInf(f, 0)
	case f == 0:
		if end := bytes.IndexAny(b, exponent); end >= 0 {
			b = b[:end]
		}
		return f, len(bytes.Trim(b, "+-0.xX")) == 0, true
	}
	return f, true, !math.IsNaN(f)
}

// parseLooseDouble is parseDouble for the places where Redis also accepts leading spaces, and
// takes an empty string for 0.
func parseLooseDouble(b []byte) (f float64, inRange, ok bool) {
	if b = quote(b, len(b)); len(b) == 0 {
		return 0, true, true
	}
	return parseDouble(bytes.TrimLeft(b, " \t\n\v\f\r"))
}

// parseScore reads a score or a weight, or ends the command with the complaint.
func parseScore(arg []byte, complaint *Reply) float64 {
	f, inRange, ok := parseDouble(arg)
	if !ok || !inRange {
		panic(*complaint)
	}
	return f
}

type addOptions struct{ nx, xx, gt, lt, ch, incr bool }

// parse reads the options of ZADD, and returns the scores and members after them.
func (o *addOptions) parse(args [][]byte) []members.Scored {
	for len(args) > 0 && o.set(args[0]) {
		args = args[1:]
	}
	switch {
	case len(args) == 0 || len(args)%2 != 0:
		panic(errSyntax)
	case o.nx && o.xx:
		panic(Err("ERR XX and NX options at the same time are not compatible"))
	case o.nx && (o.gt || o.lt) || o.gt && o.lt:
		panic(Err("ERR GT, LT, and/or NX options at the same time are not compatible"))
	case o.incr && len(args) > 2:
		panic(Err("ERR INCR option supports a single increment-element pair"))
	}
	given := make([]members.Scored, len(args)/2)
	for i := range given {
		given[i] = members.Scored{Score: parseScore(args[2*i], &errNotFloat), Member: args[2*i+1]}
	}
	return given
}

func (o *addOptions) set(word []byte) (known bool) {
	switch {
	case IsWord(word, "NX"):
		o.nx = true
	case IsWord(word, "XX"):
		o.xx = true
	case IsWord(word, "GT"):
		o.gt = true
	case IsWord(word, "LT"):
		o.lt = true
	case IsWord(word, "CH"):
		o.ch = true
	case IsWord(word, "INCR"):
		o.incr = true
	default:
		return false
	}
	return true
}

// decide returns the score that a member gets, or false if the options leave the member alone.
func (o *addOptions) decide(score, old float64, exists bool) (float64, bool) {
	if !exists || o.nx {
		return score, !exists && !o.xx
	}
	if o.incr {
		if score += old; math.IsNaN(score) {
			panic(Err("ERR resulting score is not a number (NaN)"))
		}
	}
	return score, (!o.gt || score > old) && (!o.lt || score < old)
}

func runZAdd(tx Tx, args [][]byte) Reply { return addScores(tx, args, addOptions{}) }

func runZIncrBy(tx Tx, args [][]byte) Reply { return addScores(tx, args, addOptions{incr: true}) }

func addScores(tx Tx, args [][]byte, o addOptions) Reply {
	given := o.parse(args[2:])
	return o.add(tx, args[1], given)
}

// bufferedFrom is the number of members from which a sorted set gets a write buffer. The few leaves
// of a smaller one are often written together anyway.
const bufferedFrom = 2048

func (o *addOptions) add(tx Tx, key []byte, given []members.Scored) Reply {
	c := openCollection(tx, key, keyspace.SortedSet)
	z, last := sortedOf(c), Nil()
	before, changed := z.Len(), 0
	c.Buffers = before >= threshold.Count(bufferedFrom)
	z.GatherPut(given)
	for _, g := range given {
		old, exists := z.Score(g.Member)
		score, ok := o.decide(g.Score, old, exists)
		if !ok {
			continue
		}
		if last = Double(score); !exists || score != old {
			z.Put(g.Member, score)
			changed++
		}
		if !exists {
			notePushed(tx, c, g.Member)
		}
	}
	reply, event := Int(int64(z.Len()-before)), "zadd"
	switch {
	case o.incr:
		reply, event = last, "zincr"
	case o.ch:
		reply = Int(int64(changed))
	}
	if changed > 0 {
		saveAs(tx, c, eventZset, event)
	}
	return reply
}

func scoreOrNil(score float64, found bool) Reply {
	if !found {
		return Nil()
	}
	return Double(score)
}

func runZScore(tx Tx, args [][]byte) Reply { return scoreOrNil(openSorted(tx, args[1]).Score(args[2])) }

func runZMScore(tx Tx, args [][]byte) Reply {
	z, scores := openSorted(tx, args[1]), make([]Reply, len(args)-2)
	z.Gather(args[2:])
	for i, member := range args[2:] {
		scores[i] = scoreOrNil(z.Score(member))
	}
	return Array(scores...)
}

func ranking(name string, reverse bool) func(Tx, [][]byte) Reply {
	return func(tx Tx, args [][]byte) Reply {
		withScore := len(args) == 4
		switch {
		case len(args) > 4:
			return WrongArgs(name)
		case withScore && !IsWord(args[3], "WITHSCORE"):
			return errSyntax
		}
		z := openSorted(tx, args[1])
		score, found := z.Score(args[2])
		switch {
		case !found && withScore:
			return NilArray()
		case !found:
			return Nil()
		}
		rank := z.Rank(args[2], score, false)
		if reverse {
			rank = z.Len() - 1 - rank
		}
		if withScore {
			return Array(Int(int64(rank)), Double(score))
		}
		return Int(int64(rank))
	}
}

// scoreListing builds an array of members, with or without their scores.
type scoreListing struct {
	listing
	withScores bool
}

func (l *scoreListing) addMember(member []byte, score float64) {
	if l.add(member); l.withScores {
		l.addScore(score)
	}
}

func (l *scoreListing) reply() Reply {
	if l.withScores {
		return l.Reply().as(formScores)
	}
	return l.Reply()
}

func listScores(tx Tx, z members.Sorted, from, to int, reverse, withScores bool) Reply {
	l := scoreListing{newListing(tx), withScores}
	for member, score := range z.Range(from, to, reverse) {
		l.addMember(member, score)
	}
	return l.reply()
}

// scoreReplyBytes is about what a score adds to the size of a reply.
const scoreReplyBytes = 16

// takeScores passes up to count members from one end of a sorted set to add, removes them, and
// saves the set.
func takeScores(tx Tx, c *collection, highest bool, count int64, add func(member []byte, score float64)) {
	z, event := sortedOf(c), "zpopmin"
	if highest {
		event = "zpopmax"
	}
	from, to := atEnd(count, z.Len(), highest)
	var first []byte
	pop, record, replyBytes := popToKeep(tx, c), delivery.Record{}, 0
	for member, score := range z.Range(from, to, highest) {
		if first == nil {
			first = member
		}
		if pop != nil {
			record.Elements, record.Scores = append(record.Elements, member), append(record.Scores, score)
			replyBytes += len(member) + scoreReplyBytes
		}
		add(member, score)
	}
	if from < to {
		if pop != nil {
			keepPopped(tx, c, pop, &record, replyBytes)
		}
		removeRanks(c, from, to)
		c.notePop(first, to-from, highest)
		saveAs(tx, c, eventZset, event)
	}
}

// takeScore takes one member if there is any, and returns it with its score, after the other
// elements.
func takeScore(tx Tx, c *collection, highest bool, elems ...Reply) Reply {
	takeScores(tx, c, highest, 1, func(member []byte, score float64) { elems = append(elems, Bulk(member), Double(score)) })
	return Array(elems...)
}

func poppingScores(highest bool) func(Tx, [][]byte) Reply {
	return func(tx Tx, args [][]byte) Reply {
		switch len(args) {
		case 2:
			return takeScore(tx, openCollection(tx, args[1], keyspace.SortedSet), highest)
		case 3:
			count, l := popCount(args[2]), scoreListing{newListing(tx), true}
			takeScores(tx, openCollection(tx, args[1], keyspace.SortedSet), highest, count, l.addMember)
			return l.reply()
		}
		return errSyntax
	}
}

func runZMPop(tx Tx, args [][]byte) Reply {
	return popSorted(tx, parseMultiPop(args[1:], "MIN", "MAX"))
}

func popSorted(tx Tx, p multiPop) Reply {
	c := firstOf(tx, keyspace.SortedSet, p.keys)
	if c == nil {
		return NilArray()
	}
	taken := newValues(tx)
	takeScores(tx, c, p.last, p.count, func(member []byte, score float64) { taken.add(Array(Bulk(member), Double(score))) })
	return Array(Bulk(c.key), Array(taken.elems...))
}

func runZRandMember(tx Tx, args [][]byte) Reply {
	if len(args) == 2 {
		z := openSorted(tx, args[1])
		if z.Len() == 0 {
			return Nil()
		}
		member, _ := z.At(randomRank(tx, z.Len()))
		return Bulk(member)
	}
	count, withScores := parsePicks(args[2:], "WITHSCORES")
	z, l := openSorted(tx, args[1]), scoreListing{newListing(tx), withScores}
	if count >= int64(z.Len()) {
		return listScores(tx, z, 0, z.Len(), false, withScores)
	}
	for _, rank := range pick(tx, count, z.Len()) {
		l.addMember(z.At(rank))
	}
	return l.reply()
}

func runZScan(tx Tx, args [][]byte) Reply {
	c, s := beginScan(tx, args, keyspace.SortedSet)
	z := sortedOf(c)
	visit := func(member []byte, score float64) bool {
		if s.examine(member) {
			s.found.addScore(score)
		}
		return s.more()
	}
	if s.cursor != 0 || !fitsOneScan(z) {
		c.Expect(s.expected())
		return s.reply(z.Scan(s.cursor, visit))
	}
	for member, score := range z.Range(0, z.Len(), false) {
		visit(member, score)
	}
	return s.reply(0)
}

// fitsOneScan reports whether ZSCAN returns a whole set at once. It then keeps the order of the
// scores, as Redis does for small sets. Redisson's iterators rely on that.
func fitsOneScan(z members.Sorted) bool {
	if z.Len() > smallScan {
		return false
	}
	bytes := 0
	z.Tree.Expect(1)
	for member := range z.Range(0, z.Len(), false) {
		bytes += len(member)
		if bytes >= maxScanBytes {
			return false
		}
	}
	return true
}
