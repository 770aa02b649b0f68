package command

// This file has DUMP and RESTORE. Package rdb has their format.

import (
	"errors"
	"math"
	"sync"

	"github.com/raftcask/raftcask/internal/command/internal/members"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/rdb"
)

var dumpRows = []*Spec{
	row("dump", 2, Read, read, oneKey(reads), "generic", "2.6.0", "key", "Return a value in Redis's own format.", runDump, differs("The payload is never compressed, and must fit the limit for a reply. Restoring a hash with expiring fields needs Redis 7.4 or later. The payload of a stream needs Redis 7.0 or later, and lacks the consumers' active-time.")),
	row("restore", -4, Write, grow, oneKey(overwrites), "generic", "2.6.0", "key ttl serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]", "Write a value that DUMP returned, here or on a Redis server.", runRestore, in("dangerous"), reach{restoreReach, errTooLong},
		differs("It takes any format version, but no values of modules, no hashes of Valkey with fields that expire, and no streams of Redis 8.6 or later. The unpacked value, with 8 more bytes for each string of a collection, must fit the limit for values. It ignores IDLETIME and FREQ.")),
}

var errBadPayload = Err("ERR Bad data format")

func runDump(tx Tx, args [][]byte) Reply {
	holdSnapshot(tx)
	meta, found := tx.Lookup(args[1])
	switch kind := meta.Kind.Type(); {
	case !found:
		return Nil()
	case kind == keyspace.String:
		value, _, _ := fetch(tx, args[1])
		return Bulk(rdb.Dump(value))
	case kind == keyspace.Stream:
		return Bulk(dumpStream(openStream(tx, args[1])))
	case kind == keyspace.Hash:
		return dumpHash(tx, openHash(tx, args[1]))
	default:
		return Bulk(dumpMembers(openCollection(tx, args[1], kind), kind))
	}
}

// dumpedKinds has the kind for each type of collection in a payload.
var dumpedKinds = map[rdb.Type]keyspace.Kind{
	rdb.TypeList: keyspace.List, rdb.TypeSet: keyspace.Set, rdb.TypeHash: keyspace.Hash,
	rdb.TypeSortedSet: keyspace.SortedSet, rdb.TypeStream: keyspace.Stream,
}

func dumpMembers(c *collection, kind keyspace.Kind) []byte {
	var w *rdb.Writer
	for of, its := range dumpedKinds {
		if its == kind {
			w = rdb.NewWriter(of, uint64(lengthOf(c, kind)))
		}
	}
	r := room{tx: c.tx}
	add := func(name, value []byte, score float64) {
		w.Member(name, value, score)
		r.need(w.Len())
	}
	switch kind {
	case keyspace.List:
		for _, item := range c.Ascend(0, c.Len()) {
			add(item.Value, nil, 0)
		}
	case keyspace.SortedSet: // the highest first, which Redis loads fastest
		for member, score := range sortedOf(c).Range(0, sortedOf(c).Len(), true) {
			add(member, nil, score)
		}
	default:
		for name, value := range hashOf(c).All() {
			add(name, value, 0)
		}
	}
	return w.Payload()
}

func dumpHash(tx Tx, h hash) Reply {
	if h.Len() == 0 { // all fields have expired
		return Nil()
	}
	w, shift := rdb.NewWriter(rdb.TypeHash, uint64(h.Len())), int64(0)
	if h.Due() != 0 {
		shift = toUnix(tx, h.Now()) - h.Now()
		w = rdb.NewTimedWriter(uint64(h.Len()), h.Due()+shift)
	}
	r := room{tx: tx}
	for name, value := range h.All() {
		at := h.Time(name)
		if at != 0 {
			at += shift
		}
		w.Field(name, value, at)
		r.need(w.Len())
	}
	return Bulk(w.Payload())
}

func dumpStream(s *stream) []byte {
	var w rdb.StreamWriter
	var fields [][]byte
	r := room{tx: s.tx}
	for e := range s.entriesAfter(streamID{}, 0) {
		fields = fields[:0]
		for v := varints(e.fields); len(v) > 0; {
			fields = append(fields, v.string())
		}
		w.Entry(rdb.ID(e.id), fields)
		r.need(w.Len())
	}
	size := streamReplySize{w.Len(), r}
	state := rdb.Stream{Last: rdb.ID(s.last), MaxDeleted: rdb.ID(s.maxDeleted), Added: s.added}
	for g := range s.groups() {
		state.Groups = append(state.Groups, dumpGroup(g, &size))
	}
	return w.Payload(&state)
}

func dumpGroup(g *group, size *streamReplySize) rdb.Group {
	const itemBytes = 48 // about what a payload has for a group, a consumer or a pending entry
	size.add(itemBytes + len(g.name))
	dumped := rdb.Group{Name: g.name, Last: rdb.ID(g.last), Read: g.read}
	unix, indexes := g.stream.clockToUnix(), map[int64]int{}
	for c := range g.consumers() {
		size.add(itemBytes + len(c.name))
		indexes[c.number] = len(dumped.Consumers)
		dumped.Consumers = append(dumped.Consumers, rdb.Consumer{Name: c.name, Seen: unix(c.seen), Active: unix(c.active)})
	}
	for p := range g.allPending(streamID{}, maxStreamID, 0) {
		owner, found := indexes[p.ownerNumber]
		if size.add(itemBytes); !found {
			panic(errStreamDamaged)
		}
		dumped.Pending = append(dumped.Pending, rdb.Pending{ID: rdb.ID(p.id), Consumer: owner, Time: unix(p.delivered), Count: p.deliveries})
	}
	return dumped
}

// maxRestoredBytes limits a collection in RESTORE after it is decompressed.
const maxRestoredBytes = 64 << 20

// restoreReach returns the size of the value after it is decompressed.
func restoreReach(args [][]byte) int64 {
	if d, err := rdb.Parse(args[3]); !errors.Is(err, rdb.ErrType) {
		return int64(d.Len)
	}
	switch size, err := rdb.Read(args[3], maxRestoredBytes, rdb.Visitor{}); {
	case errors.Is(err, rdb.ErrTooLarge):
		return math.MaxInt64
	case err != nil:
		return 0
	default:
		return int64(size)
	}
}

func runRestore(tx Tx, args [][]byte) Reply {
	replace, absolute := parseRestoreOptions(args[4:])
	spendSteps(tx, len(args[3])/32) // a collection is built without a call of tx
	_, found := tx.Lookup(args[1])
	if found && !replace {
		return Err("BUSYKEY Target key name already exists.")
	}
	ttl := integer(args[2])
	if ttl < 0 {
		return Err("ERR Invalid TTL value, must be >= 0")
	}
	if !rdb.Valid(args[3]) {
		return Err("ERR DUMP payload version or checksum are wrong")
	}
	var expireAt int64
	switch {
	case ttl == 0:
	case absolute:
		expireAt = fromUnix(tx, ttl)
	default:
		expireAt = tx.Latest() + min(ttl, math.MaxInt64-tx.Latest())
	}
	expired := expireAt != 0 && expireAt <= tx.Now()
	save := unpack(tx, args[1], args[3], expired)
	if expired || save == nil {
		return deleteFound(tx, args[1], found, OK())
	}
	save(expireAt)
	notify(tx, eventGeneric, "restore", args[1])
	return OK()
}

// parseRestoreOptions reads the arguments after the payload.
func parseRestoreOptions(args [][]byte) (replace, absolute bool) {
	for i := 0; i < len(args); i++ {
		switch {
		case IsWord(args[i], "REPLACE"):
			replace = true
		case IsWord(args[i], "ABSTTL"):
			absolute = true
		case (IsWord(args[i], "IDLETIME") || IsWord(args[i], "FREQ")) && i+1 < len(args):
			i++ // the number has no effect
		default:
			panic(errSyntax)
		}
	}
	return replace, absolute
}

// unpack reads a payload whole, and returns the function that writes its value. The caller
// must call that function, unless it only wants the payload checked. There is none if nothing is
// left to write.
func unpack(tx Tx, key, payload []byte, onlyCheck bool) (save func(expireAt int64)) {
	of, err := rdb.TypeOf(payload)
	mustUnpack(err)
	if of == rdb.TypeString {
		value := unpackString(payload)
		return func(expireAt int64) { must(tx.Put(key, value, expireAt)) }
	}
	c := replaceCollection(tx, key, dumpedKinds[of])
	if of == rdb.TypeStream {
		s := &stream{tx: tx, key: key, items: c}
		s.unpack(payload)
		return func(expireAt int64) { c.expireAt = expireAt; s.save() }
	}
	if onlyCheck { // unpackMembers may write nodes
		readPayload(payload, rdb.Visitor{Member: func(_, _ []byte, _ float64) {}})
		return nil
	}
	if of == rdb.TypeHash {
		return unpackHash(c, payload)
	}
	unpackMembers(c, dumpedKinds[of], payload)
	return func(expireAt int64) { c.expireAt = expireAt; c.save() }
}

func mustUnpack(err error) {
	if unsupported, ok := errors.AsType[rdb.UnsupportedError](err); ok {
		panic(Err(errBadPayload.text + ": " + unsupported.Error()))
	}
	switch {
	case errors.Is(err, rdb.ErrTooLarge):
		panic(errTooLong)
	case err != nil:
		panic(errBadPayload)
	}
}

func readPayload(payload []byte, v rdb.Visitor) {
	_, err := rdb.Read(payload, maxRestoredBytes, v)
	mustUnpack(err)
}

func unpackString(payload []byte) []byte {
	d, err := rdb.Parse(payload)
	if mustUnpack(err); d.Len > hardMaxValueBytes {
		panic(errTooLong)
	}
	value, err := d.Unpack()
	mustUnpack(err)
	return value
}

// unpackHash is unpack for a hash. It leaves out the fields that have expired.
func unpackHash(c *collection, payload []byte) (save func(expireAt int64)) {
	h, live := hashIn(c), 0
	shift := sync.OnceValue(func() int64 { return h.Now() - toUnix(c.tx, h.Now()) })
	h.Fill(func(add func(name, value []byte, at int64)) {
		readPayload(payload, rdb.Visitor{Field: func(name, value []byte, at int64) {
			if at != 0 {
				if at = min(at+shift(), members.MaxTime); at <= h.Now() {
					return
				}
			}
			live++
			add(name, value, at)
		}})
	})
	switch {
	case h.Len() != live: // a name has come twice
		panic(errBadPayload)
	case live == 0:
		return nil
	}
	return func(expireAt int64) { c.expireAt = expireAt; h.save() }
}

func unpackMembers(c *collection, kind keyspace.Kind, payload []byte) {
	items := 0
	// The consumers never stop early.
	each := func(fn func(name, value []byte, score float64)) {
		readPayload(payload, rdb.Visitor{Member: func(name, value []byte, score float64) {
			items++
			fn(name, value, score)
		}})
	}
	switch kind {
	case keyspace.List:
		each(func(name, _ []byte, _ float64) { c.Insert(c.Len(), name) })
	case keyspace.SortedSet:
		sortedOf(c).Fill(func(yield func([]byte, float64) bool) {
			each(func(name, _ []byte, score float64) { yield(name, score) })
		})
		items *= 2
	default:
		hashOf(c).Fill(func(yield func(name, value []byte) bool) {
			each(func(name, value []byte, _ float64) { yield(name, value) })
		})
	}
	if c.Len() != items { // a name has come twice
		panic(errBadPayload)
	}
}

// unpack fills an empty stream.
func (s *stream) unpack(payload []byte) {
	readPayload(payload, rdb.Visitor{
		Entry: func(id rdb.ID, fields [][]byte) { s.addEntry(streamID(id), fields) },
		Stream: func(state *rdb.Stream) {
			s.last, s.maxDeleted, s.added = streamID(state.Last), streamID(state.MaxDeleted), max(state.Added, s.length)
			for i := range state.Groups {
				s.unpackGroup(&state.Groups[i])
			}
		},
	})
}

func (s *stream) unpackGroup(dumped *rdb.Group) {
	if _, twice := s.group(dumped.Name); twice {
		panic(errBadPayload)
	}
	g := s.addGroup(dumped.Name, streamID(dumped.Last), dumped.Read)
	// A clock that runs ahead of ours must not keep an entry from being claimed.
	now, unixNow := s.tx.Now(), toUnix(s.tx, s.tx.Now())
	ours := func(unix int64) int64 { return now - (unixNow - min(max(unix, 0), unixNow)) }
	consumers := make([]*consumer, len(dumped.Consumers))
	for i, c := range dumped.Consumers {
		if _, twice := g.consumer(c.Name); twice {
			panic(errBadPayload)
		}
		active := int64(neverActive)
		if c.Active >= 0 {
			active = ours(c.Active)
		}
		consumers[i] = g.addConsumer(c.Name, ours(c.Seen), active)
	}
	for _, p := range dumped.Pending {
		g.assign(pending{id: streamID(p.ID)}, consumers[p.Consumer], ours(p.Time), p.Count)
	}
}
