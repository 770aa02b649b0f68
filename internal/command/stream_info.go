package command

// This file has XINFO, and the counters behind a group's lag.

import (
	"iter"
	"math"
)

var streamInfoRows = []*Spec{
	explained(container(row("xinfo", -2, Connection, "", noKeys, "stream", "5.0.0", "subcommand [argument ...]", "Describe a stream, its groups or their consumers.", nil),
		row("xinfo|consumers", 4, Read, read, subKey(reads), "stream", "5.0.0", "key group", "List the consumers of a group.", runXInfoConsumers, differs("idle may be up to 5 s too long for a consumer whose calls have found nothing.")),
		row("xinfo|groups", 3, Read, read, subKey(reads), "stream", "5.0.0", "key", "List the groups of a stream.", runXInfoGroups),
		row("xinfo|stream", -3, Read, read, subKey(reads), "stream", "5.0.0", "key [FULL [COUNT count]]", "Describe a stream.", runXInfoStream, differs("radix-tree-keys and radix-tree-nodes are estimates of what Redis would have.")))),
}

// unknownCount stands for a group's entries-read if nobody can tell it.
const unknownCount = -1

// advance moves the group on to the next entry, and counts that entry as read. first is the id of
// the stream's oldest entry.
func (g *group) advance(id, first streamID) {
	if g.read != unknownCount && !g.last.less(first) && !g.stream.deletedFrom(g.last) {
		g.read = oneMore(g.read)
	} else if g.stream.added > 0 {
		g.read = g.stream.addedUpTo(id, first)
	}
	g.last = id
}

// deletedFrom reports whether XDEL has removed the entry with this id, or a later one.
func (s *stream) deletedFrom(id streamID) bool {
	return !s.maxDeleted.zero() && !s.maxDeleted.less(id)
}

// addedUpTo returns how many entries the stream has ever had up to an id. Like Redis, it knows that
// only at the ends of the stream, although the tree could count: programs compare the answers.
func (s *stream) addedUpTo(id, first streamID) int64 {
	switch {
	case id == s.last:
		return s.added
	case s.last.less(id), first.less(id), s.deletedFrom(first), !id.zero() && id.less(s.maxDeleted):
		return unknownCount
	case id == first:
		return s.added - s.length + 1
	}
	return s.added - s.length
}

// lag returns how many entries the group has yet to deliver, or nil if that is unknown.
func (g *group) lag(first streamID) Reply {
	s, read := g.stream, g.read
	switch {
	case s.added == 0 || s.length == 0:
		return Int(0)
	case g.last.less(first) && !s.deletedFrom(first):
		return Int(s.length)
	case read == unknownCount || s.deletedFrom(g.last):
		read = s.addedUpTo(g.last, first)
	}
	if read == unknownCount {
		return Nil()
	}
	return Int(s.added - read)
}

func (g *group) entriesRead() Reply {
	if g.read == unknownCount {
		return Nil()
	}
	return Int(g.read)
}

func openDescribed(tx Tx, args [][]byte) *stream {
	s := openStream(tx, args[2])
	if !s.exists() {
		panic(errNoKey)
	}
	return s
}

func runXInfoGroups(tx Tx, args [][]byte) Reply {
	s := openDescribed(tx, args)
	first := s.idAt(0)
	var size streamReplySize
	return describeEach(s.groups(), math.MaxInt64, func(g *group) Reply {
		return size.counted(Map(
			BulkString("name"), Bulk(g.name),
			BulkString("consumers"), Int(g.countConsumers()),
			BulkString("pending"), Int(g.countPending()),
			BulkString("last-delivered-id"), g.last.reply(),
			BulkString("entries-read"), g.entriesRead(),
			BulkString("lag"), g.lag(first),
		))
	})
}

func runXInfoConsumers(tx Tx, args [][]byte) Reply {
	g, found := openDescribed(tx, args).group(args[3])
	if !found {
		return noGroup(args[2], args[3])
	}
	var size streamReplySize
	now := tx.Now()
	return describeEach(g.consumers(), math.MaxInt64, func(c *consumer) Reply {
		inactive := int64(-1)
		if c.active != neverActive {
			inactive = max(now-c.active, 0)
		}
		return size.counted(Map(
			BulkString("name"), Bulk(c.name),
			BulkString("pending"), Int(g.countPendingOf(c)),
			BulkString("idle"), Int(max(now-c.seen, 0)),
			BulkString("inactive"), Int(inactive),
		))
	})
}

func runXInfoStream(tx Tx, args [][]byte) Reply {
	s := openDescribed(tx, args)
	first := s.idAt(0)
	packs := (s.length + packEntries - 1) / packEntries
	pairs := []Reply{
		BulkString("length"), Int(s.length),
		BulkString("radix-tree-keys"), Int(packs),
		BulkString("radix-tree-nodes"), Int(packs + 1),
		BulkString("last-generated-id"), s.last.reply(),
		BulkString("max-deleted-entry-id"), s.maxDeleted.reply(),
		BulkString("entries-added"), Int(s.added),
		BulkString("recorded-first-entry-id"), first.reply(),
	}
	var size streamReplySize
	if len(args) == 3 {
		oldest, newest := Nil(), Nil()
		if s.length > 0 {
			oldest, newest = size.entry(s.entryAt(0)), size.entry(s.entryAt(s.length-1))
		}
		return Map(append(pairs, BulkString("groups"), Int(s.countGroups()), BulkString("first-entry"), oldest, BulkString("last-entry"), newest)...)
	}
	count := parseFullCount(args)
	return Map(append(pairs,
		BulkString("entries"), Array(size.entries(s.entriesAfter(streamID{}, count), count)...),
		BulkString("groups"), describeEach(s.groups(), math.MaxInt64, func(g *group) Reply { return g.describe(first, count, &size) }),
	)...)
}

// parseFullCount reads FULL [COUNT count], and returns how long each list of entries may be.
func parseFullCount(args [][]byte) int64 {
	const byDefault = 10
	switch {
	case len(args) == 4 && IsWord(args[3], "FULL"):
		return byDefault
	case len(args) != 6 || !IsWord(args[3], "FULL") || !IsWord(args[4], "COUNT"):
		panic(WrongSubcommand("xinfo", args[1]))
	}
	switch count := integer(args[5]); {
	case count < 0:
		return byDefault
	case count == 0:
		return math.MaxInt64
	default:
		return count
	}
}

// describe returns the group as XINFO STREAM FULL shows it.
func (g *group) describe(first streamID, count int64, size *streamReplySize) Reply {
	unix := g.stream.clockToUnix()
	return Map(
		BulkString("name"), size.named(g.name),
		BulkString("last-delivered-id"), g.last.reply(),
		BulkString("entries-read"), g.entriesRead(),
		BulkString("lag"), g.lag(first),
		BulkString("pel-count"), Int(g.countPending()),
		BulkString("pending"), describeEach(g.allPending(streamID{}, maxStreamID, count), count, func(p pending) Reply {
			return size.counted(Array(p.id.reply(), Bulk(p.owner), Int(unix(p.delivered)), Int(p.deliveries)))
		}),
		BulkString("consumers"), describeEach(g.consumers(), math.MaxInt64, func(c *consumer) Reply {
			return Map(
				BulkString("name"), size.named(c.name),
				BulkString("seen-time"), Int(unix(c.seen)),
				BulkString("active-time"), Int(unix(c.active)),
				BulkString("pel-count"), Int(g.countPendingOf(c)),
				BulkString("pending"), describeEach(g.pendingOf(c, streamID{}, maxStreamID, count), count, func(p pending) Reply {
					return size.counted(Array(p.id.reply(), Int(unix(p.delivered)), Int(p.deliveries)))
				}),
			)
		}),
	)
}

// describeEach returns an array that describes the first items; count must be positive.
func describeEach[T any](items iter.Seq[T], count int64, describe func(T) Reply) Reply {
	var list []Reply
	for item := range items {
		if list = append(list, describe(item)); int64(len(list)) == count {
			break
		}
	}
	return Array(list...)
}

// streamReplySize adds up the parts of a reply, and ends the command if they become too long.
type streamReplySize struct {
	bytes int
	room  room
}

func (n *streamReplySize) add(bytes int) {
	n.bytes += bytes
	n.room.need(n.bytes)
}

func (n *streamReplySize) counted(r Reply) Reply {
	n.add(r.Size())
	return r
}

// named returns the name of a group or a consumer, and counts the fixed part of its description.
func (n *streamReplySize) named(name []byte) Reply {
	const fixedBytes = 256
	n.add(fixedBytes + len(name))
	return Bulk(name)
}

func (n *streamReplySize) entry(e streamEntry) Reply { return n.counted(e.reply()) }

func (n *streamReplySize) entries(all iter.Seq[streamEntry], count int64) []Reply {
	return describeEach(all, count, n.entry).elems
}
