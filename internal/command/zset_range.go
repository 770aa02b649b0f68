package command

// This file has the commands on ranges of a sorted set. Each turns its two bounds into ranks, and
// then reads, counts, stores or removes the members between them.

import (
	"bytes"
	"sort"

	"github.com/raftcask/raftcask/internal/command/internal/members"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

var zrangeRows = typed("sorted-set",
	row("zrange", -4, Read, read, oneKey(reads), "", "1.2.0", "key start stop [BYSCORE|BYLEX] [REV] [LIMIT offset count] [WITHSCORES]", "Return a range of a sorted set.", rangeQuery{open: true}.run),
	row("zrevrange", -4, Read, read, oneKey(reads), "", "1.2.0", "key start stop [WITHSCORES]", "Return a range of ranks, from the highest score down.", rangeQuery{reverse: true}.run),
	row("zrangebyscore", -4, Read, read, oneKey(reads), "", "1.0.5", "key min max [WITHSCORES] [LIMIT offset count]", "Return a range of scores.", rangeQuery{by: byScore}.run),
	row("zrevrangebyscore", -4, Read, read, oneKey(reads), "", "2.2.0", "key max min [WITHSCORES] [LIMIT offset count]", "Return a range of scores, from the highest down.", rangeQuery{by: byScore, reverse: true}.run),
	row("zrangebylex", -4, Read, read, oneKey(reads), "", "2.8.9", "key min max [LIMIT offset count]", "Return a range of members that all have the same score.", rangeQuery{by: byLex}.run),
	row("zrevrangebylex", -4, Read, read, oneKey(reads), "", "2.8.9", "key max min [LIMIT offset count]", "Return a range of members that all have the same score, in reverse.", rangeQuery{by: byLex, reverse: true}.run),
	row("zrangestore", -5, Write, grow, twoKeys(overwrites, reads), "", "6.2.0", "dst src min max [BYSCORE|BYLEX] [REV] [LIMIT offset count]", "Store a range of a sorted set.", runZRangeStore, storeLimited),
	row("zcount", 4, Read, readFast, oneKey(reads), "", "2.0.0", "key min max", "Count the members in a range of scores.", byScore.count),
	row("zlexcount", 4, Read, readFast, oneKey(reads), "", "2.8.9", "key min max", "Count the members in a range of members that all have the same score.", byLex.count),
	row("zremrangebyrank", 4, Write, write, oneKey(removes), "", "2.0.0", "key start stop", "Remove a range of ranks.", byRank.remove, removalLimited),
	row("zremrangebyscore", 4, Write, write, oneKey(removes), "", "1.2.0", "key min max", "Remove a range of scores.", byScore.remove, removalLimited),
	row("zremrangebylex", 4, Write, write, oneKey(removes), "", "2.8.9", "key min max", "Remove a range of members that all have the same score.", byLex.remove, removalLimited),
)

var removalLimited = differs("Unless it removes all members, it is refused if it would rewrite more than 512 MiB of the set.")

// rangeBy says what the bounds of a range are.
type rangeBy uint8

const (
	byRank rangeBy = iota
	byScore
	byLex
)

// bounds finds a range in a sorted set: the ranks from … to-1.
type bounds func(z members.Sorted) (from, to int)

// parse reads two bounds. In reverse, ranks count from the highest score, and other bounds come in
// the opposite order.
func (by rangeBy) parse(first, second []byte, reverse bool) bounds {
	if by == byRank {
		start, stop := integer(first), integer(second)
		return func(z members.Sorted) (int, int) {
			from, to := ranks(start, stop, z.Len())
			if reverse {
				return z.Len() - to, z.Len() - from
			}
			return from, to
		}
	}
	if reverse {
		first, second = second, first
	}
	parse := parseScoreBound
	if by == byLex {
		parse = parseLexBound
	}
	lower, upper := parse(first, false), parse(second, true)
	return func(z members.Sorted) (int, int) {
		if z.Len() == 0 {
			return 0, 0
		}
		from := lower(z)
		return from, max(from, upper(z))
	}
}

// parseScoreBound reads 1.5 or (1.5. The result counts the members before that bound.
func parseScoreBound(arg []byte, upper bool) func(members.Sorted) int {
	arg, exclusive := bytes.CutPrefix(arg, []byte("("))
	score, _, ok := parseLooseDouble(arg)
	if !ok {
		panic(Err("ERR min or max is not a float"))
	}
	return func(z members.Sorted) int { return z.Below(score, upper != exclusive) }
}

// parseLexBound reads -, +, [a or (a. The result counts the members before that bound. As in Redis,
// that is right only if the names rise with the scores, as they do if all scores are equal.
func parseLexBound(arg []byte, upper bool) func(members.Sorted) int {
	switch {
	case string(arg) == "-":
		return func(members.Sorted) int { return 0 }
	case string(arg) == "+":
		return members.Sorted.Len
	case len(arg) == 0 || arg[0] != '[' && arg[0] != '(':
		panic(Err("ERR min or max not valid string range item"))
	}
	return func(z members.Sorted) int {
		name, after := arg[1:], upper != (arg[0] == '(')
		if lowest := z.ScoreAt(0); lowest == z.ScoreAt(z.Len()-1) {
			return z.Rank(name, lowest, after)
		}
		return sort.Search(z.Len(), func(rank int) bool {
			order := z.CompareAt(rank, name)
			return order > 0 || order == 0 && !after
		})
	}
}

func (by rangeBy) count(tx Tx, args [][]byte) Reply {
	find := by.parse(args[2], args[3], false)
	from, to := find(openSorted(tx, args[1]))
	return Int(int64(to - from))
}

func (by rangeBy) remove(tx Tx, args [][]byte) Reply {
	find := by.parse(args[2], args[3], false)
	c := openCollection(tx, args[1], keyspace.SortedSet)
	from, to := find(sortedOf(c))
	if from < to {
		removeRanks(c, from, to)
		saveAs(tx, c, eventZset, [...]string{"zremrangebyrank", "zremrangebyscore", "zremrangebylex"}[by])
	}
	return Int(int64(to - from))
}

// removeRanks removes the members with the ranks from … to-1. A full disk allows that.
func removeRanks(c *collection, from, to int) {
	sortedOf(c).Delete(from, to)
	c.drains = true
}

// rangeQuery is ZRANGE, or one of the commands that it stands for.
type rangeQuery struct {
	open   bool // the options may set by and reverse
	stores bool

	by                  rangeBy
	reverse, withScores bool
	offset, count       int64
}

func (q *rangeQuery) parseOptions(args [][]byte) {
	q.count = -1
	for ; len(args) > 0; args = args[1:] {
		switch word := args[0]; {
		case IsWord(word, "WITHSCORES") && !q.stores:
			q.withScores = true
		case IsWord(word, "LIMIT") && len(args) > 2:
			q.offset, q.count = integer(args[1]), integer(args[2])
			args = args[2:]
		case IsWord(word, "REV") && q.open && !q.reverse:
			q.reverse = true
		case IsWord(word, "BYSCORE") && q.open && q.by == byRank:
			q.by = byScore
		case IsWord(word, "BYLEX") && q.open && q.by == byRank:
			q.by = byLex
		default:
			panic(errSyntax)
		}
	}
	switch {
	case q.count != -1 && q.by == byRank:
		panic(Err("ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX"))
	case q.withScores && q.by == byLex:
		panic(Err("ERR syntax error, WITHSCORES not supported in combination with BYLEX"))
	}
}

// find evaluates "key min max [option ...]".
func (q *rangeQuery) find(tx Tx, args [][]byte) (z members.Sorted, from, to int) {
	q.parseOptions(args[3:])
	find := q.by.parse(args[1], args[2], q.reverse)
	z = openSorted(tx, args[0])
	switch from, to = find(z); {
	case q.by == byRank:
	case q.offset < 0:
		from, to = 0, 0
	default:
		from, to = limited(from, to, q.offset, q.count, q.reverse)
	}
	return z, from, to
}

func (q rangeQuery) run(tx Tx, args [][]byte) Reply {
	z, from, to := q.find(tx, args[1:])
	return listScores(tx, z, from, to, q.reverse, q.withScores)
}

func runZRangeStore(tx Tx, args [][]byte) Reply {
	q := rangeQuery{open: true, stores: true}
	z, from, to := q.find(tx, args[2:])
	return storeSorted(tx, args[1], "zrangestore", z.Range(from, to, false))
}
