package command

// This file has the commands on sets. Those that combine several are in collection_algebra.go.

import (
	"bytes"
	"slices"

	"github.com/raftcask/raftcask/internal/command/internal/members"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

var setRows = typed("set",
	row("sadd", -3, Write, growFast, oneKey(appends), "", "1.0.0", "key member [member ...]", "Add members to a set.", runSAdd),
	row("srem", -3, Write, writeFast, oneKey(removes), "", "1.0.0", "key member [member ...]", "Remove members from a set.", removing(keyspace.Set, eventSet, "srem")),
	row("smove", 4, Write, writeFast, twoKeys(takes, appends), "", "1.0.0", "source destination member", "Move a member from one set to another.", runSMove),
	row("spop", -2, Write, writeFast, oneKey(takes), "", "1.0.0", "key [count]", "Pop random members from a set.", runSPop, picksLimited),
	row("scard", 2, Read, readFast, oneKey(looks), "", "1.0.0", "key", "Count the members of a set.", counting(keyspace.Set)),
	row("sismember", 3, Read, readFast, oneKey(looks), "", "1.0.0", "key member", "Report whether a set has a member.", runSIsMember),
	row("smismember", -3, Read, readFast, oneKey(reads), "", "6.2.0", "key member [member ...]", "Tell for several members whether a set has them.", runSMIsMember),
	row("smembers", 2, Read, read, oneKey(reads), "", "1.0.0", "key", "Return all members of a set.", runSMembers, unordered),
	row("srandmember", -2, Read, read, oneKey(reads), "", "1.0.0", "key [count]", "Return random members of a set.", runSRandMember, picksLimited),
	row("sscan", -3, Read, read, oneKey(reads), "", "2.8.0", "key cursor [MATCH pattern] [COUNT count]", "Iterate over the members of a set, some at a time.", runSScan, scanDiffers),
)

func openSet(tx Tx, key []byte) members.Hash { return hashOf(openCollection(tx, key, keyspace.Set)) }

func runSAdd(tx Tx, args [][]byte) Reply {
	c := openCollection(tx, args[1], keyspace.Set)
	before := c.Len()
	hashOf(c).Gather(args[2:], 1)
	for _, member := range args[2:] {
		if !hashOf(c).Has(member) { // Put would write the node again
			hashOf(c).Put(member, nil)
		}
	}
	if c.Len() > before {
		saveAs(tx, c, eventSet, "sadd")
	}
	return Int(int64(c.Len() - before))
}

func runSMove(tx Tx, args [][]byte) Reply {
	src, member := openCollection(tx, args[1], keyspace.Set), args[3]
	if !src.exists || bytes.Equal(args[1], args[2]) {
		return flag01(hashOf(src).Has(member))
	}
	dst := openCollection(tx, args[2], keyspace.Set)
	if !hashOf(src).Remove(member) {
		return Int(0)
	}
	added := hashOf(dst).Put(member, nil) // it may fail to read, so before anything is saved
	saveAs(tx, src, eventSet, "srem")
	if added {
		saveAs(tx, dst, eventSet, "sadd")
	}
	return Int(1)
}

func runSPop(tx Tx, args [][]byte) Reply {
	switch len(args) {
	case 2:
		c := openCollection(tx, args[1], keyspace.Set)
		if !c.exists {
			return Nil()
		}
		rank := randomRank(tx, c.Len())
		member := hashOf(c).NameAt(rank)
		c.Delete(rank, rank+1)
		saveAs(tx, c, eventSet, "spop")
		return Bulk(member)
	case 3:
		count := popCount(args[2])
		return popMembers(tx, openCollection(tx, args[1], keyspace.Set), count).as(formSet)
	}
	return errSyntax
}

func popMembers(tx Tx, c *collection, count int64) (taken Reply) {
	if count >= int64(c.Len()) {
		taken = listNames(tx, hashOf(c))
		c.Delete(0, c.Len())
	} else {
		l := newListing(tx)
		for _, rank := range slices.Backward(pick(tx, count, c.Len())) {
			member := hashOf(c).NameAt(rank)
			l.add(member)
			c.Delete(rank, rank+1)
		}
		taken = l.Reply()
	}
	if taken.Len() > 0 {
		saveAs(tx, c, eventSet, "spop")
	}
	return taken
}

func runSMIsMember(tx Tx, args [][]byte) Reply {
	set, found := openSet(tx, args[1]), make([]Reply, len(args)-2)
	set.Gather(args[2:], 1)
	for i, member := range args[2:] {
		found[i] = flag01(set.Has(member))
	}
	return Array(found...)
}

func runSMembers(tx Tx, args [][]byte) Reply {
	return listNames(tx, openSet(tx, args[1])).as(formSet)
}

func runSRandMember(tx Tx, args [][]byte) Reply {
	switch len(args) {
	case 2:
		return randomName(tx, openSet(tx, args[1]))
	case 3:
		count := negatable(args[2])
		return randomNames(tx, openSet(tx, args[1]), count)
	}
	return errSyntax
}

func runSIsMember(tx Tx, args [][]byte) Reply { return flag01(openSet(tx, args[1]).Has(args[2])) }

func runSScan(tx Tx, args [][]byte) Reply {
	c, s := beginScan(tx, args, keyspace.Set)
	c.Expect(s.expected())
	return s.reply(hashOf(c).Scan(s.cursor, func(name, _ []byte) bool {
		s.examine(name)
		return s.more()
	}))
}
