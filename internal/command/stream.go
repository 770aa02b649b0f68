package command

// This file has the commands on the entries of a stream. stream_read.go has XREAD and XREADGROUP,
// stream_group.go the other commands on consumer groups, and stream_info.go XINFO. stream_tree.go says
// how a stream is stored.

import (
	"bytes"
	"math"
	"slices"
)

const trimsRoughly = differs("With ~, it removes entries in steps of 100, or fewer if they are long; the remaining length may differ from that in Redis.")

var streamRows = slices.Concat(streamReadRows, streamGroupRows, streamInfoRows, streamDeleteRows, []*Spec{
	row("xadd", -5, Write, growFast, oneKey(updates|creates), "stream", "5.0.0", "key [NOMKSTREAM] [KEEPREF|DELREF|ACKED] [MAXLEN|MINID [=|~] threshold [LIMIT count]] *|id field value [field value ...]", "Append an entry to a stream.", runXAdd, trimsRoughly),
	row("xtrim", -4, Write, write, oneKey(flagRW|flagDelete), "stream", "5.0.0", "key MAXLEN|MINID [=|~] threshold [LIMIT count] [KEEPREF|DELREF|ACKED]", "Remove the oldest entries of a stream.", runXTrim, trimsRoughly),
	row("xdel", -3, Write, writeFast, oneKey(flagRW|flagDelete), "stream", "5.0.0", "key id [id ...]", "Remove entries from a stream.", runXDel),
	row("xsetid", -3, Write, growFast, oneKey(updates), "stream", "5.0.0", "key last-id [ENTRIESADDED entries-added] [MAXDELETEDID max-deleted-id]", "Set the last id and the counters of a stream.", runXSetID),
	row("xlen", 2, Read, readFast, oneKey(looks), "stream", "5.0.0", "key", "Count the entries of a stream.", runXLen),
	row("xrange", -4, Read, read, oneKey(reads), "stream", "5.0.0", "key start end [COUNT count]", "Return the entries of a stream between two ids.", runXRange),
	row("xrevrange", -4, Read, read, oneKey(reads), "stream", "5.0.0", "key end start [COUNT count]", "Return the entries of a stream between two ids, the newest first.", runXRevRange),
})

// xaddOptions are the options of XADD. XTRIM has those for trimming.
type xaddOptions struct {
	byLength, byID bool
	maxLength      int64
	minID          streamID
	roughly        bool
	limit          int64 // of the entries to remove; 0 is none
	references     references

	mustExist       bool
	id              streamID
	autoID, autoSeq bool
}

// Redis packs up to 100 entries or 4 KiB together. With ~, it removes only whole packs, and by
// default at most 10,000 entries.
const packEntries, packBytes, defaultTrimLimit = 100, 4096, 10_000

// parseXAddOptions also returns the arguments after the id, which only XADD has.
func parseXAddOptions(args [][]byte, adds bool) (o xaddOptions, fields [][]byte) {
	limited, chosen := false, false
options:
	for rest := args[2:]; len(rest) > 0; rest = rest[1:] {
		switch word := rest[0]; {
		case !chosen && parseReferences(word) >= 0:
			o.references, chosen = parseReferences(word), true
		case (IsWord(word, "MAXLEN") || IsWord(word, "MINID")) && len(rest) > 1:
			rest = o.parseThreshold(rest)
		case IsWord(word, "LIMIT") && len(rest) > 1:
			rest = rest[1:]
			if o.limit, limited = integer(rest[0]), true; o.limit < 0 {
				panic(Err("ERR The LIMIT argument must be >= 0."))
			}
		case !adds:
			panic(errSyntax)
		case IsWord(word, "NOMKSTREAM"):
			o.mustExist = true
		default:
			o.parseID(word)
			fields = rest[1:]
			break options
		}
	}
	switch trims := o.byLength || o.byID; {
	case o.limit > 0 && !trims:
		panic(Err("ERR syntax error, LIMIT cannot be used without specifying a trimming strategy"))
	case !adds && !trims:
		panic(Err("ERR syntax error, XTRIM must be called with a trimming strategy"))
	case limited && !o.roughly:
		panic(Err("ERR syntax error, LIMIT cannot be used without the special ~ option"))
	case !limited && o.roughly:
		o.limit = defaultTrimLimit
	}
	return o, fields
}

// parseThreshold reads MAXLEN or MINID, and returns the arguments from its last one on.
func (o *xaddOptions) parseThreshold(rest [][]byte) [][]byte {
	if o.byLength || o.byID {
		panic(Err("ERR syntax error, MAXLEN and MINID options at the same time are not compatible"))
	}
	o.byID, rest = IsWord(rest[0], "MINID"), rest[1:]
	if len(rest) > 1 && (IsWord(rest[0], "~") || IsWord(rest[0], "=")) {
		o.roughly, rest = IsWord(rest[0], "~"), rest[1:]
	}
	if o.byID {
		o.minID = idArg(rest[0], 0)
	} else if o.byLength, o.maxLength = true, integer(rest[0]); o.maxLength < 0 {
		panic(Err("ERR The MAXLEN argument must be >= 0."))
	}
	return rest
}

func (o *xaddOptions) parseID(arg []byte) {
	switch ms, after, _ := bytes.Cut(arg, []byte("-")); {
	case IsWord(arg, "*"):
		o.autoID = true
	case IsWord(after, "*"):
		o.id, o.autoSeq = idArg(ms, 0), true
	default:
		o.id = idArg(arg, 0)
	}
}

func runXAdd(tx Tx, args [][]byte) Reply {
	o, fields := parseXAddOptions(args, true)
	switch {
	case len(fields) == 0 || len(fields)%2 != 0:
		return WrongArgs("xadd")
	case o.id.zero() && !o.autoID && !o.autoSeq:
		return Err("ERR The ID specified in XADD must be greater than 0-0")
	}
	s := openStream(tx, args[1])
	if o.mustExist && !s.exists() {
		return Nil()
	}
	id := s.newID(&o)
	s.addEntry(id, fields)
	trimmed := s.trim(&o)
	s.save()
	s.notify("xadd")
	if trimmed > 0 {
		s.notify("xtrim")
	}
	return id.reply()
}

// newID returns the id for the next entry. Ids rise even if the clock goes back.
func (s *stream) newID(o *xaddOptions) streamID {
	next, ok := s.last.next()
	if !ok {
		panic(Err("ERR The stream has exhausted the last possible ID, unable to add more items"))
	}
	id := o.id
	if o.autoID {
		id = streamID{Ms: uint64(toUnix(s.tx, s.tx.Now()))}
	}
	switch {
	case s.last.less(id):
		return id
	case o.autoID, o.autoSeq && id.Ms == next.Ms:
		return next
	}
	panic(Err("ERR The ID specified in XADD is equal or smaller than the target stream top item"))
}

// trim removes the oldest entries, and returns their number. With ~ it removes about a pack at a
// time, so that most calls of XADD write only one end of the tree.
func (s *stream) trim(o *xaddOptions) int64 {
	var n int64
	switch {
	case o.byLength:
		n = s.length - o.maxLength
	case o.byID:
		n = s.entriesBefore(o.minID)
	}
	limited := o.limit > 0 && n > o.limit
	if limited {
		n = o.limit
	}
	if o.roughly && n > 0 && n < s.length {
		oldest := s.items.RefAt(s.oldestRank())
		n -= n % int64(min(max(packBytes/oldest.ValueLen(), 1), packEntries))
	}
	if n <= 0 {
		return 0
	}
	switch o.references {
	case onlyAcknowledged:
		return s.removeAcknowledged(n, o)
	case deleteReferences:
		s.releaseOldest(n)
	}
	s.removeRun(0, n)
	return n
}

func runXTrim(tx Tx, args [][]byte) Reply {
	o, _ := parseXAddOptions(args, false)
	s := openStream(tx, args[1])
	n := s.trim(&o)
	if n > 0 {
		s.save()
		s.notify("xtrim")
	}
	return Int(n)
}

func runXDel(tx Tx, args [][]byte) Reply {
	s := openStream(tx, args[1])
	if !s.exists() {
		return Int(0)
	}
	var n int64
	for _, id := range idArgs(args[2:]) {
		if s.removeEntry(id) {
			n++
		}
	}
	if n > 0 {
		s.save()
		s.notify("xdel")
	}
	return Int(n)
}

func runXSetID(tx Tx, args [][]byte) Reply {
	id, added, maxDeleted := idArg(args[2], 0), int64(-1), streamID{}
	for rest := args[3:]; len(rest) > 0; rest = rest[2:] {
		switch {
		case IsWord(rest[0], "ENTRIESADDED") && len(rest) > 1:
			if added = integer(rest[1]); added < 0 {
				return Err("ERR entries_added must be positive")
			}
		case IsWord(rest[0], "MAXDELETEDID") && len(rest) > 1:
			if maxDeleted = idArg(rest[1], 0); id.less(maxDeleted) {
				return Err("ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id")
			}
		default:
			return errSyntax
		}
	}
	s := openStream(tx, args[1])
	switch {
	case !s.exists():
		return errNoKey
	case id.less(s.maxDeleted):
		return Err("ERR The ID specified in XSETID is smaller than current max_deleted_entry_id")
	case id.less(s.idAt(s.length - 1)):
		return Err("ERR The ID specified in XSETID is smaller than the target stream top item")
	case added >= 0 && added < s.length:
		return Err("ERR The entries_added specified in XSETID is smaller than the target stream length")
	}
	if s.last = id; added >= 0 {
		s.added = added
	}
	if !maxDeleted.zero() {
		s.maxDeleted = maxDeleted
	}
	s.save()
	s.notify("xsetid")
	return OK()
}

func runXLen(tx Tx, args [][]byte) Reply { return Int(openStream(tx, args[1]).length) }

func runXRange(tx Tx, args [][]byte) Reply    { return streamRange(tx, args, args[2], args[3], false) }
func runXRevRange(tx Tx, args [][]byte) Reply { return streamRange(tx, args, args[3], args[2], true) }

func streamRange(tx Tx, args [][]byte, start, end []byte, backward bool) Reply {
	from, to, count := startID(start), endID(end), int64(math.MaxInt64)
	for rest := args[4:]; len(rest) > 0; rest = rest[2:] {
		if !IsWord(rest[0], "COUNT") || len(rest) == 1 {
			return errSyntax
		}
		count = integer(rest[1])
	}
	s := openStream(tx, args[1])
	if s.exists() && count <= 0 {
		return NilArray()
	}
	size := streamReplySize{room: room{tx: tx}}
	s.items.Expect(count)
	return Array(size.entries(s.entries(from, to, backward), count)...)
}
