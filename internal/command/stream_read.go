package command

// This file has XREAD and XREADGROUP.

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/raftcask/raftcask/internal/data/keyspace"
)

var streamReadRows = []*Spec{
	row("xread", -4, Read, "readonly blocking", halfAfter("STREAMS", map[string]int{"COUNT": 1, "BLOCK": 1}, reads), "stream", "5.0.0", "[COUNT count] [BLOCK milliseconds] STREAMS key [key ...] id [id ...]", "Return the entries after an id from each stream, or wait for one. The id + returns the last entry.", runXRead,
		blocks{timeout: xreadTimeout, pin: pinLastIDs, only: keyspace.Stream, ignore: ignoreStream}),
	row("xreadgroup", -7, Write, "write blocking", halfAfter("STREAMS", map[string]int{"GROUP": 2, "COUNT": 1, "BLOCK": 1}, changes), "stream", "5.0.0", "GROUP group consumer [COUNT count] [BLOCK milliseconds] [NOACK] STREAMS key [key ...] id [id ...]", "Deliver new entries to a consumer of a group, or wait for one; or return its pending entries.", runXReadGroup,
		blocks{timeout: xreadTimeout, ready: groupReady, queue: func(args [][]byte) []byte { return parseStreamRead(args).group }},
		differs("The user needs the right to write the keys. Once the reply has 4 MiB, each further stream gives only one new entry. "+string(watchSeesGroups))),
}

// streamRead is a call of XREAD or XREADGROUP.
type streamRead struct {
	keys, ids       [][]byte
	count           int64
	timeout         time.Duration
	waits, noAck    bool
	grouped         bool
	group, consumer []byte
}

func parseStreamRead(args [][]byte) (r streamRead) {
	name, newest := "xread", '$'
	if len(args[0]) > len(name) {
		name, newest = "xreadgroup", '>'
	}
	for rest := args[1:]; r.keys == nil; {
		switch {
		case len(rest) == 0:
			panic(errSyntax)
		case IsWord(rest[0], "BLOCK") && len(rest) > 1:
			r.timeout, r.waits, rest = blockMillis(rest[1]), true, rest[2:]
		case IsWord(rest[0], "COUNT") && len(rest) > 1:
			r.count, rest = integer(rest[1]), rest[2:]
		case IsWord(rest[0], "STREAMS") && len(rest) > 1:
			if rest = rest[1:]; len(rest)%2 != 0 {
				panic(Err(fmt.Sprintf("ERR Unbalanced '%s' list of streams: for each stream key an ID or '%c' must be specified.", name, newest)))
			}
			r.keys, r.ids = rest[:len(rest)/2], rest[len(rest)/2:]
		case IsWord(rest[0], "GROUP") && len(rest) > 2:
			onlyInGroups(name, "GROUP")
			r.grouped, r.group, r.consumer, rest = true, rest[1], rest[2], rest[3:]
		case IsWord(rest[0], "NOACK"):
			onlyInGroups(name, "NOACK")
			r.noAck, rest = true, rest[1:]
		default:
			panic(errSyntax)
		}
	}
	if name == "xreadgroup" && !r.grouped {
		panic(Err("ERR Missing GROUP option for XREADGROUP"))
	}
	if r.count <= 0 {
		r.count = math.MaxInt64
	}
	return r
}

func onlyInGroups(name, option string) {
	if name == "xread" {
		panic(Err("ERR The " + option + " option is only supported by XREADGROUP. You called XREAD instead."))
	}
}

func blockMillis(arg []byte) time.Duration {
	const year3000 = 32_503_680_000_000 // stands in for the present, which Redis adds to the timeout
	switch ms, ok := ParseInt(arg); {
	case !ok:
		panic(Err("ERR timeout is not an integer or out of range"))
	case ms < 0:
		panic(Err("ERR timeout is negative"))
	case ms > math.MaxInt64-year3000:
		panic(Err("ERR timeout is out of range"))
	case ms > math.MaxInt64/2/int64(time.Millisecond): // more than a century
		return 0
	default:
		return time.Duration(ms) * time.Millisecond
	}
}

// xreadTimeout is blocks.timeout. A consumer that asks for its pending entries never waits.
func xreadTimeout(args [][]byte) (time.Duration, bool) {
	r := parseStreamRead(args)
	return r.timeout, r.waits && !(r.grouped && slices.ContainsFunc(r.ids, func(id []byte) bool { return !asksForNew(id) }))
}

// asksForNew reports whether an id of XREADGROUP is >. Redis takes the highest id for it too.
func asksForNew(arg []byte) bool {
	id, ok := parseStreamID(arg, 0)
	return IsWord(arg, ">") || ok && id == maxStreamID
}

// pinLastIDs is blocks.pin: $ stands for the last id at the start of the wait.
func pinLastIDs(tx Tx, args [][]byte) [][]byte {
	args = slices.Clone(args)
	r := parseStreamRead(args)
	for i, key := range r.keys {
		if IsWord(r.ids[i], "$") {
			r.ids[i] = openStream(tx, key).last.text()
		} else if _, ok := parseStreamID(r.ids[i], 0); !ok && !IsWord(r.ids[i], "+") {
			break // Run reports this before the type of a later key
		}
	}
	return args
}

// ignoreStream is blocks.ignore: no entry follows $.
func ignoreStream(args [][]byte) func(i int) {
	keys := len(parseStreamRead(args).keys)
	return func(i int) { args[i+keys] = []byte("$") }
}

// AsksToBlock reports whether the call is an XREAD or XREADGROUP with the option BLOCK. Scripts may
// not send that.
func (c *Call) AsksToBlock() (blocks bool) {
	if c.Spec.blocks != nil && c.Spec.Group == "stream" {
		fails(func() { blocks = parseStreamRead(c.Args).waits })
	}
	return blocks
}

func runXRead(tx Tx, args [][]byte) Reply {
	r := parseStreamRead(args)
	size := streamReplySize{room: room{tx: tx}}
	var found []Reply
	for i, key := range r.keys {
		s := openStream(tx, key)
		switch {
		case IsWord(r.ids[i], "$"):
			continue
		case IsWord(r.ids[i], "+"):
			if s.length > 0 {
				found = append(found, Array(Bulk(key), Array(size.entry(s.entryAt(s.length-1)))))
			}
			continue
		case IsWord(r.ids[i], ">"):
			return Err("ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.")
		}
		if entries := size.entries(s.entriesAfter(idArg(r.ids[i], 0), r.count), r.count); len(entries) > 0 {
			found = append(found, Array(Bulk(key), Array(entries...)))
		}
	}
	return namedStreams(found)
}

func namedStreams(found []Reply) Reply {
	if len(found) == 0 {
		return NilArray()
	}
	return Array(found...).as(formNamed)
}

// groupReady is blocks.ready. It fails for a consumer that is new or was not seen for a while, so
// that its call runs and records it.
func groupReady(tx Tx, args [][]byte, i int) int {
	r := parseStreamRead(args)
	g := r.openGroup(openStream(tx, args[i]))
	if c, known := g.consumer(r.consumer); !known || g.overlooked(c) {
		panic(Err("ERR the attempt must record the consumer")) // at once, whoever waits before it
	}
	next, ok := g.last.next()
	if !ok {
		return 0
	}
	fresh := g.stream.length - g.stream.entriesBefore(next)
	return int(min(fresh/r.count+min(fresh%r.count, 1), math.MaxInt32))
}

func (r *streamRead) openGroup(s *stream) *group {
	g, found := s.group(r.group)
	if !found {
		panic(Err(noKeyOrGroup(s.key, r.group).text + " in XREADGROUP with GROUP option"))
	}
	return g
}

// runXReadGroup saves no stream before the whole reply stands, so that an error delivers nothing.
func runXReadGroup(tx Tx, args [][]byte) Reply {
	r := parseStreamRead(args)
	groups := make(map[string]*group, 1) // a key may be named twice
	size := streamReplySize{room: room{tx: tx}}
	var found []Reply
	for i, key := range r.keys {
		g := groups[string(key)]
		if g == nil {
			g = r.openGroup(openStream(tx, key))
			groups[string(key)] = g
		}
		switch {
		case hasWord(r.ids[i:i+1], "$", "+"):
			return Err(fmt.Sprintf("ERR The %[1]s ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer by specifying a proper ID, or use the > ID to get new messages. The %[1]s ID would just return an empty result set.", r.ids[i]))
		case !asksForNew(r.ids[i]):
			found = append(found, Array(Bulk(key), Array(g.deliverAgain(&r, idArg(r.ids[i], 0), &size)...)))
		default:
			if entries := g.deliverNew(&r, &size); len(entries) > 0 {
				found = append(found, Array(Bulk(key), Array(entries...)))
			}
		}
	}
	for _, key := range r.keys {
		groups[string(key)].saveIfChanged()
	}
	return namedStreams(found)
}

// maxDeliveryBytes ends a delivery early. Refusing it instead would stop a consumer that gives no
// COUNT for good, just when its backlog is long.
const maxDeliveryBytes = 4 << 20

// deliverNew hands the entries after the group's last id to a consumer.
func (g *group) deliverNew(r *streamRead, size *streamReplySize) (entries []Reply) {
	c := g.join(r.consumer)
	var ids []streamID
	for e := range g.stream.entriesAfter(g.last, r.count) {
		ids, entries = append(ids, e.id), append(entries, size.entry(e))
		if size.add(len(c.name)); int64(len(ids)) == r.count || size.bytes >= maxDeliveryBytes {
			break
		}
	}
	if len(ids) == 0 {
		g.askedInVain(c)
		return nil
	}
	first := g.stream.idAt(0)
	now := g.stream.tx.Now()
	for _, id := range ids {
		g.advance(id, first)
		if !r.noAck {
			old, _ := g.pending(id) // XGROUP SETID may have gone back
			g.assign(old, c, now, 1)
		}
	}
	g.readAhead(len(ids))
	g.store()
	g.touch(c, !r.noAck)
	return entries
}

// deliverAgain returns the pending entries of a consumer after an id. An entry that has been
// removed from the stream comes without fields.
func (g *group) deliverAgain(r *streamRead, after streamID, size *streamReplySize) (entries []Reply) {
	c := g.join(r.consumer)
	from, _ := after.next() // asksForNew has taken the highest id
	var again []pending
	for p := range g.pendingOf(c, from, maxStreamID, r.count) {
		e, found := g.stream.entry(p.id)
		if found {
			again = append(again, p)
		}
		if entries = append(entries, size.entry(e)); int64(len(entries)) == r.count {
			break
		}
	}
	for _, p := range again {
		g.assign(p, c, g.stream.tx.Now(), oneMore(p.deliveries))
	}
	if len(entries) > 0 {
		g.touch(c, false)
	} else {
		g.askedInVain(c)
	}
	return entries
}

// oneMore counts without an overflow: clients can set the counters of a stream to any number.
func oneMore(n int64) int64 { return min(n, math.MaxInt64-1) + 1 }
