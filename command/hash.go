package command

// This file has the commands on hashes.

import (
	"math/rand/v2"
	"strconv"

	"github.com/raftcask/raftcask/command/internal/members"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

var unordered = differs("The order means nothing, also in a small collection.")

var hashRows = typed("hash",
	row("hset", -4, Write, growFast, oneKey(updates|creates), "", "2.0.0", "key field value [field value ...]", "Set fields of a hash.", runHSet),
	row("hmset", -4, Write, growFast, oneKey(updates|creates), "", "2.0.0", "key field value [field value ...]", "Set fields of a hash, and answer OK.", runHMSet),
	row("hsetnx", 4, Write, growFast, oneKey(appends), "", "2.0.0", "key field value", "Set a field that does not exist.", runHSetNX),
	row("hincrby", 4, Write, growFast, oneKey(changes|creates), "", "2.0.0", "key field increment", "Add to the integer in a field.", runHIncrBy),
	row("hincrbyfloat", 4, Write, growFast, oneKey(changes|creates), "", "2.6.0", "key field increment", "Add to the floating point number in a field.", runHIncrByFloat),
	row("hdel", -3, Write, writeFast, oneKey(removes), "", "2.0.0", "key field [field ...]", "Remove fields of a hash.", removing(keyspace.Hash, eventHash, "hdel")),
	row("hget", 3, Read, readFast, oneKey(reads), "", "2.0.0", "key field", "Return the value of a field.", runHGet),
	row("hmget", -3, Read, readFast, oneKey(reads), "", "2.0.0", "key field [field ...]", "Return the values of several fields.", runHMGet),
	row("hexists", 3, Read, readFast, oneKey(looks), "", "2.0.0", "key field", "Tell whether a field exists.", having(keyspace.Hash)),
	row("hstrlen", 3, Read, readFast, oneKey(looks), "", "3.2.0", "key field", "Return the length of a field's value.", runHStrlen),
	row("hlen", 2, Read, readFast, oneKey(looks), "", "2.0.0", "key", "Count the fields of a hash.", counting(keyspace.Hash)),
	row("hgetall", 2, Read, read, oneKey(reads), "", "2.0.0", "key", "Return all fields with their values.", runHGetAll, unordered),
	row("hkeys", 2, Read, read, oneKey(reads), "", "2.0.0", "key", "Return all fields.", runHKeys, unordered),
	row("hvals", 2, Read, read, oneKey(reads), "", "2.0.0", "key", "Return all values, in the order of HKEYS.", runHVals, unordered),
	row("hrandfield", -2, Read, read, oneKey(reads), "", "6.2.0", "key [count [WITHVALUES]]", "Return random fields.", runHRandField, picksLimited),
	row("hscan", -3, Read, read, oneKey(reads), "", "2.8.0", "key cursor [MATCH pattern] [COUNT count] [NOVALUES]", "Go through the fields, some at a time.", scanning(keyspace.Hash), scanDiffers),
)

// hashOf returns the members of a hash or a set.
func hashOf(c *collection) members.Hash { return members.Hash{Tree: c.Tree} }

func openHash(tx Tx, key []byte) members.Hash { return hashOf(openCollection(tx, key, keyspace.Hash)) }

func runHSet(tx Tx, args [][]byte) Reply { return Int(setFields(tx, args, "hset")) }

func runHMSet(tx Tx, args [][]byte) Reply {
	setFields(tx, args, "hmset")
	return OK()
}

func setFields(tx Tx, args [][]byte, name string) (added int64) {
	if len(args)%2 != 0 {
		panic(WrongArgs(name))
	}
	c := openCollection(tx, args[1], keyspace.Hash)
	for i := 2; i < len(args); i += 2 {
		if hashOf(c).Put(args[i], args[i+1]) {
			added++
		}
	}
	saveAs(tx, c, eventHash, "hset")
	return added
}

func runHSetNX(tx Tx, args [][]byte) Reply {
	c := openCollection(tx, args[1], keyspace.Hash)
	if hashOf(c).Has(args[2]) {
		return Int(0)
	}
	hashOf(c).Put(args[2], args[3])
	saveAs(tx, c, eventHash, "hset")
	return Int(1)
}

func runHIncrBy(tx Tx, args [][]byte) Reply {
	n := integer(args[3])
	c := openCollection(tx, args[1], keyspace.Hash)
	var old int64
	if value, found := hashOf(c).Get(args[2]); found {
		if old, found = ParseInt(value); !found {
			return Err("ERR hash value is not an integer")
		}
	}
	sum := old + n
	if sum < old != (n < 0) {
		return errOverflow
	}
	hashOf(c).Put(args[2], strconv.AppendInt(nil, sum, 10))
	saveAs(tx, c, eventHash, "hincrby")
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
	c := openCollection(tx, args[1], keyspace.Hash)
	if value, found := hashOf(c).Get(args[2]); found {
		old, ok := parseFloat(value)
		if !ok {
			return Err("ERR hash value is not a float")
		}
		if sum.Add(sum, old); sum.IsInf() || sum.MantExp(nil) > maxFloatExponent {
			return errNotFinite
		}
	}
	text := formatFloat(sum)
	hashOf(c).Put(args[2], text)
	saveAs(tx, c, eventHash, "hincrbyfloat")
	return Bulk(text)
}

// removing returns the function of HDEL, SREM or ZREM.
func removing(kind keyspace.Kind, class eventClass, event string) func(Tx, [][]byte) Reply {
	return func(tx Tx, args [][]byte) Reply {
		c := openCollection(tx, args[1], kind)
		remove := hashOf(c).Remove
		if kind == keyspace.SortedSet {
			remove = sortedOf(c).Remove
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

// having returns the function of HEXISTS or SISMEMBER.
func having(kind keyspace.Kind) func(Tx, [][]byte) Reply {
	return func(tx Tx, args [][]byte) Reply {
		return flag01(hashOf(openCollection(tx, args[1], kind)).Has(args[2]))
	}
}

func runHGet(tx Tx, args [][]byte) Reply { return bulkOrNil(openHash(tx, args[1]).Get(args[2])) }

func runHMGet(tx Tx, args [][]byte) Reply {
	h := openHash(tx, args[1])
	var found values
	for _, name := range args[2:] {
		found.add(bulkOrNil(h.Get(name)))
	}
	return Array(found.elems...)
}

func runHStrlen(tx Tx, args [][]byte) Reply {
	value, _ := openHash(tx, args[1]).Get(args[2])
	return Int(int64(len(value)))
}

func runHGetAll(tx Tx, args [][]byte) Reply {
	return listFields(openHash(tx, args[1]), true, true).as(formMap)
}

func runHKeys(tx Tx, args [][]byte) Reply { return listFields(openHash(tx, args[1]), true, false) }

func runHVals(tx Tx, args [][]byte) Reply { return listFields(openHash(tx, args[1]), false, true) }

func listFields(h members.Hash, withNames, withValues bool) Reply {
	var l listing
	for name, value := range h.All() {
		if withNames {
			l.add(name)
		}
		if withValues {
			l.add(value)
		}
	}
	return l.Reply()
}

func runHRandField(tx Tx, args [][]byte) Reply {
	if len(args) == 2 {
		return randomName(openHash(tx, args[1]))
	}
	count, withValues := parsePicks(args[2:], "WITHVALUES")
	reply := randomFields(openHash(tx, args[1]), count, withValues)
	if withValues {
		return reply.as(formPairs)
	}
	return reply
}

func randomName(h members.Hash) Reply {
	if h.Len() == 0 {
		return Nil()
	}
	name, _ := h.At(rand.IntN(h.Len()))
	return Bulk(name)
}

func randomFields(h members.Hash, count int64, withValues bool) Reply {
	if count >= int64(h.Len()) {
		return listFields(h, true, withValues)
	}
	var l listing
	for _, rank := range pick(count, h.Len()) {
		name, value := h.At(rank)
		if l.add(name); withValues {
			l.add(value)
		}
	}
	return l.Reply()
}

// scanning returns the function of HSCAN or SSCAN.
func scanning(kind keyspace.Kind) func(Tx, [][]byte) Reply {
	return func(tx Tx, args [][]byte) Reply {
		c, s := beginScan(tx, args, kind)
		return s.reply(hashOf(c).Scan(s.cursor, func(name, value []byte) bool {
			if s.examine(name) && kind == keyspace.Hash && !s.noValues {
				s.found.add(value)
			}
			return s.more()
		}))
	}
}
