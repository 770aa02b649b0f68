package command

// This file has the commands on lists.

import (
	"bytes"
	"iter"
	"slices"

	"github.com/raftcask/raftcask/internal/data/joblib"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/tree"
)

var listRows = typed("list",
	row("lpush", -3, Write, growFast, oneKey(appends), "", "1.0.0", "key element [element ...]", "Add elements at the head of a list.", pushing(left, true)),
	row("rpush", -3, Write, growFast, oneKey(appends), "", "1.0.0", "key element [element ...]", "Add elements at the tail of a list.", pushing(right, true)),
	row("lpushx", -3, Write, growFast, oneKey(extends), "", "2.2.0", "key element [element ...]", "Add elements at the head of a list that exists.", pushing(left, false)),
	row("rpushx", -3, Write, growFast, oneKey(extends), "", "2.2.0", "key element [element ...]", "Add elements at the tail of a list that exists.", pushing(right, false)),
	row("lpop", -2, Write, writeFast, oneKey(takes), "", "1.0.0", "key [count]", "Pop elements from the head of a list.", popping(left)),
	row("rpop", -2, Write, writeFast, oneKey(takes), "", "1.0.0", "key [count]", "Pop elements from the tail of a list.", popping(right)),
	row("lmpop", -4, Write, write, counted(1, takes), "", "7.0.0", "numkeys key [key ...] LEFT|RIGHT [COUNT count]", "Pop elements from the first of several lists that has any.", runLMPop),
	row("lmove", 5, Write, grow, twoKeys(takes, appends), "", "6.2.0", "source destination LEFT|RIGHT LEFT|RIGHT", "Move an element from one end of a list to one end of another.", runLMove),
	row("rpoplpush", 3, Write, grow, twoKeys(takes, appends), "", "1.2.0", "source destination", "Move the last element of a list to the head of another.", runRPopLPush),
	row("llen", 2, Read, readFast, oneKey(looks), "", "1.0.0", "key", "Count the elements of a list.", counting(keyspace.List)),
	row("lindex", 3, Read, read, oneKey(reads), "", "1.0.0", "key index", "Return an element of a list.", runLIndex),
	row("lrange", 4, Read, read, oneKey(reads), "", "1.0.0", "key start stop", "Return a part of a list.", runLRange),
	row("lpos", -3, Read, read, oneKey(reads), "", "6.0.6", "key element [RANK rank] [COUNT num-matches] [MAXLEN len]", "Find an element in a list.", runLPos),
	row("lset", 4, Write, grow, oneKey(updates), "", "1.0.0", "key index element", "Replace an element of a list.", runLSet),
	row("linsert", 5, Write, grow, oneKey(extends), "", "2.2.0", "key BEFORE|AFTER pivot element", "Insert an element next to another one.", runLInsert),
	row("lrem", 4, Write, write, oneKey(removes), "", "1.0.0", "key count element", "Remove the elements that equal a value.", runLRem),
	row("ltrim", 4, Write, write, oneKey(removes), "", "1.0.0", "key start stop", "Remove all but a part of a list.", runLTrim),
)

// listEnd is the head or the tail of a list.
type listEnd bool

const left, right listEnd = false, true

func parseEnd(arg []byte) listEnd { return listEnd(either(arg, "LEFT", "RIGHT")) }

func (e listEnd) pushName() string {
	if e == left {
		return "lpush"
	}
	return "rpush"
}

func (e listEnd) popName() string {
	if e == left {
		return "lpop"
	}
	return "rpop"
}

func (e listEnd) push(c *collection, element []byte) {
	if e == left {
		c.Insert(0, element)
	} else {
		c.Insert(c.Len(), element)
	}
}

// pop removes one element from a list that is not empty.
func (e listEnd) pop(c *collection) []byte {
	from, to := atEnd(1, c.Len(), e == right)
	element := c.At(from).Value
	c.Delete(from, to)
	e.readAhead(c, 1)
	c.notePop(element, 1, e == right)
	return element
}

// readAhead follows the removal of some elements at this end.
func (e listEnd) readAhead(c *collection, taken int) {
	c.ReadAhead(tree.Taking{Count: taken, Backward: e == right}, func() int {
		next, _ := atEnd(0, c.Len(), e == right)
		return next
	})
}

// walk yields the elements with the ranks from … to-1, beginning at this end.
func (e listEnd) walk(c *collection, from, to int) iter.Seq2[int, tree.Item] {
	if e == left {
		return c.Ascend(from, to)
	}
	return c.Descend(from, to)
}

// read returns the elements that walk yields.
func (e listEnd) read(c *collection, from, to int) Reply {
	l := newListing(c.tx)
	for _, item := range e.walk(c, from, to) {
		l.add(item.Value)
	}
	return l.Reply()
}

// takeOne pops an element from a list that is not empty, and saves the list.
func (e listEnd) takeOne(tx Tx, c *collection) Reply {
	reply := Bulk(e.pop(c))
	e.keep(tx, c, &reply)
	saveAs(tx, c, eventList, e.popName())
	return reply
}

// take pops up to count elements, and saves the list.
func (e listEnd) take(tx Tx, c *collection, count int64) Reply {
	from, to := atEnd(count, c.Len(), e == right)
	reply := e.read(c, from, to)
	if from < to {
		c.Delete(from, to)
		e.readAhead(c, to-from)
		first, _ := firstItem(reply.All())
		c.notePop(first.Bytes(), to-from, e == right)
		e.keep(tx, c, &reply)
		saveAs(tx, c, eventList, e.popName())
	}
	return reply
}

func pushing(end listEnd, create bool) func(Tx, [][]byte) Reply {
	return func(tx Tx, args [][]byte) Reply {
		c := openCollection(tx, args[1], keyspace.List)
		if c.exists || create {
			for _, element := range args[2:] {
				end.push(c, element)
			}
			notePushed(tx, c, args[2:]...)
			saveAs(tx, c, eventList, end.pushName())
		}
		return Int(int64(c.Len()))
	}
}

func popping(end listEnd) func(Tx, [][]byte) Reply {
	return func(tx Tx, args [][]byte) Reply {
		switch len(args) {
		case 2:
			if c := openCollection(tx, args[1], keyspace.List); c.exists {
				return end.takeOne(tx, c)
			}
			return Nil()
		case 3:
			count := popCount(args[2])
			if c := openCollection(tx, args[1], keyspace.List); c.exists {
				return end.take(tx, c, count)
			}
			return NilArray()
		}
		return WrongArgs(end.popName())
	}
}

func runLMPop(tx Tx, args [][]byte) Reply {
	return popLists(tx, parseMultiPop(args[1:], "LEFT", "RIGHT"))
}

func popLists(tx Tx, p multiPop) Reply {
	c := firstOf(tx, keyspace.List, p.keys)
	if c == nil {
		return NilArray()
	}
	return Array(Bulk(c.key), listEnd(p.last).take(tx, c, p.count))
}

func runLMove(tx Tx, args [][]byte) Reply {
	return moveElement(tx, args[1], args[2], parseEnd(args[3]), parseEnd(args[4]))
}

func runRPopLPush(tx Tx, args [][]byte) Reply { return moveElement(tx, args[1], args[2], right, left) }

func moveElement(tx Tx, source, destination []byte, from, to listEnd) Reply {
	src := openCollection(tx, source, keyspace.List)
	if !src.exists {
		return Nil()
	}
	dst := src
	if !bytes.Equal(source, destination) {
		dst = openCollection(tx, destination, keyspace.List)
	}
	element := from.pop(src)
	to.push(dst, element)
	if dst != src {
		notePushed(tx, dst, element)
	}
	if joblib.IsRQMove(source, destination) {
		from.keep(tx, src, new(Bulk(element)))
	}
	saveAs(tx, dst, eventList, to.pushName())
	saveAs(tx, src, eventList, from.popName())
	return Bulk(element)
}

// counting returns the function of LLEN, HLEN, SCARD or ZCARD.
func counting(kind keyspace.Kind) func(Tx, [][]byte) Reply {
	return func(tx Tx, args [][]byte) Reply {
		return Int(int64(lengthOf(openCollection(tx, args[1], kind), kind)))
	}
}

// rankAt turns an index, which counts from the end if it is negative, into a rank.
func rankAt(c *collection, arg []byte) (rank int, ok bool) {
	index := integer(arg)
	if index < 0 {
		index += int64(c.Len())
	}
	return int(index), index >= 0 && index < int64(c.Len())
}

func runLIndex(tx Tx, args [][]byte) Reply {
	if c := openCollection(tx, args[1], keyspace.List); c.exists {
		if rank, ok := rankAt(c, args[2]); ok {
			return Bulk(c.At(rank).Value)
		}
	}
	return Nil()
}

func runLSet(tx Tx, args [][]byte) Reply {
	c := openCollection(tx, args[1], keyspace.List)
	if !c.exists {
		return errNoKey
	}
	rank, ok := rankAt(c, args[2])
	if !ok {
		return Err("ERR index out of range")
	}
	c.Replace(rank, args[3])
	saveAs(tx, c, eventList, "lset")
	return OK()
}

func runLRange(tx Tx, args [][]byte) Reply {
	start, stop := integer(args[2]), integer(args[3])
	c := openCollection(tx, args[1], keyspace.List)
	from, to := ranks(start, stop, c.Len())
	return left.read(c, from, to)
}

func runLTrim(tx Tx, args [][]byte) Reply {
	start, stop := integer(args[2]), integer(args[3])
	c := openCollection(tx, args[1], keyspace.List)
	switch from, to := ranks(start, stop, c.Len()); {
	case to-from < c.Len():
		c.Delete(to, c.Len())
		c.Delete(0, from)
		saveAs(tx, c, eventList, "ltrim")
	case c.exists:
		notify(tx, eventList, "ltrim", c.key) // as in Redis, although nothing has changed
	}
	return OK()
}

// matches yields the ranks of the elements that equal a value. It examines up to limit elements,
// beginning at this end; a negative limit means all.
func (e listEnd) matches(c *collection, value []byte, limit int64) iter.Seq[int] {
	from, to := atEnd(limit, c.Len(), e == right)
	return c.Matches(value, from, to, e == right)
}

func runLInsert(tx Tx, args [][]byte) Reply {
	after := either(args[2], "BEFORE", "AFTER")
	c := openCollection(tx, args[1], keyspace.List)
	if !c.exists {
		return Int(0)
	}
	at := -1
	c.Expect(1)
	for at = range left.matches(c, args[3], -1) {
		break
	}
	if at < 0 {
		return Int(-1)
	}
	if after {
		at++
	}
	c.Insert(at, args[4])
	notePushed(tx, c, args[4])
	saveAs(tx, c, eventList, "linsert")
	return Int(int64(c.Len()))
}

func runLRem(tx Tx, args [][]byte) Reply {
	count := negatable(args[2])
	c := openCollection(tx, args[1], keyspace.List)
	var found []int
	c.Expect(max(count, -count))
	for rank := range listEnd(count < 0).matches(c, args[3], -1) {
		if found = append(found, rank); int64(len(found)) == max(count, -count) {
			break
		}
	}
	if len(found) == 0 {
		return Int(0)
	}
	slices.Sort(found)
	for rest := found; len(rest) > 0; { // from the tail, so that the other ranks stay valid
		last := len(rest) - 1
		first := last
		for first > 0 && rest[first-1] == rest[first]-1 {
			first--
		}
		c.Delete(rest[first], rest[last]+1)
		rest = rest[:first]
	}
	saveAs(tx, c, eventList, "lrem")
	return Int(int64(len(found)))
}

// posOptions are the options of LPOS. A count or maxLen of -1 was not given.
type posOptions struct{ rank, count, maxLen int64 }

func parsePosOptions(args [][]byte) posOptions {
	o := posOptions{rank: 1, count: -1, maxLen: -1}
	for ; len(args) > 0; args = args[2:] {
		switch {
		case len(args) == 1:
			panic(errSyntax)
		case IsWord(args[0], "RANK"):
			if o.rank = negatable(args[1]); o.rank == 0 {
				panic(Err("ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... " +
					"or use negative to start from the end of the list"))
			}
		case IsWord(args[0], "COUNT"):
			o.count = atLeast(0, args[1], "COUNT can't be negative")
		case IsWord(args[0], "MAXLEN"):
			if o.maxLen = atLeast(0, args[1], "MAXLEN can't be negative"); o.maxLen == 0 {
				o.maxLen = -1
			}
		default:
			panic(errSyntax)
		}
	}
	return o
}

func runLPos(tx Tx, args [][]byte) Reply {
	o := parsePosOptions(args[3:])
	c := openCollection(tx, args[1], keyspace.List)
	var found values
	skip := max(o.rank, -o.rank) - 1
	c.Expect(1)
	for rank := range listEnd(o.rank < 0).matches(c, args[2], o.maxLen) {
		if skip--; skip >= 0 {
			continue
		}
		if o.count < 0 {
			return Int(int64(rank))
		}
		if found.add(Int(int64(rank))); int64(len(found.elems)) == o.count {
			break
		}
	}
	if o.count < 0 {
		return Nil()
	}
	return Array(found.elems...)
}
