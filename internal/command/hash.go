package command

// This file has the commands on hashes.

import (
	"iter"
	"strconv"

	"github.com/raftcask/raftcask/internal/command/internal/members"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/tree"
)

var unordered = differs("The order is unspecified, even in a small collection.")

var hashRows = typed("hash",
	row("hset", -4, Write, growFast, oneKey(updates|creates), "", "2.0.0", "key field value [field value ...]", "Set fields of a hash.", runHSet),
	row("hmset", -4, Write, growFast, oneKey(updates|creates), "", "2.0.0", "key field value [field value ...]", "Set fields of a hash, and answer OK.", runHMSet),
	row("hsetnx", 4, Write, growFast, oneKey(appends), "", "2.0.0", "key field value", "Set a field that does not exist.", runHSetNX),
	row("hincrby", 4, Write, growFast, oneKey(changes|creates), "", "2.0.0", "key field increment", "Add to the integer in a field.", runHIncrBy),
	row("hincrbyfloat", 4, Write, growFast, oneKey(changes|creates), "", "2.6.0", "key field increment", "Add to the floating point number in a field.", runHIncrByFloat),
	row("hdel", -3, Write, writeFast, oneKey(removes), "", "2.0.0", "key field [field ...]", "Remove fields of a hash.", runHDel),
	row("hget", 3, Read, readFast, oneKey(reads), "", "2.0.0", "key field", "Return the value of a field.", runHGet),
	row("hmget", -3, Read, readFast, oneKey(reads), "", "2.0.0", "key field [field ...]", "Return the values of several fields.", runHMGet),
	row("hexists", 3, Read, readFast, oneKey(looks), "", "2.0.0", "key field", "Report whether a field exists.", runHExists),
	row("hstrlen", 3, Read, readFast, oneKey(looks), "", "3.2.0", "key field", "Return the length of a field's value.", runHStrlen),
	row("hlen", 2, Read, readFast, oneKey(looks), "", "2.0.0", "key", "Count the fields of a hash.", runHLen),
	row("hgetall", 2, Read, read, oneKey(reads), "", "2.0.0", "key", "Return all fields with their values.", runHGetAll, unordered),
	row("hkeys", 2, Read, read, oneKey(reads), "", "2.0.0", "key", "Return all fields.", runHKeys, unordered),
	row("hvals", 2, Read, read, oneKey(reads), "", "2.0.0", "key", "Return all values, in the order of HKEYS.", runHVals, unordered),
	row("hrandfield", -2, Read, read, oneKey(reads), "", "6.2.0", "key [count [WITHVALUES]]", "Return random fields.", runHRandField, picksLimited),
	row("hscan", -3, Read, read, oneKey(reads), "", "2.8.0", "key cursor [MATCH pattern] [COUNT count] [NOVALUES]", "Iterate over the fields, some at a time.", runHScan, scanDiffers),
)

// hashOf returns the members of a set.
func hashOf(c *collection) members.Hash { return members.Hash{Tree: c.Tree} }

func runHSet(tx Tx, args [][]byte) Reply { return Int(setFields(tx, args, "hset")) }

func runHMSet(tx Tx, args [][]byte) Reply {
	setFields(tx, args, "hmset")
	return OK()
}

func setFields(tx Tx, args [][]byte, name string) (added int64) {
	if len(args)%2 != 0 {
		panic(WrongArgs(name))
	}
	h := openHash(tx, args[1])
	h.Gather(args[2:], 2)
	for i := 2; i < len(args); i += 2 {
		if h.Put(args[i], args[i+1]) {
			added++
		}
	}
	h.saveAs("hset")
	return added
}

func runHSetNX(tx Tx, args [][]byte) Reply {
	h := openHash(tx, args[1])
	if h.Has(args[2]) {
		return Int(0)
	}
	h.Put(args[2], args[3])
	h.saveAs("hset")
	return Int(1)
}

func runHIncrBy(tx Tx, args [][]byte) Reply {
	n := integer(args[3])
	h := openHash(tx, args[1])
	var old int64
	if value, found := h.Get(args[2]); found {
		if old, found = ParseInt(value); !found {
			return Err("ERR hash value is not an integer")
		}
	}
	sum := old + n
	if sum < old != (n < 0) {
		return errOverflow
	}
	h.Change(args[2], strconv.AppendInt(nil, sum, 10))
	h.saveAs("hincrby")
	return Int(sum)
}

func runHIncrByFloat(tx Tx, args [][]byte) Reply {
	sum, ok := parseFloat(args[3])
	switch {
	case !ok:
		return errNotFloat
	case sum.IsInf():
		return Err("ERR value is NaN or Infinity")
	}
	h := openHash(tx, args[1])
	if value, found := h.Get(args[2]); found {
		old, ok := parseFloat(value)
		if !ok {
			return Err("ERR hash value is not a float")
		}
		if sum.Add(sum, old); sum.IsInf() || sum.MantExp(nil) > maxFloatExponent {
			return errNotFinite
		}
	}
	text := formatFloat(sum)
	h.Change(args[2], text)
	h.saveAs("hincrbyfloat")
	return Bulk(text)
}

func runHDel(tx Tx, args [][]byte) Reply {
	h := openHash(tx, args[1])
	h.Gather(args[2:], 1)
	var n int64
	for _, name := range args[2:] {
		if h.Remove(name) {
			n++
		}
	}
	if n > 0 {
		h.saveAs("hdel")
	}
	return Int(n)
}

// removing returns the function of SREM or ZREM.
func removing(kind keyspace.Kind, class eventClass, event string) func(Tx, [][]byte) Reply {
	return func(tx Tx, args [][]byte) Reply {
		c := openCollection(tx, args[1], kind)
		remove := hashOf(c).Remove
		if kind == keyspace.SortedSet {
			remove = sortedOf(c).Remove
			sortedOf(c).GatherRemoved(args[2:])
			c.beforeRemoval(args[2:])
		} else {
			hashOf(c).Gather(args[2:], 1)
		}
		var n int64
		for _, name := range args[2:] {
			if remove(name) {
				n++
			}
		}
		if n > 0 {
			saveAs(tx, c, class, event)
		}
		return Int(n)
	}
}

func runHExists(tx Tx, args [][]byte) Reply {
	h := openHash(tx, args[1], args[2:]...)
	return flag01(h.Has(args[2]))
}

func runHLen(tx Tx, args [][]byte) Reply {
	h := openHash(tx, args[1])
	return Int(int64(h.Len()))
}

func runHGet(tx Tx, args [][]byte) Reply { return bulkOrNil(getField(tx, args[1], args[2])) }

func getField(tx Tx, key, name []byte) (value []byte, found bool) {
	h := openHash(tx, key, name)
	return h.Get(name)
}

func runHMGet(tx Tx, args [][]byte) Reply {
	h := openHash(tx, args[1], args[2:]...)
	h.Gather(args[2:], 1)
	found := newValues(tx)
	found.elems = make([]Reply, 0, min(len(args)-2, manyArgs))
	for _, name := range args[2:] {
		found.add(bulkOrNil(h.Get(name)))
	}
	return Array(found.elems...)
}

func runHStrlen(tx Tx, args [][]byte) Reply {
	h := openHash(tx, args[1], args[2])
	return Int(int64(h.ValueLen(args[2])))
}

func runHGetAll(tx Tx, args [][]byte) Reply {
	return listValues(tx, new(openHash(tx, args[1])), true).as(formMap)
}

func runHKeys(tx Tx, args [][]byte) Reply { return listNames(tx, new(openHash(tx, args[1]))) }

func runHVals(tx Tx, args [][]byte) Reply { return listValues(tx, new(openHash(tx, args[1])), false) }

// named is a hash or a set.
type named interface {
	Len() int
	NameAt(rank int) []byte
	Names() iter.Seq[[]byte]
}

func listNames(tx Tx, h named) Reply {
	l := newListing(tx)
	for name := range h.Names() {
		l.add(name)
	}
	return l.Reply()
}

func listValues(tx Tx, h *hash, withNames bool) Reply {
	l := newListing(tx)
	for name, value := range h.All() {
		if withNames {
			l.add(name)
		}
		l.add(value)
	}
	return l.Reply()
}

func runHRandField(tx Tx, args [][]byte) Reply {
	if len(args) == 2 {
		return randomName(tx, new(openHash(tx, args[1])))
	}
	count, withValues := parsePicks(args[2:], "WITHVALUES")
	h := new(openHash(tx, args[1]))
	if withValues {
		return randomFields(tx, h, count).as(formPairs)
	}
	return randomNames(tx, h, count)
}

func randomName(tx Tx, h named) Reply {
	if h.Len() == 0 {
		return Nil()
	}
	return Bulk(h.NameAt(randomRank(tx, h.Len())))
}

func randomNames(tx Tx, h named, count int64) Reply {
	if count >= int64(h.Len()) {
		return listNames(tx, h)
	}
	l := newListing(tx)
	for _, rank := range pick(tx, count, h.Len()) {
		l.add(h.NameAt(rank))
	}
	return l.Reply()
}

func randomFields(tx Tx, h *hash, count int64) Reply {
	if count >= int64(h.Len()) {
		return listValues(tx, h, true)
	}
	l := newListing(tx)
	for _, rank := range pick(tx, count, h.Len()) {
		name, value := h.At(rank)
		l.add(name)
		l.add(value)
	}
	return l.Reply()
}

func runHScan(tx Tx, args [][]byte) Reply {
	s := newMemberScan(args[2])
	h := openHash(tx, args[1])
	s.parse(args[3:], keyspace.Hash, h.Len())
	if h.Len() <= smallScan {
		s.left += int64(min(h.Dead(), smallScan))
	}
	h.Expect(s.expected())
	return s.reply(h.Scan(s.cursor, func(name []byte, item tree.Ref, dead bool) bool {
		if dead {
			s.left--
		} else if s.examine(name) && !s.noValues {
			s.found.add(item.Value())
		}
		return s.more()
	}))
}
