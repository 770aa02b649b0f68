package command

// This file says how a stream is stored. Its entries and its groups are items of one tree:
//
//	g name                    → number  last-id  entries-read        a group
//	h group c name            → number  seen  active                 a consumer
//	h group o consumer id     →                                      who owns a pending entry
//	h group p id              → consumer  delivered  deliveries  consumer's name
//	x id                      → length field  length value …         an entry
//
// Ids in keys have 16 bytes, big-endian; all other numbers are varints. Keys name groups and
// consumers by numbers, which keeps the inner nodes wide whatever the names are. Each count is the
// difference of two ranks, and XGROUP DESTROY cuts one range. Entries come last, so that XADD fills
// its nodes. The head has the rest: length, last id, highest deleted id, entries added, and the
// last number that a group or a consumer got.
//
// Times are those of Tx.Now, so a correction of the clock changes no idle time.

import (
	"encoding/binary"
	"iter"
	"math"
	"slices"

	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/tree"
)

const (
	groupsPrefix, entriesPrefix = "g", "x"

	// The parts of a group.
	consumersPart, ownersPart, pendingPart = 'c', 'o', 'p'

	maxGroupNameBytes = 1024 // also of a consumer, whose name each of its pending entries repeats
	neverActive       = math.MinInt64
)

var errStreamDamaged = Err("ERR the stream is damaged; DEL removes it")

// stream is an open stream. If the key does not exist, the stream is empty.
type stream struct {
	tx    Tx
	key   []byte
	items *collection

	length           int64
	last, maxDeleted streamID
	added            int64
	lastNumber       int64
}

func openStream(tx Tx, key []byte) *stream {
	s := &stream{tx: tx, key: key, items: openCollection(tx, key, keyspace.Stream)}
	if s.exists() {
		v := varints(s.items.Extra)
		s.length, s.last, s.maxDeleted, s.added, s.lastNumber = v.next(), v.id(), v.id(), v.next(), v.next()
	}
	return s
}

func (s *stream) exists() bool { return s.items.exists }

func (s *stream) save() {
	s.items.Extra = appendVarints(make([]byte, 0, 32), s.length, int64(s.last.Ms), int64(s.last.Seq),
		int64(s.maxDeleted.Ms), int64(s.maxDeleted.Seq), s.added, s.lastNumber)
	s.items.save()
}

func (s *stream) notify(event string) { notify(s.tx, eventStream, event, s.key) }

// clockToUnix returns a function that converts the stream's times to Unix milliseconds.
func (s *stream) clockToUnix() func(int64) int64 {
	correction, err := Correction(s.tx)
	must(err)
	return func(ms int64) int64 {
		if ms == neverActive {
			return -1
		}
		return ms + correction
	}
}

// streamEntry is an entry of a stream. If it has been removed, fields is nil.
type streamEntry struct {
	id     streamID
	fields []byte // packed as in Strings, so that a reply needs no copy
}

func (e streamEntry) reply() Reply {
	if e.fields == nil {
		return Array(e.id.reply(), NilArray())
	}
	fields := Strings{packed: e.fields}
	for v := varints(e.fields); len(v) > 0; v.string() {
		fields.n++
	}
	return Array(e.id.reply(), fields.Reply())
}

// addEntry adds an entry whose id is higher than all others.
func (s *stream) addEntry(id streamID, fields [][]byte) {
	size := 0
	for _, b := range fields {
		size += len(b) + 2
	}
	value := Strings{packed: make([]byte, 0, size)}
	for _, b := range fields {
		value.Add(b)
	}
	s.items.Append(tree.Item{Key: id.under([]byte(entriesPrefix)), Value: value.packed})
	s.length, s.last, s.added = s.length+1, id, oneMore(s.added)
}

func (s *stream) entry(id streamID) (streamEntry, bool) {
	fields, found := s.items.Get(id.under([]byte(entriesPrefix)))
	return streamEntry{id, fields}, found
}

func (s *stream) hasEntry(id streamID) bool {
	_, found := s.items.Find(id.under([]byte(entriesPrefix)))
	return found
}

// entryAt returns the entry that has n older ones.
func (s *stream) entryAt(n int64) streamEntry {
	item := s.items.At(s.oldestRank() + int(n))
	return streamEntry{idAtEnd(item.Key), item.Value}
}

// idAt returns the id of the entry that has n older ones. An empty stream has only the id 0-0.
func (s *stream) idAt(n int64) streamID {
	if s.length == 0 {
		return streamID{}
	}
	return idAtEnd(s.items.RefAt(s.oldestRank() + int(n)).Key())
}

func (s *stream) oldestRank() int { return s.items.Len() - int(s.length) }

// entriesBefore counts the entries with a lower id.
func (s *stream) entriesBefore(id streamID) int64 {
	return int64(s.rank(id.under([]byte(entriesPrefix))) - s.oldestRank())
}

// entries yields the entries between two ids, both included.
func (s *stream) entries(from, to streamID, backward bool) iter.Seq[streamEntry] {
	return func(yield func(streamEntry) bool) {
		walk := s.items.Ascend
		if backward {
			walk = s.items.Descend
		}
		for _, item := range walk(s.between([]byte(entriesPrefix), from, to)) {
			if !yield(streamEntry{idAtEnd(item.Key), item.Value}) {
				return
			}
		}
	}
}

// entriesAfter yields the entries with a higher id. The caller will take count of them, or all for 0.
func (s *stream) entriesAfter(id streamID, count int64) iter.Seq[streamEntry] {
	if !id.less(s.last) { // a reader that is up to date needs only the head
		return func(func(streamEntry) bool) {}
	}
	from, _ := id.next()
	s.items.Expect(count)
	return s.entries(from, maxStreamID, false)
}

func (s *stream) removeEntry(id streamID) bool {
	found := s.items.Remove(id.under([]byte(entriesPrefix)))
	if found {
		if s.length--; s.maxDeleted.less(id) {
			s.maxDeleted = id
		}
		s.items.drains = true // the head may grow by a few bytes
	}
	return found
}

// removeRun removes n entries that follow the oldest kept ones.
func (s *stream) removeRun(kept, n int64) {
	from := s.oldestRank() + int(kept)
	if kept > 0 && s.maxDeleted.less(s.idAt(kept+n-1)) {
		s.maxDeleted = s.idAt(kept + n - 1) // the lag of a group must allow for the gap
	}
	s.items.Delete(from, from+int(n))
	s.length -= n
}

func (s *stream) rank(key []byte) int {
	rank, _ := s.items.Rank(key)
	return rank
}

// between returns the ranks of the items under a prefix whose ids are from one to another.
func (s *stream) between(prefix []byte, from, to streamID) (start, end int) {
	start = s.rank(from.under(prefix))
	if to == maxStreamID && string(prefix) == entriesPrefix { // entries come last, so no leaf need be read
		return start, s.items.Len()
	}
	return start, max(start, s.rank(append(to.under(prefix), 0)))
}

// span returns the ranks of the items under a prefix. Its last byte must not be 0xff.
func (s *stream) span(prefix []byte) (start, end int) {
	after := slices.Clone(prefix)
	after[len(after)-1]++
	return s.rank(prefix), s.rank(after)
}

func (s *stream) count(prefix []byte) int64 {
	start, end := s.span(prefix)
	return int64(end - start)
}

// newNumber returns the number for a new group or consumer, and checks its name.
func (s *stream) newNumber(what string, name []byte) int64 {
	if len(name) > maxGroupNameBytes {
		panic(*refuse("the name of a %s has %d bytes, the limit is %d", what, len(name), maxGroupNameBytes))
	}
	s.lastNumber++
	return s.lastNumber
}

// group is a consumer group of an open stream.
type group struct {
	stream *stream
	name   []byte
	number int64
	last   streamID // of the entries that it has delivered
	read   int64    // how many entries the stream has had up to last, or unknownCount

	changed bool // the stream must be saved
	joined  bool // a consumer has been created
}

func groupKey(name []byte) []byte { return append([]byte(groupsPrefix), name...) }

func (s *stream) group(name []byte) (*group, bool) {
	value, found := s.items.Get(groupKey(name))
	if !found {
		return nil, false
	}
	return s.decodeGroup(name, value), true
}

func (s *stream) decodeGroup(name []byte, v varints) *group {
	return &group{stream: s, name: name, number: v.next(), last: v.id(), read: v.next()}
}

// groups yields the groups in the order of their names.
func (s *stream) groups() iter.Seq[*group] {
	return func(yield func(*group) bool) {
		for _, item := range s.items.Ascend(s.span([]byte(groupsPrefix))) {
			if !yield(s.decodeGroup(item.Key[len(groupsPrefix):], item.Value)) {
				return
			}
		}
	}
}

func (s *stream) countGroups() int64 { return s.count([]byte(groupsPrefix)) }

func (s *stream) addGroup(name []byte, last streamID, read int64) *group {
	g := &group{stream: s, name: name, number: s.newNumber("group", name), last: last, read: read}
	g.store()
	return g
}

// store puts the group's own fields into the tree.
func (g *group) store() {
	g.put(groupKey(g.name), appendVarints(nil, g.number, int64(g.last.Ms), int64(g.last.Seq), g.read))
}

func (g *group) put(key, value []byte) {
	g.stream.items.Put(key, value)
	g.changed = true
}

func (g *group) destroy() {
	g.stream.items.Remove(groupKey(g.name))
	g.stream.items.Delete(g.stream.span(g.prefix()))
}

// consumersWhileFull is how many consumers a group may reach while the disks are full, or
// the memory is at its second limit. A new worker must be able to join then, but a program that
// leaks names must be stopped.
const consumersWhileFull = 1000

// saveIfChanged saves the stream. Consumers can go on with their work on a full disk.
func (g *group) saveIfChanged() {
	if g.changed {
		g.stream.items.drains = !g.joined || g.countConsumers() <= consumersWhileFull
		g.stream.save()
	}
	if g.joined {
		g.stream.notify("xgroup-createconsumer")
	}
	g.changed, g.joined = false, false
}

// prefix is what the keys of the group's parts begin with. No varint is the prefix of another, or
// ends in 0xff.
func (g *group) prefix() []byte {
	return binary.AppendVarint(append(make([]byte, 0, 8), 'h'), g.number)
}

func (g *group) part(which byte) []byte { return append(g.prefix(), which) }

// owned is the prefix of a consumer's pending entries.
func (g *group) owned(consumer int64) []byte {
	return binary.AppendVarint(g.part(ownersPart), consumer)
}

// consumer is a member of a group.
type consumer struct {
	name   []byte
	number int64
	seen   int64 // when it last asked for entries; see askedEvery
	active int64 // when it last became the owner of an entry, or neverActive
}

func (g *group) consumer(name []byte) (*consumer, bool) {
	value, found := g.stream.items.Get(append(g.part(consumersPart), name...))
	if !found {
		return nil, false
	}
	return decodeConsumer(name, value), true
}

func decodeConsumer(name []byte, v varints) *consumer {
	return &consumer{name: name, number: v.next(), seen: v.next(), active: v.next()}
}

// consumers yields the consumers in the order of their names.
func (g *group) consumers() iter.Seq[*consumer] {
	return func(yield func(*consumer) bool) {
		prefix := g.part(consumersPart)
		for _, item := range g.stream.items.Ascend(g.stream.span(prefix)) {
			if !yield(decodeConsumer(item.Key[len(prefix):], item.Value)) {
				return
			}
		}
	}
}

func (g *group) countConsumers() int64 { return g.stream.count(g.part(consumersPart)) }

// join returns a consumer, and creates it if necessary.
func (g *group) join(name []byte) *consumer {
	c, found := g.consumer(name)
	if !found {
		c, g.joined = g.addConsumer(name, g.stream.tx.Now(), neverActive), true
	}
	return c
}

func (g *group) addConsumer(name []byte, seen, active int64) *consumer {
	c := &consumer{name: name, number: g.stream.newNumber("consumer", name), seen: seen, active: active}
	g.storeConsumer(c)
	return c
}

// touch notes that a consumer has got entries, and whether it has become their owner.
func (g *group) touch(c *consumer, owns bool) {
	if c.seen = g.stream.tx.Now(); owns {
		c.active = c.seen
	}
	g.storeConsumer(c)
}

// askedEvery is how often, in milliseconds, a consumer that asks in vain is noted as seen. Noting
// each call would turn every poll into a write.
const askedEvery = 5000

// overlooked reports whether the consumer's next call must be noted, whatever its result.
func (g *group) overlooked(c *consumer) bool { return g.stream.tx.Now()-c.seen >= askedEvery }

// askedInVain notes that a consumer has asked for entries, and got none.
func (g *group) askedInVain(c *consumer) {
	if g.overlooked(c) {
		g.touch(c, false)
	}
}

func (g *group) storeConsumer(c *consumer) {
	g.put(append(g.part(consumersPart), c.name...), appendVarints(nil, c.number, c.seen, c.active))
}

// dismiss removes a consumer with its pending entries, and returns their number. It removes runs of
// neighbors in one step, so that it need not rewrite the nodes inside a run.
func (g *group) dismiss(c *consumer) int64 {
	items := g.stream.items
	start, end := g.stream.span(g.owned(c.number))
	pendingRank := func(owned int) int { return g.stream.rank(idAtEnd(items.At(owned).Key).under(g.part(pendingPart))) }
	for next := start; next < end; { // the pending entries follow the owners, whose ranks thus stay
		first, run := pendingRank(next), 1
		for next+2*run <= end && pendingRank(next+2*run-1) == first+2*run-1 {
			run *= 2
		}
		items.Delete(first, first+run)
		next += run
	}
	items.Delete(start, end)
	items.Remove(append(g.part(consumersPart), c.name...))
	g.changed = true
	return int64(end - start)
}

// pending is an entry that has been delivered and is not acknowledged.
type pending struct {
	id          streamID
	owner       []byte
	ownerNumber int64 // 0 if the entry is not pending
	delivered   int64 // when, the last time
	deliveries  int64
}

func (p *pending) idle(now int64) int64 { return max(now-p.delivered, 0) }

// pending returns the state of an entry. If the entry is not pending, only the id is set.
func (g *group) pending(id streamID) (pending, bool) {
	value, found := g.stream.items.Get(id.under(g.part(pendingPart)))
	if !found {
		return pending{id: id}, false
	}
	return decodePending(id, value), true
}

func decodePending(id streamID, v varints) pending {
	p := pending{id: id, ownerNumber: v.next(), delivered: v.next(), deliveries: v.next()}
	p.owner = v
	return p
}

// allPending yields the pending entries between two ids, both included. The caller will take
// about count of them, or all for 0.
func (g *group) allPending(from, to streamID, count int64) iter.Seq[pending] {
	return func(yield func(pending) bool) {
		g.stream.items.Expect(count)
		for _, item := range g.stream.items.Ascend(g.stream.between(g.part(pendingPart), from, to)) {
			if !yield(decodePending(idAtEnd(item.Key), item.Value)) {
				return
			}
		}
	}
}

// pendingOf is allPending for the entries of one consumer.
func (g *group) pendingOf(c *consumer, from, to streamID, count int64) iter.Seq[pending] {
	return func(yield func(pending) bool) {
		g.stream.items.Expect(count)
		for _, item := range g.stream.items.Ascend(g.stream.between(g.owned(c.number), from, to)) {
			p, found := g.pending(idAtEnd(item.Key))
			if !found {
				panic(errStreamDamaged)
			}
			if !yield(p) {
				return
			}
		}
	}
}

// pendingEnds returns the lowest and the highest pending id. There must be one.
func (g *group) pendingEnds() (first, last streamID) {
	start, end := g.stream.span(g.part(pendingPart))
	return idAtEnd(g.stream.items.At(start).Key), idAtEnd(g.stream.items.At(end - 1).Key)
}

func (g *group) countPending() int64              { return g.stream.count(g.part(pendingPart)) }
func (g *group) countPendingOf(c *consumer) int64 { return g.stream.count(g.owned(c.number)) }

// assign makes an entry pending for a consumer. p is the entry's state so far.
func (g *group) assign(p pending, to *consumer, delivered, deliveries int64) {
	if p.ownerNumber != to.number {
		if p.ownerNumber != 0 {
			g.stream.items.Remove(p.id.under(g.owned(p.ownerNumber)))
		}
		g.put(p.id.under(g.owned(to.number)), nil)
	}
	g.put(p.id.under(g.part(pendingPart)), append(appendVarints(nil, to.number, delivered, deliveries), to.name...))
}

// release ends the pending state of an entry.
func (g *group) release(p pending) {
	g.stream.items.Remove(p.id.under(g.owned(p.ownerNumber)))
	g.stream.items.Remove(p.id.under(g.part(pendingPart)))
	g.changed = true
}

func firstItem[T any](items iter.Seq[T]) (first T, found bool) {
	for item := range items {
		return item, true
	}
	return first, false
}

func appendVarints(b []byte, numbers ...int64) []byte {
	for _, n := range numbers {
		b = binary.AppendVarint(b, n)
	}
	return b
}

// varints is the rest of a stored value. Its methods end the command if the value is damaged.
type varints []byte

func (v *varints) next() int64 {
	n, width := binary.Varint(*v)
	if width <= 0 {
		panic(errStreamDamaged)
	}
	*v = (*v)[width:]
	return n
}

func (v *varints) id() streamID { return streamID{uint64(v.next()), uint64(v.next())} }

// string reads a field or a value of an entry.
func (v *varints) string() []byte {
	n, width := binary.Uvarint(*v)
	if width <= 0 || n > uint64(len(*v)-width) {
		panic(errStreamDamaged)
	}
	s := (*v)[width:][:n]
	*v = (*v)[width+int(n):]
	return s
}
